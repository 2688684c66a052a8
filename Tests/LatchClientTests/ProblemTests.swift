import Testing

@testable import LatchClient
@testable import latchctl

@Suite("Nodes that cannot do their part")
struct ProblemTests {
    private var nodes: [NodeStatus] = [
        Sample.node(1, role: .leader, heard: [2: .zero, 3: .zero], links: [2, 3]),
        Sample.node(2, links: [1, 3]), Sample.node(3, links: [1, 2]),
    ]
    private var status: ClusterStatus { Sample.status(nodes) }
    private var kinds: [[String]] { (1...3).map { status.problems(of: $0).map(\.kind) } }

    @Test("a disk that hangs does not count for the majority")
    mutating func disks() {
        #expect(kinds == [[], [], []])
        nodes[0].problems = ["disk": "it hangs"]
        #expect(status.health == .healthy(leader: 1))
        #expect(statusText(status).contains("DISK HANGS"))
        #expect(statusText(status).hasSuffix("\nNode 1: it hangs"))
        nodes[2].problems = ["disk": "it hangs"]
        #expect(status.health == .noQuorum(leader: 1, followers: 1, needed: 2))
        #expect(statusText(status).contains("NO QUORUM: node 1 claims to lead"))
    }

    @Test("a failed write is never healthy, also if only a follower answers")
    func failedWrite() {
        for var status in [status, Sample.status([nodes[1]])] {
            status.trial = ClusterStatus.Trial(failure: "no answer in time")
            #expect(statusText(status).hasPrefix("Cluster test: CANNOT COMMIT: node 1 leads"))
        }
    }

    @Test("the write shows the disks of older nodes, which report none")
    mutating func olderNodes() {
        let before = status
        nodes[0].lastLogIndex = 101
        #expect(status.stalled(at: 101, since: before) == [2, 3])
        nodes[0].members[1].replication?.matchIndex = 101
        #expect(status.stalled(at: 101, since: before) == [1, 3])
        nodes[0].commitIndex = 101
        #expect(status.stalled(at: 101, since: before) == [3])
    }

    @Test("a node with another state, or without a link, is named")
    mutating func stateAndLinks() {
        nodes[2].stateDigest = 1
        nodes[1].members[2].isLinked = false
        #expect(kinds == [[], ["links"], ["state"]])
        nodes[2].lastApplied = 99
        #expect(kinds == [[], ["links"], []])
    }

    @Test("members shows a voter that is being replaced, and counts its vote")
    mutating func replacement() {
        var dead = nodes[0].members[2]
        dead.replication?.sinceHeard = .seconds(4)
        nodes[0].replaced = [dead]
        nodes[0].members[2].standing = .learner
        nodes[0].size = 5
        let lines = membersText(status).split(separator: "\n")
        #expect(lines[3].hasSuffix("SILENT for 4.0 s, and is being replaced"), "\(lines)")
        #expect(lines.last == "Voters: 3. The cluster wants 5.")
    }

    @Test("without the leader's answer, only a follower that has got the write can stall")
    mutating func stalledFollower() {
        nodes.removeFirst()
        for place in nodes.indices { nodes[place].durableIndex = 100 }
        nodes[0].lastLogIndex = 101
        var tried = status
        let stalled = tried.stalled(at: 101, since: status)
        #expect(stalled == [2])
        tried.trial = ClusterStatus.Trial(stalled: stalled, time: .seconds(2))
        #expect(tried.problems(of: 2).map(\.text) == ["the disk has not stored a write in 2000 ms"])
    }
}
