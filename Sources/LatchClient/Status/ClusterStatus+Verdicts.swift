// Whether nodes may stop, and whether they are back. Pure.
extension ClusterStatus {
    /// The answer to a question about some members.
    package struct Verdict: Sendable, Equatable {
        package enum Outcome: String, Sendable {
            case yes
            /// Also if the evidence is missing.
            case no
            case noMember = "no-member"
            case noMajority = "no-majority"
            case noAnswer = "no-answer"
        }

        package var outcome: Outcome
        /// The answer first, then its causes and the remedy.
        package var lines: [String]
        /// The nodes that it counts on, although only others vouch for them.
        package var unasked: [UInt32] = []

        package init(outcome: Outcome, lines: [String]) {
            self.outcome = outcome
            self.lines = lines
        }
    }

    /// The answer of the leader, else that of the node that knows most.
    private var witness: NodeStatus? {
        if let leader, leader.currentTerm == currentTerm { return leader }
        func rank(_ node: NodeStatus) -> (UInt64, Int, UInt64) {
            (node.currentTerm, node.isReady ? 1 : 0, node.commitIndex)
        }
        return nodes.compactMap(\.status).max { rank($0) < rank($1) }
    }

    /// Whether a member is a learner that is about to get a vote.
    package func awaitsVote(_ id: UInt32) -> Bool {
        guard let view = witness else { return false }
        let learners: [MemberStatus] = view.members.filter {
            $0.standing == .learner && !$0.isLeaving && ($0.isLinked || $0.id == id)
        }
        guard learners.contains(where: { $0.id == id }) else { return false }
        let voters: [MemberStatus] = view.voters
        if voters.contains(where: { $0.id == id }) { return true }
        let staying: Int = voters.count { !$0.isLeaving }
        let missing: Int = min((staying + 1) | 1, view.size ?? 3) - staying
        // The leader gives no vote if the voters could not stand a loss afterwards.
        let linked: Int = voters.count { $0.isLinked }
        let isSafe: Bool = voters.count == 1 || linked > (voters.count + 1) / 2
        return missing > 0 && learners.count >= missing && isSafe
    }

    /// Says whether a working majority of the voters is left without these nodes.
    package func judge(stopping ids: Set<UInt32>) -> Verdict {
        guard case .healthy = health, let view = witness else { return verdictWithoutLeader }
        let voters: [UInt32] = view.voters.map(\.id)
        let others: [UInt32] = voters.filter { !ids.contains($0) }
        let left: [UInt32] = others.filter { defect(of: $0, view) == nil && view.votes($0) }
        let named: String = Self.names(ids.sorted())
        let count: String = "Working voters left: \(left.count) of \(voters.count)."
        func refusal(_ lines: [String]) -> Verdict {
            Verdict(outcome: .no, lines: ["No: \(named) must not stop now."] + lines)
        }
        let strangers: Set<UInt32> = ids.subtracting(view.members.map(\.id))
        if strangers == ids { return Self.judge(strangers: strangers, view) }
        guard left.count >= view.majority else {
            let remedy: String =
                others.count >= view.majority
                ? "Wait for those nodes with --wait, or repair them first."
                : voters.count > 2
                    ? "Stop fewer nodes at a time."
                    : "Only three voters can spare one. Let more nodes join, or accept an outage."
            let causes: [String] = defects(of: view.members.map(\.id), view)
            return refusal(["\(count) A majority is \(view.majority)."] + causes + [remedy])
        }
        guard areLinked(view.majority, of: left) else {
            return refusal(["Links between \(Self.names(left)) are missing. Repair them first."])
        }
        guard survivesChange(stopping: ids, left: left, view) else {
            return refusal(["The voters are changing. Wait for that with --wait."])
        }
        if let leader = view.leaderID, ids.contains(leader), let harm = harm(ofElectionAmong: left)
        {
            return refusal([harm, "Wait for faster disks with --wait, or raise that TTL."])
        }
        var result: Verdict =
            strangers.isEmpty
            ? Verdict(outcome: .yes, lines: ["Yes: \(named) may stop. \(count)"])
            : Self.judge(strangers: strangers, view)
        if !areLinked(view.majority, of: left.filter { answer(of: $0) != nil }) {
            noteUnasked(among: left, in: &result)
        }
        return result
    }

    /// Says why an election among these voters can end the work of holders. Nil if it cannot.
    package func harm(ofElectionAmong ids: [UInt32]) -> String? {
        guard let view = witness else { return nil }
        // Nodes often share their storage, so one that does not tell is like the witness.
        let syncs: [Duration] = ids.compactMap { answer(of: $0)?.sync ?? view.sync }.sorted()
        guard let sync: Duration = syncs.prefix(view.majority).last, sync > .milliseconds(250),
            let ttl: Duration = nodes.compactMap(\.status?.shortestTTL).min()
        else { return nil }
        let safe: Duration = KeepAliveSchedule.safeTTL(sync: sync)
        guard ttl < safe else { return nil }
        return """
            A disk sync takes \(milliseconds(sync)) ms, so an election can end work with a TTL below \
            \(milliseconds(safe)) ms. A client has \(milliseconds(ttl)) ms.
            """
    }

