/// The text form of a history, with one operation per line, for files and for readers.
///
///     # A session is opened and closed; a read is not answered.
///     1 c1 n2 1ms..2ms open "a" timeout=500ms => opened session=5 @5
///     2 c1 n2 3ms..4ms close "a" session=5 => closed
///     3 c2 -  5ms..?   read "a"
///
/// A line has the id, the client, the node (`-`: unknown), the times of the call and of its answer
/// (`?`: outcome unknown), the call, its outcome, and the answer's log index. Times have a unit:
/// `s`, `ms`, `us` or `ns`. The parser skips blank lines and lines that begin with `#`.
package enum HistoryText {
    /// Returns the history as text. ``parse(_:)`` returns an equal history from it.
    package static func encode(_ history: [ClientOperation]) -> String {
        history.map { line($0) + "\n" }.joined()
    }

    /// Returns the line of one operation.
    package static func line(_ operation: ClientOperation) -> String {
        var words = ["\(operation.id)", "c\(operation.client)"]
        words.append(operation.node.map { "n\($0)" } ?? "-")
        let returned = operation.returned.map(time) ?? "?"
        words.append("\(time(operation.invoked))..\(returned)")
        words += Self.words(of: operation.call)
        if let outcome = operation.outcome {
            words.append("=>")
            words += Self.words(of: outcome)
        }
        if let index = operation.index { words.append("@\(index)") }
        return words.joined(separator: " ")
    }

    private static func words(of call: Call) -> [String] {
        let latch = quote(call.latch)
        switch call {
        case .openSession(_, let timeout): return ["open", latch, "timeout=\(length(timeout))"]
        case .keepAlive(_, let session): return ["keep-alive", latch, "session=\(session)"]
        case .closeSession(_, let session): return ["close", latch, "session=\(session)"]
        case .deleteLatch: return ["delete", latch]
        case .join(_, let session, let request, let participant):
            return [
                "join", latch, "session=\(session)", "request=\(request)",
                "participant=\(quote(participant))",
            ]
        case .leave(_, let session, let request, let participant):
            return [
                "leave", latch, "session=\(session)", "request=\(request)",
                "participant=\(quote(participant))",
            ]
        case .handOver(_, let session, let request, let token, let target):
            return ["hand-over", latch] + optional("session", session)
                + ["request=\(request)", "token=\(token)", "to=\(quote(target))"]
        case .publish(_, let session, let request, let token, let value):
            return [
                "publish", latch, "session=\(session)", "request=\(request)", "token=\(token)",
                "value=\(quote(value))",
            ]
        case .evict(_, let participant, let session, let token):
            return ["evict", latch, "participant=\(quote(participant))"]
                + optional("session", session) + optional("token", token)
        case .read(_, let session):
            return ["read", latch] + optional("session", session)
        case .frame(_, let session, let stream, let response):
            return [
                "frame", latch, "session=\(session)", "stream=\(stream)", "response=\(response)",
            ]
        case .grantLease(let ttl): return ["grant-lease", "ttl=\(length(ttl))"]
        case .renewLease(let lease, let known):
            return ["renew-lease", "lease=\(lease)", "known=\(known)"]
        case .revokeLease(let lease): return ["revoke-lease", "lease=\(lease)"]
        case .acquire(_, let lease, let request, let participant, let value, let wait, let sharing):
            var words = ["acquire", latch, "lease=\(lease)", "request=\(request)"]
            words.append("participant=\(quote(participant))")
            if !value.isEmpty { words.append("value=\(quote(value))") }
            if let wait { words.append("wait=\(length(wait))") }
            return words + Self.words(of: sharing)
        case .drain(_, let token, let target, let time):
            return ["drain", latch, "token=\(token)"] + (target.map { ["to=\(quote($0))"] } ?? [])
                + ["time=\(length(time))"]
        case .pause(_, let time):
            return ["pause", latch] + (time.map { ["time=\(length($0))"] } ?? [])
        case .resume: return ["resume", latch]
        case .release(let lease, let request):
            return ["release", "lease=\(lease)", "request=\(request)"]
        case .handOverUnderLease(_, let lease, let token, let target):
            return ["hand-over", latch, "lease=\(lease)", "token=\(token)", "to=\(quote(target))"]
        case .publishUnderLease(_, let lease, let token, let value):
            return ["publish", latch, "lease=\(lease)", "token=\(token)", "value=\(quote(value))"]
        case .keyed(.grant(let ttl)): return ["etcd-grant", "ttl=\(length(ttl))"]
        case .keyed(.renew(let lease)): return ["etcd-renew", "lease=\(lease)"]
        case .keyed(.revoke(let lease)): return ["etcd-revoke", "lease=\(lease)"]
        case .keyed(.lock(_, let lease)): return ["etcd-lock", latch, "lease=\(lease)"]
        case .keyed(.look(_, let key)): return ["etcd-look", latch, "key=\(key)"]
        case .keyed(.unlock(_, let key)): return ["etcd-unlock", latch, "key=\(key)"]
        }
    }

    private static func words(of sharing: Sharing) -> [String] {
        var words = sharing.slots == 1 ? [] : ["slots=\(sharing.slots)"]
        if sharing.intervalMilliseconds > 0 {
            words.append("interval=\(length(sharing.intervalMilliseconds))")
        }
        if sharing.isReader { words.append("reader") }
        if sharing.priority != 0 { words.append("priority=\(sharing.priority)") }
        if let time = sharing.preemptMilliseconds { words.append("preempt=\(length(time))") }
        if sharing.hearsDrain { words.append("hears") }
        return words + optional("first", sharing.group?.first)
            + optional("last", sharing.group?.last)
    }

    private static func length(_ milliseconds: UInt64) -> String {
        let (length, isLong) = milliseconds.multipliedReportingOverflow(by: 1_000_000)
        return time(isLong ? .max : length)
    }

    private static func optional(_ key: String, _ number: UInt64?) -> [String] {
        number.map { ["\(key)=\($0)"] } ?? []
    }

    private static func words(of outcome: Outcome) -> [String] {
        switch outcome {
        case .opened(let session): return ["opened", "session=\(session)"]
        case .alive: return ["alive"]
        case .closed: return ["closed"]
        case .unknownSession: return ["unknown-session"]
        case .done: return ["done"]
        case .denied(let denial): return ["denied", "reason=\(denial.rawValue)"]
        case .refused(let reason): return ["refused", "reason=\(quote(reason))"]
        case .streamOpened: return ["stream-opened"]
        case .streamClosed: return ["stream-closed"]
        case .state(let view):
            var words = ["state", "term=\(view.term)"]
            if let token = view.token { words.append("token=\(token)") }
            if let holder = view.holder { words.append("holder=\(quote(holder))") }
            if !view.participants.isEmpty {
                let names = view.participants.map(quote).joined(separator: ",")
                words.append("participants=\(names)")
            }
            if let value = view.value { words.append("value=\(quote(value))") }
            return words
        case .acquired(let answer): return words(of: answer)
        case .renewed(let answer):
            var words = ["renewed", "losses=\(answer.lossCount)"]
            if answer.isReset { words.append("reset") }
            for loss in answer.losses {
                words += [loss.cause.rawValue, "request=\(loss.requestID)", "token=\(loss.token)"]
            }
            return words
        }
    }

    private static func words(of answer: AcquireAnswer) -> [String] {
        func named(_ holder: String?) -> [String] { holder.map { ["holder=\(quote($0))"] } ?? [] }
        switch answer {
        case .queued(let session, let position, let holder):
            return ["queued", "session=\(session)"] + optional("position", position) + named(holder)
        case .holding(let session, let term, let token, let slot):
            return ["holding", "session=\(session)", "term=\(term)", "token=\(token)"]
                + optional("slot", slot > 0 ? slot : nil)
        case .busy(let holder): return ["busy"] + named(holder)
        case .out: return ["out"]
        case .skipped: return ["skipped"]
        }
    }

    /// Returns a time in the largest unit that is exact.
    static func time(_ nanoseconds: UInt64) -> String {
        for (unit, factor) in units where nanoseconds % factor == 0 {
            return "\(nanoseconds / factor)\(unit)"
        }
        return "\(nanoseconds)ns"
    }

    /// The units in descending order.
    static let units: [(unit: String, factor: UInt64)] = [
        ("s", 1_000_000_000), ("ms", 1_000_000), ("us", 1_000), ("ns", 1),
    ]

    /// Returns `text` in quotes and on one line, with escapes where needed.
    static func quote(_ text: String) -> String {
        var quoted = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"": quoted += "\\\""
            case "\\": quoted += "\\\\"
            case "\n": quoted += "\\n"
            default:  // default: open set (Unicode)
                if scalar.value < 0x20 || (0x7F...0x9F).contains(scalar.value)
                    || scalar.value == 0x2028 || scalar.value == 0x2029
                {
                    quoted += "\\u{\(String(scalar.value, radix: 16))}"
                } else {
                    quoted.unicodeScalars.append(scalar)
                }
            }
        }
        return quoted + "\""
    }
}
