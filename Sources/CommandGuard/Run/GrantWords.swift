package import LatchClient
package import LatchConsole

// The words that `latchctl run` and `latchctl hold` have in common.

/// The grant of one latch.
package struct GrantPart: Hashable, Sendable {
    var fencingToken: UInt64
    var term: UInt64
    var slot: Int
}

extension Grant {
    /// The grants of all latches, in the order of the request.
    package var parts: [GrantPart] {
        group.map { GrantPart(fencingToken: $0.fencingToken, term: $0.term, slot: $0.slot) }
    }
}

/// Returns the place of a waiting participant as one line.
/// - Parameters:
///   - position: The place among all participants, of which the holders come first.
///   - latch: The latch that a group waits for.
package func waitingText(
    position: Int, holder: String?, latch: String? = nil, pause: LatchPause? = nil
) -> String {
    if let pause { return "waiting: \(latch.map(printable) ?? "the latch") is \(pause)" }
    let others = position > 2 ? " and \(counted(position - 2, "other", "others"))" : ""
    let before =
        holder.map { printable($0) + others }
        ?? counted(max(1, position - 1), "participant", "participants")
    return "waiting, behind \(before)" + (latch.map { " in \(printable($0))" } ?? "")
}

/// Returns a grant as one line.
package func holdingText(_ parts: [GrantPart], mode: ParticipationMode, slots: Int) -> String {
    guard let first = parts.first else { preconditionFailure("a grant has a latch") }
    let more = zip(mode.also, parts.dropFirst()).map {
        "; also \(printable($0)), token \($1.fencingToken)"
    }
    return "HOLDING token \(first.fencingToken), term \(first.term)"
        + (slots > 1 ? ", slot \(first.slot)" : "") + (mode.isShared ? ", as a reader" : "")
        + more.joined()
}

/// Returns the grants of a group. Nil for a single latch.
package func groupJSON(_ parts: [GrantPart], names: [String]) -> [JSONObject]? {
    guard parts.count > 1 else { return nil }
    return zip(names, parts).map { name, part in
        [
            "name": name, "fencing_token": String(part.fencingToken), "term": part.term,
            "slot": part.slot,
        ]
    }
}

extension Drain {
    /// The reason and the remaining time, as a clause.
    package var words: String {
        let (next, time) = (successor.map(printable), readable(remaining))
        return switch kind {
        case .handOver: "an operator hands the latch over to \(next ?? "a waiter") within \(time)"
        case .eviction: "an operator evicts the holder within \(time)"
        case .preemption:
            "\(next ?? "a waiter") has a higher priority, and wants the latch within \(time)"
        case .unknown: "the grant ends within \(time)"
        }
    }
}
