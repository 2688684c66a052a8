import ArgumentParser
import CommandGuard
import Foundation
import LatchClient
import LatchConsole

/// `latchctl history`.
struct History: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Lists the holders of a latch: from when, to when, and why.",
        discussion: """
            A term is the time of one holder. The cluster keeps the newest 64 terms of every \
            latch, and fewer if there are more than 15,000 latches. BEGAN and ENDED say why a term began and ended. \
            "crashed" means that latchctl run or latchctl guard saw the holder's process end without a release.

            GAP is the time without a holder before the term. It counts from the last sign of life of the previous \
            holder. OVERLAP is the longest time for which the previous holder may have continued to act. It is 0 \
            unless an operator removed that holder.

            MODE tells readers from writers. DRAIN says whether a holder that was asked to drain was gone in time, or \
            was forced. "preempted" means that a waiter of higher priority had asked. ASKED BY also lists the requests \
            that were called off. A term is "incomplete" if its group never had all its latches, and so did no work.

            EXIT is the exit status of the holder's command, if it reported one, as latchctl run does. With several \
            slots, terms and tokens count within each SLOT.

            The pauses of the latch follow the terms.

            FOR, GAP and OVERLAP are in the cluster's own time, which stands still while no node leads. FROM and TO \
            come from the clock of the leader at that time. The clocks of two nodes may differ.

            Examples:
              latchctl history nightly-report
              latchctl history nightly-report --last 5
              latchctl history nightly-report --json | jq '.terms[] | select(.ended.cause == "expired")'

            Exit status: 0 listed, 4 there is no such latch, 1 no answer.
            """)

    @OptionGroup var latch: LatchOptions
    @OptionGroup var cluster: ClusterOptions

    @Option(help: "Show only this number of terms, the newest ones.")
    var last: Int?

    @OptionGroup var output: OutputOptions

    mutating func validate() throws {
        if let last, last < 1 { throw ValidationError("--last must be at least 1.") }
    }

    func run() async throws {
        try await cluster.withCluster { cluster in
            let whole = try await cluster.history(latch.name, namespace: latch.namespace)
            let info = try? await cluster.latch(latch.name, namespace: latch.namespace)
            let hasSlots = (info?.slots ?? 1) > 1 || whole.terms.contains { $0.slot > 0 }
            let history = whole.newest(last ?? .max)
            output.show(
                historyText(history, hasSlots: hasSlots, now: .now),
                history.json(namespace: latch.namespace, name: latch.name, hasSlots: hasSlots))
        }
    }
}

/// Returns the ledger as text for the user.
func historyText(_ history: LatchHistory, hasSlots: Bool = false, now: Date) -> String {
    let pauses: String =
        history.pauses.isEmpty ? "" : "\n\nPauses:" + history.pauses.map { "\n\($0)" }.joined()
    guard !history.terms.isEmpty else { return "Nobody has held it yet." + pauses }
    var columns: [(title: String, alignment: Table.Alignment)] = [
        ("TERM", .right), ("TOKEN", .right), ("HOLDER", .left), ("FROM", .left), ("TO", .left),
        ("FOR", .right), ("BEGAN", .left), ("ENDED", .left), ("GAP", .right), ("OVERLAP", .right),
    ]
    if hasSlots { columns.insert(("SLOT", .right), at: 0) }
    let hasReaders = history.terms.contains(where: \.isShared)
    let hasDrains = history.terms.contains { $0.drainEnd != nil }
    if hasReaders { columns.append(("MODE", .left)) }
    if hasDrains { columns.append(("DRAIN", .left)) }
    let hasAskers: Bool = history.terms.contains { !$0.drains.isEmpty }
    if hasAskers { columns.append(("ASKED BY", .left)) }
    if history.terms.contains(where: { $0.exitStatus != nil }) { columns.append(("EXIT", .right)) }
    var table = Table(columns)
    let crashes: Set<UInt64> = Set(history.terms.filter(\.isCrashed).compactMap { $0.ended?.index })
    for term in history.terms {
        let beginning: String =
            crashes.contains(term.began.index) ? "crashed" : causeWord(term.began.cause)
        let note: String =
            term.isIncomplete ? ", incomplete" : term.isUnfinished ? ", abandoned" : ""
        let ending: String? = term.ended.map {
            (term.isCrashed ? "crashed" : causeWord($0.cause)) + note
        }
        var cells: [String] = [
            String(term.term), String(term.fencingToken), term.holder,
            term.began.clock(seenAt: now) ?? "-",
            term.ended.map { $0.clock(seenAt: now) ?? "-" } ?? "now",
            readable(history.length(of: term)), beginning,
            ending ?? "", readable(term.gap),
            term.overlapBound == .zero ? "0" : "≤ " + readable(term.overlapBound),
        ]
        if hasReaders { cells.append(term.isShared ? "reader" : "writer") }
        if hasDrains {
            cells.append((term.drainEnd?.words ?? "") + (term.isPreempted ? ", preempted" : ""))
        }
        if hasAskers {
            let all: [String] = term.drains.map {
                $0.asker + ($0.isCalledOff ? ", called off" : "")
            }
            cells.append(all.joined(separator: "; "))
        }
        cells.append(
            term.exitStatus.map { "\($0)\(term.isOutOfTime ? " (--max-time)" : "")" } ?? "")
        table.add(hasSlots ? [String(term.slot)] + cells : cells)
    }
    let note = history.isTruncated ? "(older terms are not shown)\n" : ""
    return note + table.rendered() + pauses
}

