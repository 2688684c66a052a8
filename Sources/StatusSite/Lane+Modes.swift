import LatchMachine

extension Lane {
    /// The mode of a participant. Each field is nil if it is ordinary.
    struct Mode: Codable, Sendable {
        var shared: Bool?
        var priority: Int32?
        var preempts: Bool?
        /// The number of latches of its group.
        var groupSize: Int?
        /// For a holder: the latch that its group still waits for, as `namespace/name`.
        var waitsFor: String?

        init(_ asked: ParticipantMode) {
            if asked.mode.isShared { shared = true }
            if asked.mode.priority != 0 { priority = asked.mode.priority }
            if asked.mode.preemptMilliseconds != nil { preempts = true }
            if asked.groupSize > 0 { groupSize = asked.groupSize }
            waitsFor = asked.waitsFor.map { "\($0.namespace)/\($0.name)" }
        }
    }

    /// A running request to a holder.
    struct Drain: Codable, Sendable {
        /// `handOver`, `eviction` or `preemption`.
        var kind: String
        var remainingMs: UInt64
        var successor: String?
    }

    /// Adds the modes and drains of those holders and waiters that the lane shows.
    mutating func addModes(of latch: LatchView) {
        if latch.isShared { shared = true }
        if latch.priorityPauseMilliseconds > 0 { priorityPauseMs = latch.priorityPauseMilliseconds }
        let slots = latch.holders.map(\.slot)
        var ofWaiters: [Mode?] = waiting.map { _ in nil }
        for asked in latch.modes(onlyHolders: waiting.isEmpty) {
            let place = asked.position - slots.count
            guard place < waiting.count else { break }
            if place >= 0 {
                ofWaiters[place] = Mode(asked)
            } else if tracks.indices.contains(slots[asked.position]) {
                tracks[slots[asked.position]].holder?.mode = Mode(asked)
            }
        }
        if ofWaiters.contains(where: { $0 != nil }) { waitingModes = ofWaiters }
        for drain in latch.drains where tracks.indices.contains(drain.slot) {
            tracks[drain.slot].holder?.drain = Drain(
                kind: "\(drain.kind)", remainingMs: drain.remainingMilliseconds,
                successor: drain.successor.unlessEmpty)
        }
    }
}
