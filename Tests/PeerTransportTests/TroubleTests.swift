import Dispatch
import LocalMachine
import NIOCore
import RaftCore
import Sockets
import Synchronization
import Testing

@testable import PeerTransport

@Suite("Problems between peers are reported")
struct TroubleTests {
    @Test(
        "a problem is reported after a while, then more and more rarely, and once when it is over")
    func reminder() {
        var reminder = Reminder(first: 5_000)
        var told: [UInt64] = []
        for now in stride(from: UInt64(100), through: 100_000, by: 100) {
            switch reminder.look(isThere: now < 90_000, at: now) {
            case .lasts(let milliseconds): told.append(milliseconds)
            case .isOver(let milliseconds):
                #expect(milliseconds == 89_900)
                told.append(0)
            case nil: break
            }
        }
        #expect(told == [5_000, 10_000, 20_000, 40_000, 80_000, 0])
        // The end of an unreported problem is not reported either.
        #expect(reminder.look(isThere: true, at: 200_000) == nil)
        #expect(reminder.look(isThere: false, at: 204_000) == nil)
    }

    @Test("a problem that lasts for days is reported every hour")
    func hours() {
        var reminder = Reminder()
        let count = (0...48 * 60).count { minute in
            reminder.look(isThere: true, at: UInt64(minute) * hour / 60) != nil
        }
        #expect((48...60).contains(count))
    }

    @Test("a name that is never resolved costs only its own peer its link (O3)")
    func silentNameServer() async throws {
        let gate = DispatchSemaphore(value: 0)
        let names = HostNames(askAgainAfter: .seconds(3_600)) { name in
            if name == "gone" { gate.wait() }
            return .success(Endpoint.loopback(port: 0).socketAddress.map { [$0] } ?? [])
        }
        let ports = FreePorts.take(3)
        let all = try ["one", "gone", "three"].enumerated().map { position, name in
            PeerTransport.Peer(
                id: ServerID(UInt16(position + 1)),
                endpoint: try #require(Endpoint(host: name, port: ports[position])))
        }
        // Server 2 does not run, and its name has no address.
        let running = [0, 2].map { position in
            configuration(UInt16(position + 1), port: ports[position], peers: []) {
                $0.peers = all.filter { $0.id != all[position].id }
                $0.longestAttemptMilliseconds = 200
                $0.names = names
                $0.troubleMilliseconds = 100
            }
        }
        try await withNodes(running) { nodes in
            #expect(await comesTrue { nodes[0].saw(.linkUp(ServerID(3))) })
            #expect(await comesTrue { nodes[1].saw(.linkUp(ServerID(1))) })
            let trouble = PeerTrouble(
                kind: .noLink, peer: ServerID(2), endpoint: all[1].endpoints[0],
                reason: "the name gone cannot be resolved: no name server answers")
            #expect(await comesTrue { nodes[0].troubles.contains(trouble) })
        }
        gate.signal()
    }

    @Test("a name is looked up for each attempt, so a peer that has moved is found (N19)")
    func movedPeer() async throws {
        let here = Mutex(false)
        let names = HostNames { _ in
            let address = here.withLock { $0 } ? "127.0.0.1" : "127.0.0.2"
            return .success((try? [SocketAddress(ipAddress: address, port: 0)]) ?? [])
        }
        let ports = (FreePorts.takeOne(), FreePorts.takeOne())
        let moving = try #require(Endpoint(host: "moving", port: ports.1))
        let one = configuration(1, port: ports.0, peers: []) {
            $0.peers = [.init(id: ServerID(2), endpoint: moving)]
            $0.names = names
            $0.troubleMilliseconds = 100
        }
        try await withNodes([one, configuration(2, port: ports.1, peers: [])]) { nodes in
            let reason = "127.0.0.2: connection refused (nothing listens there)"
            #expect(await comesTrue { nodes[0].troubles.contains { $0.reason == reason } })
            here.withLock { $0 = true }
            #expect(await comesTrue { nodes[0].saw(.linkUp(ServerID(2))) })
        }
    }

    @Test("an unreachable peer is reported with the reason, and again when it is back")
    func noLink() async throws {
        let ports = (FreePorts.takeOne(), FreePorts.takeOne())
        let one = configuration(1, port: ports.0, peers: [(2, ports.1)]) {
            $0.troubleMilliseconds = 100
        }
        try await withNodes([one]) { nodes in
            let trouble = PeerTrouble(
                kind: .noLink, peer: ServerID(2), endpoint: .loopback(port: ports.1),
                reason: "connection refused (nothing listens there)")
            #expect(await comesTrue { nodes[0].troubles.contains(trouble) })
            let two = configuration(2, port: ports.1, peers: [(1, ports.0)])
            try await withNodes([two]) { _ in #expect(await comesTrue { nodes[0].isWell }) }
        }
    }

    @Test("a peer that does not connect back is reported")
    func notDialled() async throws {
        let frozen = try await FrozenPeer.start()
        let one = configuration(1, port: 0, peers: [(2, frozen.port)]) {
            $0.troubleMilliseconds = 100
        }
        try await withNodes([one]) { nodes in
            #expect(await comesTrue { nodes[0].troubles.contains { $0.kind == .notDialled } })
        }
        await frozen.stop()
    }

    @Test("a node that listens only for its own machine reports that, if a peer is on another one")
    func loopback() async throws {
        // This is no loopback address, but no packet leaves the machine.
        let elsewhere = try #require(Endpoint(host: "0.0.0.0", port: FreePorts.takeOne()))
        let one = configuration(1, port: 0, peers: []) {
            $0.peers = [.init(id: ServerID(2), endpoint: elsewhere)]
            $0.troubleMilliseconds = 100
        }
        try await withNodes([one]) { nodes in
            #expect(
                await comesTrue { nodes[0].troubles.contains { $0.kind == .listensOnLoopback } })
        }
        try await withPair(configure: { $0.troubleMilliseconds = 100 }) { one, _ in
            try await one.tick()
            try await one.letPass(.milliseconds(101))
            try await one.tick()
            #expect(!one.troubles.contains { $0.kind == .listensOnLoopback })
        }
    }

    @Test("both sides report clocks that differ by minutes, and nothing else changes")
    func clocks() async throws {
        try await withPair {
            // Both clocks stand still, so that a slow machine cannot change their difference.
            let time: UInt64 = $0.serverID == ServerID(1) ? 1_000_000 : 1_600_000
            $0.wallClock = { time }
            $0.troubleMilliseconds = 100
        } _: { one, two in
            func reason(_ node: TestNode) -> String? {
                node.troubles.first { $0.kind == .clockDiffers }?.reason
            }
            #expect(await comesTrue { reason(one) != nil && reason(two) != nil })
            #expect(reason(one) == "its clock is 600 s ahead of this node's")
            #expect(reason(two) == "its clock is 600 s behind this node's")
            #expect(!one.saw(.linkDown(ServerID(2))))
        }
    }
}

extension TestNode {
    /// Whether the link was down long enough for a report, and is up again.
    fileprivate var isWell: Bool {
        events.contains { event in
            if case .troubleIsOver(let trouble, _) = event { return trouble.kind == .noLink }
            return false
        }
    }
}
