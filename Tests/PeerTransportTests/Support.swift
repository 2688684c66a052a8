import LocalMachine
import NIOCore
import NIOPosix
import RaftCore
import Sockets
import Synchronization
import Testing

@testable import PeerTransport

/// One transport on a loop of its own, with all its events.
final class TestNode: Sendable {
    let id: ServerID
    let loop: any EventLoop
    let transport: PeerTransport
    private let log: EventLog

    init(_ configuration: PeerTransport.Configuration) {
        let log = EventLog()
        id = configuration.serverID
        loop = MultiThreadedEventLoopGroup.singleton.next()
        transport = PeerTransport(configuration: configuration, loop: loop) { log.add($0) }
        self.log = log
    }

    var events: [PeerEvent] { log.events.withLock { $0 } }
    func count(of event: PeerEvent) -> Int { events.count { $0 == event } }
    func saw(_ event: PeerEvent) -> Bool { count(of: event) > 0 }

    var frames: [PeerFrame] {
        events.compactMap { if case .received(let frame, _) = $0 { frame } else { nil } }
    }

    var refusals: [String] {
        events.compactMap { if case .handshakeRefused(_, let text) = $0 { text } else { nil } }
    }

    var violations: [String] {
        events.compactMap { if case .protocolViolation(_, let text) = $0 { text } else { nil } }
    }

    /// The reports about handshakes that did not end.
    var unfinished: [String] {
        events.compactMap { if case .handshakeUnfinished(_, let text) = $0 { text } else { nil } }
    }

    /// The reported problems, without their times.
    var troubles: [PeerTrouble] {
        events.compactMap { if case .trouble(let trouble, _) = $0 { trouble } else { nil } }
    }

    /// Returns after all timers of the transport that are due within `time`.
    func letPass(_ time: TimeAmount) async throws {
        try await loop.scheduleTask(in: time) {}.futureResult.get()
    }

    /// Waits until an attempt to connect to server 2 has failed for this reason.
    func waitForObstacle(_ words: String) async throws {
        let hasFailed = try await comesTrue {
            try await onLoop { $0.mainLinks[ServerID(2)]?.obstacle.contains(words) == true }
        }
        try #require(hasFailed)
    }

    /// Ticks, and waits for the answers to the pings.
    func tick() async throws {
        let began = NIODeadline.now()
        try await onLoop { $0.tick() }
        let isAnswered = try await comesTrue {
            try await onLoop { transport in
                transport.mainLinks.values.allSatisfy {
                    ($0.connection?.confirmedAt ?? began) >= began
                }
            }
        }
        try #require(isAnswered)
    }

    func send(_ frames: [PeerFrame], to server: ServerID) async throws -> Int {
        try await onLoop { transport in
            let queued = frames.count { transport.send($0, to: server) }
            transport.flush()
            return queued
        }
    }

    func sendAll(_ frames: [PeerFrame], to server: ServerID) async throws {
        let queued = try await send(frames, to: server)
        #expect(queued == frames.count)
    }

    func onLoop<Value: Sendable>(
        _ body: @escaping @Sendable (PeerTransport) throws -> Value
    ) async throws -> Value {
        try await loop.submit { [transport] in try body(transport) }.get()
    }
}

private final class EventLog: Sendable {
    let events = Mutex<[PeerEvent]>([])
    func add(_ event: PeerEvent) { events.withLock { $0.append(event) } }
}

let digestOfMembers: UInt64 = 0xD16E_5700_0000_0001

let hour: UInt64 = 3_600_000

/// The transport ticks every 100 ms, but reaches no time limit that a test does not set.
func configuration(
    _ id: UInt16, port: Int, peers: [(UInt16, Int)],
    change: (inout PeerTransport.Configuration) -> Void = { _ in }
) -> PeerTransport.Configuration {
    var configuration = PeerTransport.Configuration(
        clusterID: 0xC1, clusterName: "test", serverID: ServerID(id),
        peers: peers.map { .init(id: ServerID($0.0), endpoint: .loopback(port: $0.1)) },
        endpoint: .loopback(port: port), memberDigest: digestOfMembers,
        linkTimeoutMilliseconds: hour)
    configuration.ticksPerLinkTimeout = hour / 100
    configuration.longestAttemptMilliseconds = hour
    configuration.handshakeTimeoutMilliseconds = hour
    configuration.snapshotLinkTimeoutMilliseconds = 24 * hour
    configuration.snapshotIdleMilliseconds = hour
    configuration.rivalMemoryMilliseconds = 3_000
    configuration.troubleMilliseconds = hour
    change(&configuration)
    return configuration
}

extension PeerTransport.Configuration {
    /// Sets the link timeout, with the ticks of a real node. With the default, only the test ticks.
    mutating func timeLinks(at milliseconds: UInt64 = hour) {
        let real = Self(
            clusterID: 0, clusterName: "", serverID: serverID, peers: [], endpoint: endpoint,
            memberDigest: 0, linkTimeoutMilliseconds: milliseconds)
        linkTimeoutMilliseconds = milliseconds
        ticksPerLinkTimeout = real.ticksPerLinkTimeout
    }
}

/// Runs `body` with two connected transports, 1 and 2.
func withPair(
    configure: (inout PeerTransport.Configuration) -> Void = { _ in },
    _ body: (TestNode, TestNode) async throws -> Void
) async throws {
    let ports = FreePorts.take(2)
    let one = configuration(1, port: ports[0], peers: [(2, ports[1])], change: configure)
    let two = configuration(2, port: ports[1], peers: [(1, ports[0])], change: configure)
    // Server 2 listens first, so that server 1 needs only one attempt.
    try await withNodes([two, one]) { nodes in
        let (two, one) = (nodes[0], nodes[1])
        try #require(await comesTrue { one.saw(.linkUp(two.id)) && two.saw(.linkUp(one.id)) })
        try await body(one, two)
    }
}

/// Runs `body` with started transports, and always shuts them down afterwards.
func withNodes(
    _ configurations: [PeerTransport.Configuration], _ body: ([TestNode]) async throws -> Void
) async throws {
    let nodes = configurations.map { TestNode($0) }
    func shutDown() async {
        for node in nodes { await node.transport.shutdown() }
    }
    do {
        for node in nodes { try await node.transport.start() }
        try await body(nodes)
    } catch {
        await shutDown()
        throw error
    }
    await shutDown()
}
