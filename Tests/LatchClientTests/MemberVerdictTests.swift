import Testing

@testable import LatchClient

@Suite("Whether nodes may stop, and whether they are back")
struct MemberVerdictTests {
    private typealias Outcome = ClusterStatus.Verdict.Outcome

    /// Sound nodes. The first one leads, and the last ones are the learners.
    private func cluster(voters: UInt32 = 3, learners: UInt32 = 0) -> [NodeStatus] {
        let ids: [UInt32] = Array(1...(voters + learners))
        var heard: [UInt32: Duration] = [:]
        for id in ids.dropFirst() { heard[id] = .milliseconds(10) }
        return ids.map { (id: UInt32) -> NodeStatus in
            var node: NodeStatus = Sample.node(
                id, role: id == 1 ? .leader : .follower, heard: id == 1 ? heard : [:],
                links: Set(ids), members: voters + learners)
            for place in Int(voters)..<ids.count { node.members[place].standing = .learner }
            return node
        }
    }

    private func stop(_ ids: Set<UInt32>, _ nodes: [NodeStatus]) -> Outcome {
        Sample.status(nodes).judge(stopping: ids).outcome
    }

    private func done(_ nodes: [NodeStatus]) -> Outcome {
        Sample.status(nodes).judge(awaiting: []).outcome
    }

    @Test("a minority may stop, and a wrong number is no yes")
    func counts() {
        #expect(stop([1], cluster()) == .yes)
        #expect(stop([1, 2], cluster()) == .no)
        #expect(stop([1, 2], cluster(voters: 5)) == .yes)
        #expect(stop([1], cluster(voters: 1)) == .no)
        #expect(stop([1, 9], cluster()) == .noMember)
        #expect(stop([1, 2, 9], cluster()) == .no)
    }

    @Test("a voter that does not work may stop, and no other")
    func defects() {
        var cases: [[NodeStatus]] = Array(repeating: cluster(), count: 6)
        cases[0][2].isReady = false
        cases[1][2].problems["disk"] = "hangs"
        cases[2][0].members[2].replication?.sinceHeard = .seconds(3)
        cases[3][0].members[2].replication?.pace = .snapshot
        cases[4][0].members[2].isLinked = false
        cases[4].removeLast()
        for place in 0..<3 {
            let old: MemberStatus = cases[5][place].members[2]
            cases[5][place].replaced = [old]
            cases[5][place].members[2].standing = .learner
        }
        for nodes in cases {
            #expect(stop([2], nodes) == .no)
            #expect(stop([3], nodes) == .yes)
            #expect(done(nodes) == .no)
        }
    }

    @Test("the voters that are left must reach each other")
    func links() {
        var nodes: [NodeStatus] = cluster()
        nodes[1].members[2].isLinked = false
        #expect(stop([1], nodes) == .no)
        #expect(stop([2], nodes) == .yes)
    }

    @Test("a change of the voters counts before it is made")
    func changes() {
        #expect(stop([2], cluster(voters: 2, learners: 1)) == .no)
        #expect(stop([3], cluster(voters: 2, learners: 1)) == .yes)
        #expect(stop([2], cluster(voters: 1, learners: 2)) == .no)
        #expect(done(cluster(voters: 2, learners: 1)) == .no)
        #expect(done(cluster(voters: 1, learners: 1)) == .yes)
        #expect(done(cluster(voters: 3, learners: 1)) == .yes)
        var nodes: [NodeStatus] = cluster(voters: 5)
        nodes[0].members[4].isLeaving = true
        #expect(stop([1, 2], nodes) == .no)
    }

    @Test("the leader vouches for all, and a follower only for the leader")
    func oneEndpoint() {
        let nodes: [NodeStatus] = cluster()
        #expect(Sample.status([nodes[0]]).judge(stopping: [1]).unasked == [2, 3])
        #expect(stop([3], [nodes[1]]) == .yes)
        #expect(stop([2], [nodes[1]]) == .no)
    }

    @Test("disks that stand still are no loss of the majority")
    func stall() {
        var nodes: [NodeStatus] = cluster()
        for place in nodes.indices { nodes[place].problems["disk"] = "hangs" }
        #expect(stop([2], nodes) == .no)
    }

    @Test("on slow disks the leader may stop only if each TTL outlasts the election")
    func slowDisks() {
        func nodes(_ syncs: Int..., ttl: Int?) -> [NodeStatus] {
            var nodes: [NodeStatus] = cluster(voters: UInt32(syncs.count))
            for (place, sync) in syncs.enumerated() {
                nodes[place].sync = .milliseconds(sync)
                if sync > 250 { nodes[place].shortestTTL = ttl.map { .seconds($0) } }
            }
            return nodes
        }
        #expect(stop([1], nodes(5, 5, 1_200, ttl: 20)) == .no)
        #expect(stop([1], [nodes(1_200, 1_200, 1_200, ttl: 20)[0]]) == .no)
        #expect(stop([2], nodes(1_200, 1_200, 1_200, ttl: 20)) == .yes)
        #expect(stop([1], nodes(1_200, 1_200, 1_200, ttl: 21)) == .yes)
        #expect(stop([1], nodes(1_200, 1_200, 1_200, ttl: nil)) == .yes)
        #expect(stop([1], nodes(1_200, 5, 5, ttl: 1)) == .yes)
        #expect(stop([1], nodes(5, 5, 5, 5, 1_200, ttl: 10)) == .yes)
    }

    @Test("an election is no loss of the majority")
    func election() {
        #expect(stop([1], [Sample.node(2, leader: nil, links: [3])]) == .no)
        #expect(stop([1], [Sample.node(2, leader: nil)]) == .noMajority)
        #expect(stop([1], []) == .noAnswer)
    }

    @Test("without the leader's answer, the follower that knows most speaks", arguments: [0, 1])
    func witness(place: Int) {
        var nodes: [NodeStatus] = Array(cluster(voters: 5)[1...2])
        nodes[place].commitIndex = 101
        nodes[place].members[4].isLinked = false
        let cause = "Node 5: it does not answer, and node \(place + 2) has no link to it."
        #expect(Sample.status(nodes).judge(awaiting: [5]).lines == ["Not done.", cause])
    }
}
