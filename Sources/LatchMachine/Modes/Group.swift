/// The acquisitions of one request for several latches. They have consecutive request ids, and the
/// first key names the group. It lasts as long as any member is in its latch.
struct Group: Sendable {
    let size: Int
    /// The number of members that have not had their grant.
    var waiting: Int
    var end: End?

    struct End: Sendable {
        let cause: Cause
        /// Whether the members can go at once, because the client believes in none of them.
        /// Otherwise they are withdrawn.
        let isAtOnce: Bool
        var hasTimedOut = false
        var exitStatus: UInt8?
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

extension ReplicatedState {
    /// The group that has used this request id, with its first key.
    func group(of key: ParticipantKey) -> (first: ParticipantKey, group: Group)? {
        guard !groups.isEmpty else { return nil }
        if let group = groups[key] { return (key, group) }
        guard let (first, group) = groups.last(below: key), first.owner == key.owner,
            key.requestID - first.requestID < group.size
        else { return nil }
        return (first, group)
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
