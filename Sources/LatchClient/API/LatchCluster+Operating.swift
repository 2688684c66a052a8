import GRPCCore
import LatchAPI
import SwiftProtobuf

extension LatchCluster {
    // MARK: Operating

    /// Takes a participant out of a latch. If it holds the latch, the next participant holds it at
    /// once.
    ///
    /// The evicted holder may act for a while before it learns of this. Only the fencing token
    /// protects your data in that time.
    /// - Parameters:
    ///   - participant: The participant to take out.
    ///   - name: The latch.
    ///   - namespace: The namespace of the latch.
    ///   - sessionID: Evicts only the participant of this session. Nil: the first participant of
    ///     that name. If an answer is lost, the call is repeated and may then evict a second one of
    ///     that name.
    ///   - fencingToken: Evicts only while this is the current token. With several slots, a
    ///     holder must have it. Nil: any token.
    /// - Returns: The latch after the eviction.
    /// - Throws: ``LatchError``: `notFound` if there is no such latch or participant, `tokenMoved`
    ///   if another token is current. `outcomeUnknown` replaces both if an earlier attempt without
    ///   an answer may have evicted the participant.
    @discardableResult
    public func evict(
        _ participant: String, from name: String,
        namespace: String = LatchCluster.defaultNamespace,
        sessionID: UInt64? = nil, fencingToken: UInt64? = nil
    ) async throws -> LatchInfo {
        let name = try LatchName(checking: name, namespace: namespace)
        try LatchName.check(participant, "the participant id")
        let request = Latchd_V1_EvictRequest.with {
            $0.latch = name.wire
            $0.participant = participant
            $0.sessionID = sessionID ?? 0
            $0.fencingToken = fencingToken ?? 0
        }
        let response: Latchd_V1_EvictResponse = try await calls.performUnnumbered(on: name) {
            try await calls.write(LatchMethod.Evict.descriptor, request, in: $0).response
        }
        return LatchInfo(name, response.state, index: response.index)
    }

    /// Passes a latch to a participant that waits. The former holder goes to the end of the queue.
    ///
    /// The former holder may act for a while before it learns of this. Only the fencing token
    /// protects your data in that time. If the holder can do it, let it call
    /// ``LatchHold/handOver(to:)`` itself.
    /// - Parameters:
    ///   - name: The latch.
    ///   - namespace: The namespace of the latch.
    ///   - fencingToken: The token of the grant to end.
    ///   - participant: The next holder.
    /// - Returns: The latch after the change.
    /// - Throws: ``LatchError``: `notFound` if there is no such latch or no such participant waits,
    ///   `tokenMoved` if another token is current. `outcomeUnknown` replaces both if an earlier
    ///   attempt without an answer may have passed the latch on.
    @discardableResult
    public func handOver(
        _ name: String, namespace: String = LatchCluster.defaultNamespace, fencingToken: UInt64,
        to participant: String
    ) async throws -> LatchInfo {
        try await handOver(
            name, namespace: namespace, slot: 0, fencingToken: fencingToken, to: participant)
    }

    /// Passes one slot of a latch to a participant that waits. The rest is as in
    /// ``handOver(_:namespace:fencingToken:to:)``.
    @discardableResult
    public func handOver(
        _ name: String, namespace: String = LatchCluster.defaultNamespace, slot: Int,
        fencingToken: UInt64, to participant: String
    ) async throws -> LatchInfo {
        let slot = try Self.checked(slot: slot)
        let name = try LatchName(checking: name, namespace: namespace)
        try LatchName.check(participant, "the participant id")
        let request = Latchd_V1_HandOverRequest.with {
            $0.latch = name.wire
            $0.slot = slot
            $0.fencingToken = fencingToken
            $0.to = participant
        }
        let response: Latchd_V1_HandOverResponse = try await calls.performUnnumbered(on: name) {
            try await calls.write(LatchMethod.HandOver.descriptor, request, in: $0).response
        }
        return LatchInfo(name, response.state, index: response.index)
    }