/// Returns a cause in one or two words.
func causeWord(_ cause: LatchTerm.Cause) -> String {
    [.handedOver: "handed over", .closed: "released"][cause] ?? cause.rawValue
}

extension LatchTerm {
    /// Whether nothing but its abandonment shows that the term was no success.
    var isUnfinished: Bool { isAbandoned && exitStatus ?? 0 == 0 && drains.isEmpty }
}

extension LatchTerm.Cause {
    var json: String { self == .handedOver ? "handed-over" : rawValue }
}

extension LatchHistory {
    /// `log_time_ms` is the log time up to which the length of the open term counts.
    func json(namespace: String, name: String, hasSlots: Bool = false) -> JSONObject {
        [
            "namespace": namespace, "name": name, "truncated": isTruncated, "index": index,
            "log_time_ms": milliseconds(logTime),
            "terms": terms.map { $0.json(hasSlots: hasSlots) },
            "deleted_by": deletedBy, "pauses": pauses.isEmpty ? nil : pauses.map(\.json),
        ]
    }
}

extension LatchTerm {
    /// Whether the holder has reported the status with which `run --max-time` ends a command.
    var isOutOfTime: Bool { exitStatus == UInt8(RunExit.overtime) }

    fileprivate func json(hasSlots: Bool) -> JSONObject {
        let asked: [JSONObject]? = drains.isEmpty ? nil : drains.map(\.json)
        let crashed: Bool? = isCrashed ? true : nil
        return [
            "term": term, "fencing_token": String(fencingToken), "holder": holder,
            "session_id": String(sessionID), "began": began.json, "ended": ended?.json,
            "ended_by": endedBy, "slot": hasSlots ? slot : nil, "exit_status": exitStatus,
            "gap_ms": milliseconds(gap), "overlap_bound_ms": milliseconds(overlapBound),
            "chain": hexadecimal(chain), "shared": isShared ? true : nil,
            "drain_end": drainEnd?.json, "preempted": isPreempted ? true : nil,
            "drains": asked, "incomplete": isIncomplete ? true : nil,
            "abandoned": isAbandoned ? true : nil, "crashed": crashed,
        ]
    }
}

extension LatchTerm.Edge {
    /// Returns the time of day, as in `12:03:07`. Adds the date if it is not the day of `now`. Nil
    /// if the time is not known.
    func clock(seenAt now: Date) -> String? {
        guard let wallTime else { return nil }
        let own = Self.localTime(wallTime.components.seconds)
        let today = Self.localTime(Int64(now.timeIntervalSince1970))
        let time = String(format: "%02d:%02d:%02d", own.tm_hour, own.tm_min, own.tm_sec)
        if own.tm_year == today.tm_year, own.tm_yday == today.tm_yday { return time }
        let (year, month) = (own.tm_year + 1_900, own.tm_mon + 1)
        return String(format: "%04d-%02d-%02d ", year, month, own.tm_mday) + time
    }

    private static func localTime(_ secondsSince1970: Int64) -> tm {
        var seconds = time_t(secondsSince1970)
        var fields = tm()
        localtime_r(&seconds, &fields)
        return fields
    }

    fileprivate var json: JSONObject {
        [
            "cause": cause.json, "index": index,
            "raft_term": raftTerm, "log_time_ms": milliseconds(logTime),
            "wall_time_ms": wallTime.map(milliseconds),
        ]
    }
}
