extension ClusterStatus {
    /// A reason why a node cannot do its part.
    package struct Problem: Sendable, Hashable {
        /// A key of ``NodeStatus/problems``, or `silent`, `links` or `trust`.
        package let kind: String
        /// The problem, as a text for the user.
        package let text: String
    }

    /// The result of a write that changes nothing.
    package struct Trial: Sendable, Hashable {
        /// Why the cluster did not commit it. Nil if it did.
        package var failure: String?
        /// The nodes that got an entry, and whose disks stored nothing in `time`.
        var stalled: Set<UInt32> = []
        var time: Duration = .zero
    }

    /// Returns the problems of a member: those that it reports, and those that the others show.
    package func problems(of id: UInt32) -> [Problem] {
        let own = answer(of: id)
        var found = own?.problems ?? [:]
        if let trial, trial.stalled.contains(id), found["disk"] == nil, found["slow"] == nil {
            found["disk"] = "the disk has not stored a write in \(milliseconds(trial.time)) ms"
        }
        if let own, hasDiverged(own) {
            found["state"] = "its state differs from that of others at index \(own.lastApplied)"
        }
        if let member = leader?.members.first(where: { $0.id == id }), id != leader?.id,
            !member.isHeard || own == nil && !member.isLinked
        {
            found["silent"] = "the leader does not hear it"
        }
        // The others report a node that does not answer, so its links need no word.
        let unlinked = own?.members.filter { !$0.isLinked && answer(of: $0.id) != nil } ?? []
        if !unlinked.isEmpty {
            let names = unlinked.map { String($0.id) }.joined(separator: ", ")
            found["links"] = "it has no link to node \(names)"
        }
        if let text = excessTrust(of: own?.certificate) { found["trust"] = text }
        return found.sorted { $0.key < $1.key }.map { Problem(kind: $0.key, text: $0.value) }
    }

    /// Says why a node may accept keys that should no longer work. Nil if nothing shows that.
    private func excessTrust(of own: CertificateStatus?) -> String? {
        guard let own, let trusted = own.trustedAuthorities else { return nil }
        guard !own.trustsOldAuthority else {
            return
                "it still trusts the old CA and its keys. Copy its files after latchctl cert rotate --finish"
        }
        let stricter: [NodeStatus] = nodes.compactMap(\.status).filter { other in
            !Set(trusted).isSubset(of: other.certificate?.trustedAuthorities ?? trusted)
        }
        guard !stricter.isEmpty else { return nil }
        let names: String = stricter.map { String($0.id) }.joined(separator: ", ")
        return "it trusts a CA that is unknown on node \(names). Give all the same ca.crt"
    }

    func answer(of id: UInt32) -> NodeStatus? { nodes.first { $0.id == id }?.status }

    /// Whether the node's digest is not that of most nodes that have applied the same entries.
    private func hasDiverged(_ node: NodeStatus) -> Bool {
        let equals = nodes.compactMap(\.status).filter { $0.lastApplied == node.lastApplied }
        return 2 * equals.count { $0.stateDigest == node.stateDigest } <= equals.count
    }

    /// The last index that is known to be on the disk of a member. Nil if no answer says it.
    private func stored(by id: UInt32) -> UInt64? {
        let match = leader?.members.first { $0.id == id }?.replication?.matchIndex
        return [answer(of: id)?.durableIndex, match].compactMap(\.self).max()
    }

    /// The members that have got the entry at `index`, and have not stored it.
    fileprivate func writers(of index: UInt64) -> [UInt32] {
        nodes.compactMap(\.id).filter { id in
            guard let stored = stored(by: id), stored < index else { return false }
            if let own = answer(of: id), own.lastLogIndex >= index { return true }
            guard let leader, let member = leader.members.first(where: { $0.id == id }) else {
                return false
            }
            // A member without a vote gets only committed entries.
            let sent = member.standing == .voter ? leader.lastLogIndex : leader.commitIndex
            return sent >= index && member.isHeard && member.isLinked
                && member.replication?.pace != .snapshot
        }
    }

    /// Whether a node may still store or apply the entry at `index` in a moment.
    fileprivate func awaits(_ index: UInt64) -> Bool {
        writers(of: index).contains { answer(of: $0)?.problems["disk"] == nil }
            || nodes.compactMap(\.status).contains { $0.isReady && $0.lastApplied < index }
    }

    /// The members whose disks have stored nothing since `before`, although they have the entry at
    /// `index`.
    package func stalled(at index: UInt64, since before: ClusterStatus) -> Set<UInt32> {
        var stalled = Set(writers(of: index).filter { stored(by: $0) == before.stored(by: $0) })
        // An older leader does not report its disk. Only that disk can hold back an entry that
        // enough followers have.
        if let leader, leader.durableIndex == nil, leader.commitIndex < index {
            let copies = leader.members.count {
                $0.standing == .voter && $0.replication?.matchIndex ?? 0 >= index
            }
            if leader.lastLogIndex >= index, copies + 1 >= leader.majority {
                stalled.insert(leader.id)
            }
        }
        return stalled
    }
}

extension LatchCluster {
    /// The longest time for a trial. A node reports its own disk a little earlier.
    private static let trialTime: Duration = .milliseconds(2_500)

    /// Returns the status after a write that changes nothing. Without a write, a disk that hangs
    /// looks like an idle one. The call waits until every node has the entry.
    /// - Throws: The errors of ``status()``.
    package func statusAfterWrite() async throws -> ClusterStatus {
        let before = try await status()
        guard case .healthy(let leader) = before.health else { return before }
        let index = (before.nodes.compactMap(\.status?.commitIndex).max() ?? 0) &+ 1
        let (start, limit) = (ContinuousClock.now, calls.settings.timeout / 2)
        var trial = ClusterStatus.Trial()
        do {
            let node = before.nodes.first { $0.id == leader && $0.status != nil }
            try await writeNothing(within: limit, at: node?.endpoint)
        } catch let error as LatchError {
            trial.failure = error.description
        }
        var status = await askAgain(before)
        while status.awaits(index), .now - start < min(limit, Self.trialTime) {
            try await Task.sleep(for: .milliseconds(25), clock: .continuous)
            status = await askAgain(status)
        }
        trial.stalled = status.stalled(at: index, since: before)
        trial.time = .now - start
        status.trial = trial
        return status
    }

    /// Asks the nodes that have answered. The others would cost their time limit again.
    package func askAgain(_ old: ClusterStatus) async -> ClusterStatus {
        await withTaskGroup(of: (Int, ClusterStatus.Node).self) { [calls] group in
            for (place, node) in old.nodes.enumerated() where node.status != nil {
                guard let endpoint = node.endpoint else { continue }
                group.addTask {
                    var node = node
                    do {
                        node.status = try await calls.status(of: endpoint)
                    } catch {
                        (node.status, node.failure) = (nil, "\(error)")
                    }
                    return (place, node)
                }
            }
            var new = old
            for await (place, node) in group { new.nodes[place] = node }
            return new
        }
    }
}

extension NodeStatus {
    package var lacksFiles: Bool { problems["disk"]?.hasPrefix("the data files") == true }

    /// The number of voters that a commit needs.
    var majority: Int { (members + replaced).count { $0.standing == .voter } / 2 + 1 }
}

extension MemberStatus {
    /// Whether the leader has heard the member lately.
    var isHeard: Bool { replication?.sinceHeard.map { $0 <= ClusterStatus.recently } ?? false }
}