    /// Asks the holder to release a latch, and passes it to a participant that waits. If the holder
    /// leaves in time, the two do not overlap. After `drain` the cluster does what
    /// ``handOver(_:namespace:fencingToken:to:)`` does.
    ///
    /// The call returns at once. ``LatchTerm/drainEnd`` later says which way the term ended.
    /// - Parameter drain: The time that the holder gets: 1 ms to 24 h.
    /// - Returns: The latch with its running drain.
    /// - Throws: Also ``LatchError`` with the reason `upgradeNeeded` below cluster version 3.
    @discardableResult
    public func handOver(
        _ name: String, namespace: String = LatchCluster.defaultNamespace, slot: Int = 0,
        fencingToken: UInt64, to participant: String, drain: Duration
    ) async throws -> LatchInfo {
        try await askToDrain(
            LatchName(checking: name, namespace: namespace), slot: slot, token: fencingToken,
            to: participant, within: drain)
    }

    /// Asks the holder to release a latch, and evicts it after `drain` if it still holds. The rest
    /// is as in ``handOver(_:namespace:slot:fencingToken:to:drain:)``.
    @discardableResult
    public func evict(
        holderOf name: String, namespace: String = LatchCluster.defaultNamespace, slot: Int = 0,
        fencingToken: UInt64, drain: Duration
    ) async throws -> LatchInfo {
        try await askToDrain(
            LatchName(checking: name, namespace: namespace), slot: slot, token: fencingToken,
            to: nil, within: drain)
    }

    /// - Parameter successor: Nil for an eviction.
    private func askToDrain(
        _ name: LatchName, slot: Int, token: UInt64, to successor: String?, within time: Duration
    ) async throws -> LatchInfo {
        try LatchName.check(successor ?? "", "the participant id")
        let request: Latchd_V1_DrainRequest = try .with {
            $0.latch = name.wire
            $0.slot = try Self.checked(slot: slot)
            $0.fencingToken = token
            ($0.to, $0.evict) = (successor ?? "", successor == nil)
            $0.drainMs = try Drain.checked(time)
        }
        let response: Latchd_V1_DrainResponse = try await calls.performUnnumbered(on: name) {
            do {
                return try await calls.write(LatchMethod.Drain.descriptor, request, in: $0).response
            } catch {
                throw Refusal.ofModes(error)
            }
        }
        return LatchInfo(name, response.state, index: response.index)
    }

    /// Deletes a latch and ends the sessions of all its participants, the holder too. Does nothing
    /// if the latch does not exist.
    ///
    /// The count of grants starts again with the next participant. The fencing token does not: it
    /// still grows. An unused latch goes away by itself, so you seldom need this call.
    ///
    /// Delete only latches without a holder. A holder may act for a while before it learns of the
    /// deletion, and another participant may hold the new latch by then.
    /// - Throws: ``LatchError``. The call is repeated until a node answers, so it may also delete a
    ///   latch of that name that was created in the meantime.
    public func delete(
        _ name: String, namespace: String = LatchCluster.defaultNamespace
    ) async throws {
        _ = try await delete([name], namespace: namespace, evenIfHeld: true)
    }

    /// Deletes several latches, in steps of 100. If a step throws, the latches of the earlier steps
    /// are already deleted.
    /// - Parameter evenIfHeld: Whether to delete latches that have a holder too.
    /// - Returns: One result for each latch, in the order of `names`.
    public func delete(
        _ names: [String], namespace: String = LatchCluster.defaultNamespace, evenIfHeld: Bool
    ) async throws -> [LatchDeletion] {
        var wire = try names.map { try LatchName(checking: $0, namespace: namespace).wire }[...]
        var deletions: [LatchDeletion] = []
        while !wire.isEmpty {
            let request = Latchd_V1_DeleteRequest.with {
                $0.latches = Array(wire.prefix(100))
                $0.evenIfHeld = evenIfHeld
            }
            let response: Latchd_V1_DeleteResponse = try await calls.perform(calls.plan) {
                try await calls.write(LatchMethod.Delete.descriptor, request, in: $0).response
            }
            deletions += response.deletions.map(LatchDeletion.init)
            wire = wire.dropFirst(100)
        }
        return deletions
    }

