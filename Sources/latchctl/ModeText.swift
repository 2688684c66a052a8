import CommandGuard
import LatchClient
import LatchConsole

extension LatchInfo.Mode {
    /// The mode for people. Empty if it is the ordinary one.
    var words: [String] {
        let words: [String?] = [
            isShared ? "reader" : nil, priority != 0 ? "priority \(priority)" : nil,
            preempts ? "preempts" : nil, groupSize > 0 ? "group of \(groupSize)" : nil,
        ]
        return words.compactMap { $0 }
    }
}

extension LatchInfo {
    /// Returns the mode of the participant at a position of the queue, and whether it drains.
    func modeWords(at place: Int) -> [String] {
        let isDraining = drains.contains { $0.slot == holder(at: place)?.slot }
        let lack: [String] = lackingLatch(at: place).map { ["waits for \($0)"] } ?? []
        return mode(at: place).words + lack + (isDraining ? ["draining"] : [])
    }

    /// Returns the latch for which the group of a holder still waits, for people.
    func lackingLatch(at place: Int) -> String? {
        guard mode(at: place).isIncomplete else { return nil }
        guard let other = mode(at: place).waitsFor else { return "another latch" }
        let isNear: Bool = other.namespace.utf8.elementsEqual(namespace.utf8)
        return printable(other.name) + (isNear ? "" : " in \(printable(other.namespace))")
    }

    /// Returns the name of the participant at a position of the queue, with its mode.
    func label(at place: Int) -> String {
        let name = place < participants.count ? participants[place] : holder(at: place)?.name
        let words = modeWords(at: place).joined(separator: ", ")
        return printable(name ?? "") + (words.isEmpty ? "" : " (\(words))")
    }

    /// The waiting participants with their modes.
    var waitingLabels: [String] { waiting.indices.map { label(at: $0) } }

    /// The running drains and a pause of preemption, as clauses.
    var modeNotes: [String] {
        let asked = drains.map { drain -> String in
            let place: Int? = holders.firstIndex { $0.slot == drain.slot }
            let keeps: Bool = drain.kind == .preemption && place.map(mode)?.keepsGrant == true
            let name: String = printable(holder(ofSlot: drain.slot)?.name ?? "")
            return "\(name) is asked to drain: \(drain.words)"
                + (keeps ? "; it keeps the latch until it releases" : "")
        }
        guard priorityPause > .zero else { return asked }
        return asked + [
            "preemption backs off for \(readable(priorityPause)), because preemptors failed again and again"
        ]
    }

    /// The participants whose mode is not the ordinary one. Nil if there is none.
    var modesJSON: [JSONObject]? {
        let places = participants.indices.filter { !mode(at: $0).words.isEmpty }
        guard !places.isEmpty else { return nil }
        return places.map { place in
            let mode = mode(at: place)
            let lacking: JSONObject? = mode.waitsFor.map { ["namespace": $0, "name": $1] }
            return [
                "place": place + 1, "name": participants[place],
                "shared": mode.isShared ? true : nil,
                "priority": mode.priority != 0 ? mode.priority : nil,
                "preempts": mode.preempts ? true : nil,
                "group_size": mode.groupSize > 0 ? mode.groupSize : nil,
                "incomplete": mode.isIncomplete ? true : nil, "waits_for": lacking,
            ]
        }
    }

    var drainsJSON: [JSONObject]? { drains.isEmpty ? nil : drains.map { $0.json() } }
}

extension Drain {
    func json(event: String? = nil) -> JSONObject {
        [
            "event": event, "slot": slot, "fencing_token": String(fencingToken),
            "kind": kind.json, "successor": successor,
            "remaining_ms": milliseconds(remaining),
        ]
    }
}

extension Drain.Kind {
    fileprivate var json: String { self == .handOver ? "hand-over" : rawValue }
}

extension LatchTerm.DrainRecord {
    var json: JSONObject {
        [
            "kind": kind.json, "participant": participant, "by": by,
            "log_time_ms": milliseconds(logTime), "wall_time_ms": wallTime.map(milliseconds),
            "called_off": isCalledOff,
        ]
    }

    /// The one that has asked, for people.
    var asker: String {
        guard kind == .preemption else {
            return by.map { "the operator \(printable($0))" } ?? "an operator"
        }
        return "the preemptor \(printable(participant ?? ""))"
            + (by.map { " (\(printable($0)))" } ?? "")
    }
}

extension LatchTerm.DrainEnd {
    var json: String { self == .inTime ? "in-time" : rawValue }
    var words: String { self == .inTime ? "in time" : rawValue }
}
