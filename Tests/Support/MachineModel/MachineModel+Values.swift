package import LatchMachine

// The values that the model's latches consist of.
extension MachineModel {
    package struct Participant: Equatable, Sendable {
        package let key: ParticipantKey
        /// The id that clients see.
        let id: SessionID
        let name: String
        var value = ""
        var interval: UInt64 = 0
        var mode = Mode()
        /// The first key of its group.
        var group: ParticipantKey?
        /// The log time at which it began to preempt; 0 before level 4.
        var asksSince: UInt64 = 0

        func isSame(as other: Participant) -> Bool { key == other.key && name == other.name }
    }

    package struct Slot: Sendable {
        var holder: Participant?
        var term: UInt64
        var token: UInt64 = 0
        var ledger: [Record] = []
        /// The tokens of the terms that were a success.
        var successes: [UInt64] = []
        var hasDroppedRecords = false
        /// The log time from which the next gap counts.
        var idleSince: UInt64 = 0
        /// The log time until which the last holder may believe that it holds.
        var believedUntil: UInt64 = 0
        /// The running requests to drain.
        var asked: [DrainKind: Drain] = [:]

        var preemption: Drain? { asked[.preemption] }
        var order: Drain? { asked[.handOver] ?? asked[.eviction] }
    }

    package struct Latch: Sendable {
        /// The slots that were ever needed. Slot 0 is always there.
        var slots: [Slot]
        /// The number of slots that the participants have asked for.
        var slotCount = 1
        var waiters: [Participant] = []
        var changedAt: UInt64 = 0
        /// The log time at which the newest work began.
        var newestBeginning: UInt64?
        /// The log time at which the last minimum interval ends.
        var intervalEnd: UInt64 = 0
        var unusedSince: UInt64?
        /// Whether its participants are keys of etcd's API.
        var showsKeys = false
        /// The latest `believedUntil` and `idleSince` of all readers that have gone.
        var readersBelieveUntil: UInt64 = 0
        var readersIdleSince: UInt64 = 0
        /// The latest `believedUntil` of a writer that a reader has followed.
        var writerBelievesUntil: UInt64 = 0
        var failures: Failures?
        var pause: Pause?

        /// The holders by slot, then the waiters. A position is an index of this list.
        var queue: [Participant] { slots.compactMap(\.holder) + waiters }
        var heldSlots: [Int] { slots.indices.filter { slots[$0].holder != nil } }
        var holder: Participant? { slots.first { $0.holder != nil }?.holder }
        var isEmpty: Bool { waiters.isEmpty && holder == nil }

        var isRead: Bool { slots.contains { $0.holder?.mode.isShared == true } }

        /// The state in the answers to sessions, and in their streams.
        package var state: LatchState { state(with: slots[0]) }
        /// The state in a view.
        var shownState: LatchState { state(with: slots[heldSlots.first ?? 0]) }

        private func state(with slot: Slot) -> LatchState {
            let names = queue.map(\.name)
            return LatchState(
                term: slot.term, holder: holder?.name, participants: names,
                fencingToken: slot.token,
                value: slot.holder?.value ?? "")
        }

        func holder(of slot: Int, under token: UInt64) -> Participant? {
            slots.indices.contains(slot) && slots[slot].token == token ? slots[slot].holder : nil
        }

        package func position(of key: ParticipantKey, named name: String) -> Int? {
            queue.firstIndex { $0.key == key && $0.name == name }
        }

        /// Nil for a waiter.
        func slot(at position: Int) -> Int? { heldSlots.dropFirst(position).first }

        /// The lowest slot that the holders leave to this mode, if the latch has `count` slots.
        func seat(for mode: Mode, among count: Int) -> Int? {
            guard pause == nil, holder == nil || isRead == mode.isShared else { return nil }
            let all = 0..<(mode.isShared ? 1_000 : count)
            return all.first { $0 >= slots.count || slots[$0].holder == nil }
        }

        /// The same for a newcomer, which passes only waiters of a lower priority.
        func slot(forNew mode: Mode, among count: Int) -> Int? {
            waiters.allSatisfy { $0.mode.priority < mode.priority }
                ? seat(for: mode, among: count) : nil
        }

        /// The place at a position. Nil stands for a participant that is not there.
        package func place(at position: Int?) -> Place {
            let queue = queue
            var place = Place(.out(nil))
            (place.holder, place.participants) = (holder?.name ?? "", queue.count)
            if position.flatMap(slot(at:)) == nil { place.pause = pause }
            guard let position else { return place }
            place.session = queue[position].id
            if let slot = slot(at: position) {
                place.standing = .holding(token: slots[slot].token, term: slots[slot].term)
                place.slot = slot
            } else {
                place.standing = .queued(position: position - (queue.count - waiters.count) + 1)
            }
            return place
        }

        /// The refusal of another number of slots. Its text is only the two numbers.
        func mismatch(with count: Int) -> Rejection? {
            isEmpty || count == slotCount ? nil : .slotsMismatch("\(slotCount) \(count)")
        }

        /// The log time since the newest term began, if the interval is not over at `now`.
        func tooSoon(for interval: UInt64, at now: UInt64) -> UInt64? {
            newestBeginning.flatMap { now < $0 + interval ? now - $0 : nil }
        }

        /// Notes that somebody counts an interval from the newest term.
        mutating func start(interval: UInt64) {
            guard interval > 0, let newestBeginning else { return }
            intervalEnd = max(intervalEnd, newestBeginning + interval)
        }
    }