    // MARK: Members

    /// Removes a member from the cluster. It leaves as soon as the others can do without it.
    ///
    /// New members come by themselves, with `latchd --join`.
    /// - Parameter force: Removes it even if the others cannot stand one more loss then.
    /// - Throws: ``LatchError``: `refused` if the cluster would be too weak, or has no such member.
    public func removeMember(_ id: UInt32, force: Bool = false) async throws {
        try await changeMembers(
            .with {
                $0.remove = id
                $0.force = force
            })
    }

    /// Sets the number of members that vote: 1, 3, 5 or 7. Members without a vote fill free places.
    /// - Throws: ``LatchError``.
    public func resize(toVoters count: Int) async throws {
        try await changeMembers(.with { $0.size = UInt32(clamping: count) })
    }

    /// Ends an upgrade: from now on the cluster may use what is new in `level`, and no node can go
    /// back to an earlier version.
    /// - Throws: ``LatchError``: `refused` if a member is not linked, or does not know the level.
    public func raise(toLevel level: UInt32) async throws {
        try await changeMembers(.with { $0.level = level })
    }

    private func changeMembers(_ request: Latchd_V1_ChangeMembersRequest) async throws {
        // Only the leader changes members, and the endpoints may not name it.
        let status = try await status()
        var plan = calls.plan
        plan.wanted = status.nodes.first { $0.id != nil && $0.id == status.leader?.id }?.endpoint
        let response = try await calls.perform(plan) {
            try await $0.cluster.changeMembers(request, options: $0.options)
        }
        guard response.refusal.isEmpty else { throw LatchError(.refused, response.refusal) }
    }
}

/// The result of deleting one latch.
public enum LatchDeletion: Sendable, Hashable {
    /// The latch is deleted.
    case deleted
    /// The latch has a holder, so it stays.
    case spared
    /// There is no such latch. An earlier attempt without an answer may have deleted it.
    case notFound

    init(_ deletion: Latchd_V1_Deletion) {
        switch deletion {
        case .deleted: self = .deleted
        case .spared: self = .spared
        case .noSuchLatch, .unspecified, .UNRECOGNIZED: self = .notFound
        }
    }
}

extension LatchCluster {
    /// Makes the cluster write one log entry that changes nothing. The entry closes a session that
    /// does not exist, which needs no right.
    /// - Parameters:
    ///   - timeout: The time limit, if it is shorter than that of the settings.
    ///   - node: The node to ask first.
    package func writeNothing(within timeout: Duration? = nil, at node: Endpoint? = nil)
        async throws
    {
        let request = Latchd_V1_CloseSessionRequest.with {
            $0.session.latch.name = "latchctl-doctor"
            $0.session.id = .max
        }
        var plan = calls.plan
        plan.timeout = min(plan.timeout, timeout ?? plan.timeout)
        plan.wanted = node
        // A node that is frozen must leave time for another one.
        if node == nil { plan.attemptTimeout = min(plan.attemptTimeout, plan.timeout / 2) }
        try await calls.perform(plan) { attempt in
            do {
                try await calls.call(LatchMethod.CloseSession.descriptor, request, in: attempt)
            } catch let error as RPCError where error.code == .permissionDenied {
                // The certificate of a node may only ask for the status. An older node writes
                // nothing then.
                _ = try await attempt.cluster.status(
                    .with { $0.write = true }, options: attempt.options)
            }
        }
    }
}

extension Calls {
    /// Performs a change of a latch that has no request id. A node may refuse a repetition because
    /// an earlier attempt without an answer succeeded; the error is then `outcomeUnknown`.
    func performUnnumbered<Result: Sendable>(
        on name: LatchName, _ body: @Sendable (Attempt) async throws -> Result
    ) async throws -> Result {
        var plan = plan
        plan.unnumbered = name
        return try await perform(plan, body)
    }
}