    /// Says whether these members work, and vote if they are to. No number means all members.
    package func judge(awaiting ids: Set<UInt32>) -> Verdict {
        guard case .healthy = health, let view = witness else { return verdictWithoutLeader }
        let all: [UInt32] = view.members.map(\.id)
        guard ids.isSubset(of: all) else {
            return Self.judge(strangers: ids.subtracting(all), view)
        }
        let members: [MemberStatus] = view.members.filter { ids.isEmpty || ids.contains($0.id) }
        let causes: [String] =
            defects(of: members.map(\.id), view)
            + members.filter(\.isLeaving).map { "Node \($0.id): it has not left yet." }
        guard causes.isEmpty else { return Verdict(outcome: .no, lines: ["Not done."] + causes) }
        var result: Verdict = Verdict(
            outcome: .yes, lines: members.map { "Node \($0.id) works as \($0.standing.rawValue)." })
        noteUnasked(among: members.map(\.id), in: &result)
        return result
    }

    /// Tells an election or a stall from the loss of the majority.
    private var verdictWithoutLeader: Verdict {
        let answers: [NodeStatus] = nodes.compactMap(\.status)
        guard !answers.isEmpty else {
            let advice: String = "Check that they run, and that --endpoints names them."
            return Verdict(outcome: .noAnswer, lines: ["No node answered. \(advice)"])
        }
        let isConnected: Bool = answers.contains { node in
            node.members.count(where: { $0.standing == .voter && $0.isLinked }) >= node.majority
        }
        if isConnected {
            // Holders keep their latches while only the disks stand still.
            let cause: String =
                answers.contains(where: \.lacksFiles)
                ? "data files are gone"
                : health == .noLeader ? "the voters are electing a leader" : "writes are stuck"
            return Verdict(outcome: .no, lines: ["Not now: \(cause). See latchctl status."])
        }
        let asked: String = Self.names(answers.map(\.id))
        return Verdict(
            outcome: .noMajority,
            lines: [
                "The cluster has no working majority, as far as \(asked) can tell.",
                "latchctl status shows what to repair.",
            ])
    }

    private static func judge(strangers ids: Set<UInt32>, _ view: NodeStatus) -> Verdict {
        let members: String = names(view.members.map(\.id))
        return Verdict(
            outcome: .noMember,
            lines: ["Not a member: \(names(ids.sorted())). The cluster has \(members)."])
    }

    private func noteUnasked(among ids: [UInt32], in verdict: inout Verdict) {
        let unasked: [UInt32] = ids.filter { answer(of: $0) == nil }
        guard !unasked.isEmpty else { return }
        verdict.unasked = unasked
        verdict.lines.append(
            "Unknown from here: the links and problems that only \(Self.names(unasked)) can tell.")
    }

    private func defects(of ids: [UInt32], _ view: NodeStatus) -> [String] {
        ids.compactMap { id in defect(of: id, view).map { "Node \(id): \($0)." } }
    }

    /// Says why a member does not count as working. Nil if it does.
    private func defect(of id: UInt32, _ view: NodeStatus) -> String? {
        guard let member = view.members.first(where: { $0.id == id }) else { return "it has left" }
        let grave: Set<String> = ["disk", "state", "silent"]
        if let problem = problems(of: id).first(where: { grave.contains($0.kind) }) {
            return problem.text
        }
        if awaitsVote(id) { return "it is a learner, and does not vote yet" }
        if let own = answer(of: id) {
            guard own.isReady, own.currentTerm == view.currentTerm else {
                return "it is not ready: it starts, stops or catches up"
            }
            guard own.voters.map(\.id) == view.voters.map(\.id), own.votes(id) == view.votes(id)
            else { return "it has not learned the last change of the voters" }
        } else if !member.isLinked {
            return "it does not answer, and node \(view.id) has no link to it"
        } else if view.role != .leader, id != view.leaderID {
            return "unknown, because neither it nor the leader answers. Add one to --endpoints"
        }
        guard let copy = member.replication else { return nil }
        let lag: UInt64 = view.commitIndex - min(view.commitIndex, copy.matchIndex)
        let isBehind: Bool = copy.matchIndex == 0 || copy.pace == .snapshot || lag > 1_000
        return isBehind ? "it has not caught up" : nil
    }

    /// Whether `count` of these nodes all reach each other, as far as they tell.
    private func areLinked(_ count: Int, of ids: [UInt32]) -> Bool {
        guard count > 0 else { return true }
        guard ids.count >= count, let first = ids.first else { return false }
        func reaches(_ one: UInt32, _ other: UInt32) -> Bool {
            answer(of: one)?.members.contains { $0.id == other && $0.isLinked } ?? true
        }
        let rest: [UInt32] = Array(ids.dropFirst())
        return areLinked(count - 1, of: rest.filter { reaches(first, $0) && reaches($0, first) })
            || areLinked(count, of: rest)
    }

    /// Whether `left` is still a majority if the leader changes the voters just before the stop.
    private func survivesChange(stopping ids: Set<UInt32>, left: [UInt32], _ view: NodeStatus)
        -> Bool
    {
        let running: [UInt32] = view.members.filter { ids.contains($0.id) && $0.isLinked }.map(\.id)
        guard !running.isEmpty else { return true }
        let voters: [UInt32] = view.voters.map(\.id)
        let coming: Int = running.count { awaitsVote($0) && !voters.contains($0) }
        let going: Int = view.members.count { $0.isLeaving && left.contains($0.id) }
        return 2 * (left.count - going) > voters.count + coming - going
    }

    private static func names(_ ids: [UInt32]) -> String {
        (ids.count == 1 ? "node " : "nodes ") + ids.map { String($0) }.joined(separator: ", ")
    }
}

extension NodeStatus {
    /// The servers that count for a majority, also those that are being replaced.
    fileprivate var voters: [MemberStatus] {
        (members + replaced).filter { $0.standing == .voter }.sorted { $0.id < $1.id }
    }

    /// Whether the newest server with this number votes.
    fileprivate func votes(_ id: UInt32) -> Bool {
        members.contains { $0.id == id && $0.standing == .voter }
    }
}
