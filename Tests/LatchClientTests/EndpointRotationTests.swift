import Testing

@testable import LatchClient

@Suite("Order of nodes")
struct EndpointRotationTests {
    private let nodes = ["a:1", "b:1", "c:1"].compactMap { Endpoint($0) }

    @Test(
        "a new lease begins at the leader, unless that has failed, has lost its role or is hidden")
    func leader() {
        func first(_ then: (inout EndpointRotation) -> Void = { _ in }) -> Endpoint {
            var rotation = EndpointRotation(nodes)
            rotation.learn(nodes, from: nodes[2], isLeader: true)
            rotation.learn(nodes, from: nodes[1])
            then(&rotation)
            rotation.preferLeader()
            return rotation.order()[0]
        }
        #expect(first() == nodes[2])
        #expect(first { $0.failed(nodes[2]) } == nodes[0])
        #expect(first { $0.learn(nodes, from: nodes[2]) } == nodes[0])
        #expect(
            first { $0.learn([nodes[2], nodes[2]], from: nodes[2], isLeader: true) } == nodes[0])
    }

    @Test("the tries of a process are spaced out only while its timers lag")
    func turns() {
        let now = ContinuousClock.now
        func waits(lag: Duration) -> [Duration?] {
            var turns = Turns()
            return [0, 0, 100].map {
                turns.take(lag: lag, overdue: lag, ttl: .seconds(10), at: now + .milliseconds($0))
            }
        }
        #expect(waits(lag: .zero) == [nil, nil, nil])
        #expect(waits(lag: .seconds(1)) == [nil, .milliseconds(500), nil])
    }

    @Test("the node that answered last is asked first")
    func remembersTheGoodOne() {
        var rotation = EndpointRotation(nodes)
        #expect(rotation.order() == nodes)
        rotation.succeeded(nodes[1])
        #expect(rotation.order() == [nodes[1], nodes[2], nodes[0]])
    }

    @Test("nodes that failed come last, the longest-ago failure first among them")
    func failedNodesComeLast() {
        var rotation = EndpointRotation(nodes)
        rotation.failed(nodes[0])
        #expect(rotation.order() == [nodes[1], nodes[2], nodes[0]])
        rotation.failed(nodes[1])
        #expect(rotation.order() == [nodes[2], nodes[0], nodes[1]])
        rotation.failed(nodes[2])
        #expect(rotation.order() == [nodes[0], nodes[1], nodes[2]])
        rotation.succeeded(nodes[0])
        #expect(rotation.order() == [nodes[0], nodes[1], nodes[2]])
    }

    @Test("a wanted node is first, even one that is not in the list")
    func wanted() throws {
        let other = try #require(Endpoint("d:1"))
        let rotation = EndpointRotation(nodes)
        #expect(rotation.order(wanted: nodes[2]) == [nodes[2], nodes[0], nodes[1]])
        #expect(rotation.order(wanted: other) == [other] + nodes)
    }

    @Test(
        "duplicates count once, and any start gives all endpoints",
        arguments: [0, 1, 5, -4, .min + 1])
    func duplicatesAndStarts(start: Int) {
        let rotation = EndpointRotation(nodes + nodes, startingAt: start)
        #expect(rotation.endpoints == nodes)
        #expect(Set(rotation.order()) == Set(nodes))
    }
}

@Suite("Back-off")
struct BackoffTests {
    private let backoff = Backoff(initial: .milliseconds(50), maximum: .seconds(1))

    @Test(
        "the bound doubles up to the maximum; the pause is between half of it and all of it",
        arguments: [(0, 50), (1, 100), (2, 200), (4, 800), (5, 1_000), (1_000, 1_000)])
    func pauses(round: Int, boundMilliseconds: Int) {
        let bound = Duration.milliseconds(boundMilliseconds)
        #expect(backoff.pause(afterRound: round, random: 0) == bound / 2)
        #expect(backoff.pause(afterRound: round, random: 1) == bound)
        let middle = backoff.pause(afterRound: round, random: 0.5)
        #expect(middle > bound / 2 && middle < bound)
    }

    @Test("members that a node names come after the list, unless a port forward is in between")
    func learning() {
        let (own, new, forward) = (
            Endpoint.loopback(port: 1), Endpoint.loopback(port: 2), Endpoint.loopback(port: 3)
        )
        var rotation = EndpointRotation([own, forward])
        rotation.learn([own, new], from: forward)
        #expect(rotation.order() == [own, forward])
        rotation.learn([new, own], from: own)
        #expect(rotation.order() == [own, forward, new])
        rotation.learn([own], from: own)
        #expect(rotation.order() == [own, forward])
    }
}
