/// The acquisitions of one request for several latches. They have consecutive request ids, and the
/// first key names the group. It lasts as long as any member is in its latch.
struct Group: Sendable {
    let size: Int
    /// The number of members that have not had their grant.
    var waiting: Int
    /// Their latches, for people. They follow from the queues until the group ends.
    var lacking: [PrimitiveName] = []
    /// The log time at which it got its last latch. Nil before that, and before level 4.
    var completeSinceMilliseconds: UInt64?
    var end: End?

    struct End: Sendable {
        let cause: Cause
        /// Whether the members can go at once, because the client believes in none of them.
        /// Otherwise they are withdrawn.
        let isAtOnce: Bool
        var hasTimedOut = false
        var exitStatus: UInt8?
        var isAbandoned: Bool = false
    }

    func members(from first: ParticipantKey) -> [ParticipantKey] {
        (0..<UInt64(size)).map {
            ParticipantKey(lease: first.owner, requestID: first.requestID + $0)
        }
    }
}

/// The grant of one latch of a group.
package struct GroupGrant: Hashable, Sendable {
    package let fencingToken: UInt64
    package let term: UInt64
    package let slot: Int

    package init(fencingToken: UInt64, term: UInt64, slot: Int) {
        self.fencingToken = fencingToken
        self.term = term
        self.slot = slot
    }
}

/// Groups by their first key.
typealias Groups = SortedTable<ParticipantKey, Group>

extension SortedTable where Key == ParticipantKey, Value == Group {
    /// The group that has used this request id, with its first key.
    func group(of key: ParticipantKey) -> (first: ParticipantKey, group: Group)? {
        guard !isEmpty else { return nil }
        if let group = self[key] { return (key, group) }
        guard let (first, group) = last(below: key), first.owner == key.owner,
            key.requestID - first.requestID < group.size
        else { return nil }
        return (first, group)
    }
}

/// The beginning of the newest work under a latch that groups or extra runs have held. It leaves
/// out the extra runs, and the groups that hold now. One entry may complete 1,000 groups, so it
/// cannot tell their latches.
struct Work: Sendable {
    /// Nil if nobody has worked.
    var beganMilliseconds: UInt64?
}

extension Primitive {
    var knownWork: Work {
        extras?.value.work ?? Work(beganMilliseconds: newestBeginningMilliseconds)
    }

    /// The log time from which a minimum interval counts. A group works once it is complete.
    func newestWorkMilliseconds(at moment: Moment) -> UInt64? {
        var newest: UInt64? = knownWork.beganMilliseconds
        guard moment.isRevised, slotCount == 1, !moment.groups.isEmpty else { return newest }
        for (_, holder) in queue.holders where holder.groupSize > 0 && !holder.mode.isExtra {
            let group: Group? = moment.groups.group(of: holder.key)?.group
            if let since = group?.completeSinceMilliseconds { newest = max(since, newest ?? 0) }
        }
        return newest
    }

    /// Notes whether a member whose term ends has worked.
    mutating func noteEnd(ofMember member: Participant, _ end: inout TermEnd, at moment: Moment) {
        guard moment.isRevised, let group = moment.groups.group(of: member.key)?.group
        else { return }
        end.isIncomplete = group.waiting > 0
        guard let since = group.completeSinceMilliseconds, !member.mode.isExtra else { return }
        let work: Work = Work(beganMilliseconds: max(since, knownWork.beganMilliseconds ?? 0))
        changeExtras { $0.work = work }
    }
}

extension ReplicatedState {
    func group(of key: ParticipantKey) -> (first: ParticipantKey, group: Group)? {
        groups.group(of: key)
    }

    /// Forgets the group of a member that has left, if it was the last.
    mutating func forgetEmptyGroup(of key: ParticipantKey) {
        guard let (first, group) = group(of: key) else { return }
        var rest = leases[key.owner]?.latches.from(first.requestID)
        if let next = rest?.next(), next.key - first.requestID < group.size { return }
        groups.remove(first)
        endingGroups.remove(first)
    }

    mutating func forgetGroups(of id: LeaseID) {
        guard !groups.isEmpty else { return }
        var rows = groups.from(ParticipantKey(lease: id, requestID: 0))
        while let first = rows.next()?.key, first.owner == id {
            groups.remove(first)
            endingGroups.remove(first)
        }
    }
}