    /// A ``TermRecord`` without its chain.
    package struct Record: Equatable, Sendable {
        let holder: String
        let slot: Int
        let term, token, session: UInt64
        let began: Edge
        var ended: Edge?
        var endedBy = ""
        var exitStatus: UInt8?
        let gap, overlap: UInt64
        let isShared: Bool
        var drain: DrainEnd?
        var isIncomplete = false
        var isCrashed = false
        var requests: [Request] = []
    }

    package struct Edge: Equatable, Sendable {
        let cause: Cause
        package let index, raftTerm, logTime, wallTime: UInt64
    }

    package struct KnownLoss: Equatable, Sendable {
        let requestID, token: UInt64
        let cause: Cause
        package let index: UInt64
    }
}

extension Command {
    /// The level that brought the command, by the documentation.
    package var documentedLevel: UInt8 {
        switch self {
        case .acquire(let request) where request.mode.isExtra: 5
        case .closeSession(_, _, isCrash: true): 5
        case .job(_, .expect(let limits?)) where limits.maxFailures != nil: 5
        case .acquire(let request) where request.isRevised: 4
        case .drain(let order) where order.isRevised: 4
        case .job, .release(_, _, isAbandoned: true): 4
        case .keyed(.grant(_, _, isLong: true)), .leaderElected(_, idPrefix: 1...): 3
        case .acquire(let request): request.mode == Mode() && request.also.isEmpty ? 2 : 3
        case .brief, .grantLease, .release, .withdraw, .keyed: 2
        case .sweep, .drain: 3
        case .leaderElected, .restore, .openSession, .renew, .closeSession, .delete, .sequenced,
            .closeGap, .expire, .handOverByOperator, .evict, .changeRules:
            1
        }
    }

    /// The layout of a snapshot that the command needs, by the documentation.
    package var documentedLayout: UInt8 {
        if documentedLevel >= 3 { return 6 + documentedLevel }
        if case .acquire(let request) = self, request.slots != 1 || request.intervalMilliseconds > 0
        {
            return 8
        }
        if case .release(_, .some, _) = self { return 8 }
        if case .sweep = self { return 9 }
        if case .keyed = self { return 8 }
        return 5 + documentedLevel
    }
}

extension CommandEnvelope {
    package var documentedLevel: UInt8 {
        beginsLevel5 || command.documentedLevel == 5
            ? 5 : isPortioned ? 3 : slot > 0 ? 2 : command.documentedLevel
    }
    package var documentedLayout: UInt8 {
        documentedLevel == 5 ? 11 : isPortioned ? 9 : slot > 0 ? 8 : command.documentedLayout
    }
}
