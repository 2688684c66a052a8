/// The way in which a participant asks for a latch (Docs/Internals/Decisions/0019-modes.md).
package struct Mode: Hashable, Sendable {
    /// Whether it is a reader. Readers hold together, and anybody else holds without them.
    package var isShared: Bool
    /// Whether its client handles a drain. Only such a holder loses its grant to a preemptor.
    package var hearsDrain: Bool
    /// Whether a preemptor only asks it, because its client cannot end the work. Needs level 4.
    package var keepsGrant: Bool
    /// Whether its term begins no minimum interval. Needs level 5.
    package var isExtra: Bool
    /// It waits before all of lower priority, and behind all others.
    package var priority: Int32
    /// The time that it gives a holder of lower priority to drain; nil if it only waits.
    package var preemptMilliseconds: UInt64?

    package init(
        isShared: Bool = false, priority: Int32 = 0, preemptMilliseconds: UInt64? = nil,
        hearsDrain: Bool = false, keepsGrant: Bool = false, isExtra: Bool = false
    ) {
        self.isShared = isShared
        self.priority = priority
        self.preemptMilliseconds = preemptMilliseconds
        self.hearsDrain = hearsDrain
        self.keepsGrant = keepsGrant
        self.isExtra = isExtra
    }

    var preempts: Bool { preemptMilliseconds != nil }
    var isPreemptible: Bool { hearsDrain || keepsGrant }

    /// The reason why the mode does not go with these other wishes; nil if it does.
    func conflict(slots: Int, interval: UInt64, isInGroup: Bool) -> String? {
        if hearsDrain, keepsGrant { return "send either hears_drain or keeps_grant, not both" }
        if isExtra, interval > 0 { return "an extra run cannot have a minimum interval" }
        if isShared || isInGroup {
            let subject = isShared ? "a reader" : "a group of latches"
            if slots != 1 { return "\(subject) cannot have several slots" }
            if interval > 0 { return "\(subject) cannot have a minimum interval" }
            if preempts { return "\(subject) cannot preempt" }
            if priority != 0 { return "\(subject) cannot have a priority" }
        }
        guard let time = preemptMilliseconds else { return nil }
        if interval > 0 { return "a participant with a minimum interval cannot preempt" }
        return Drain.times.contains(time) ? nil : "the drain time must be from 1 ms to 24 h"
    }
}

extension Acquisition {
    /// The latches of the request, in the order of their request ids.
    package var latches: [PrimitiveName] { [latch] + also }

    /// Whether the request needs level 3.
    package var hasMode: Bool { mode != Mode() || !also.isEmpty }

    /// The reason why the parts of the request make no sense together; nil if they do.
    package var conflict: String? {
        let isGroup = !also.isEmpty
        let own = mode.conflict(slots: slots, interval: intervalMilliseconds, isInGroup: isGroup)
        if let own { return own }
        if mode.preempts, waitMilliseconds == 0 { return "a try cannot preempt, as it never waits" }
        guard isGroup else { return nil }
        guard also.count < Limits.latchesPerGroup else {
            return "a group has at most \(Limits.latchesPerGroup) latches, not \(also.count + 1)"
        }
        guard key.requestID <= .max - UInt64(also.count) else {
            return "the request id leaves no ids for the other latches of the group"
        }
        var seen = SortedChunks<PrimitiveName>()
        return latches.first { !seen.insert($0) }.map { "the group names the latch \($0) twice" }
    }
}

/// The mode, interval and group of a participant. The usual cases take only eight bytes.
enum Wishes: Sendable {
    case plain, hearing, keeping
    indirect case other(Mode, intervalMilliseconds: UInt64, groupSize: Int, asksSince: UInt64)

    init(_ mode: Mode, intervalMilliseconds interval: UInt64, groupSize: Int, asksSince: UInt64) {
        if mode.isShared || mode.priority != 0 || mode.preempts || interval > 0 || groupSize > 0
            || mode.isExtra
        {
            self = .other(
                mode, intervalMilliseconds: interval, groupSize: groupSize, asksSince: asksSince)
        } else {
            self = mode.keepsGrant ? .keeping : mode.hearsDrain ? .hearing : .plain
        }
    }
}

extension Participant {
    var mode: Mode {
        switch wishes {
        case .plain: Mode()
        case .hearing: Mode(hearsDrain: true)
        case .keeping: Mode(keepsGrant: true)
        case .other(let mode, _, _, _): mode
        }
    }

    /// See ``Acquisition/intervalMilliseconds``.
    var intervalMilliseconds: UInt64 {
        if case .other(_, let interval, _, _) = wishes { interval } else { 0 }
    }

    /// The number of latches in its group; 0 if it is in none.
    var groupSize: Int { if case .other(_, _, let size, _) = wishes { size } else { 0 } }

    /// The log time at which it began to preempt; 0 if that was before level 4.
    var asksSinceMilliseconds: UInt64 {
        if case .other(_, _, _, let since) = wishes { since } else { 0 }
    }

    /// Begins or ends its wish to preempt.
    mutating func preempt(within time: UInt64?, since: UInt64) {
        var new: Mode = mode
        new.preemptMilliseconds = time
        wishes = Wishes(
            new, intervalMilliseconds: intervalMilliseconds, groupSize: groupSize, asksSince: since)
    }

    var hasMode: Bool { mode != Mode() || groupSize > 0 }

    /// Whether a slot can be handed to it. A group that passed another one could deadlock with it.
    var mayInherit: Bool { !mode.isShared && groupSize == 0 }
}

/// The mode of one participant, for people.
package struct ParticipantMode: Hashable, Sendable {
    /// The participant's index in ``LatchState/participants``.
    package let position: Int
    package let mode: Mode
    /// The number of latches in its group; 0 if it is in none.
    package let groupSize: Int
    /// For a holder: the first latch that its group still waits for.
    package let waitsFor: PrimitiveName?
}

extension LatchView {
    /// Whether readers hold the latch.
    package var isShared: Bool { primitive.value.queue.isShared }

    /// The participants that have a mode or a group. Takes linear time.
    package func modes(onlyHolders: Bool = false) -> [ParticipantMode] {
        let queue = primitive.value.queue
        let participants = onlyHolders ? queue.holders.map(\.participant) : queue.map { $0 }
        return participants.enumerated().compactMap { position, one in
            guard one.hasMode else { return nil }
            let holds: Bool = position < queue.holderCount && endedLeases[one.key.owner] == nil
            let group: Group? = holds ? groups.group(of: one.key)?.group : nil
            return ParticipantMode(
                position: position, mode: one.mode, groupSize: one.groupSize,
                waitsFor: group?.end == nil ? group?.lacking.first : nil)
        }
    }

    /// The running drains, by slot.
    package var drains: [DrainView] {
        primitive.value.drains.compactMap {
            primitive.value.view(ofDrainIn: $0.key, at: logTimeMilliseconds)
        }
    }

    /// The log time for which preemption is paused; 0 if it is not.
    package var priorityPauseMilliseconds: UInt64 {
        primitive.value.preemptionPause?.endMilliseconds.subtractingToZero(logTimeMilliseconds) ?? 0
    }
}
