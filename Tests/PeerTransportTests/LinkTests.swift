import LocalMachine
import NIOCore
import NIOPosix
import RaftCore
import SeededRandom
import Sockets
import Testing

@testable import PeerTransport

@Suite("Links between two transports", .serialized)
struct LinkTests {
    @Test("many frames arrive in the order they were sent, with batch ends after bursts")
    func inOrder() async throws {
        try await withPair { one, two in
            let total = effort(short: 10_000, long: 100_000)
            for start in stride(from: 0, to: total, by: 1_000) {
                let batch = (start..<start + 1_000).map {
                    PeerFrame.readIndexRequest(number: UInt64($0))
                }
                try await one.sendAll(batch, to: two.id)
            }
            #expect(await comesTrue { two.events.count > total })
            #expect(await comesTrue { two.frames.count == total })
            let expected = (0..<total).map { PeerFrame.readIndexRequest(number: UInt64($0)) }
            #expect(two.frames == expected)
            #expect(await comesTrue { two.events.last == .batchEnded })
        }
    }

    @Test("every kind of frame crosses, both ways")
    func everyFrame() async throws {
        try await withPair { one, two in
            let frames = sampleFrames.map(\.frame)
            try await two.sendAll(frames, to: one.id)
            #expect(await comesTrue { Set(one.frames) == Set(frames) })
        }
    }

    @Test(
        "a lost link is dialled again without a pause, and a refusal reports the peer unreachable")
    func unreachable() async throws {
        try await withPair {
            if $0.serverID == ServerID(1) { $0.reconnectDelayMilliseconds = hour...hour }
        } _: { one, two in
            await two.transport.shutdown()
            #expect(await comesTrue { one.saw(.unreachable(two.id)) })
            #expect(try await one.onLoop { !$0.isConnected(ServerID(2)) })
            // The event repeats with each attempt, because a late message may have cleared the
            // evidence.
            for count in 2...3 {
                try await one.onLoop { $0.mainLinks[ServerID(2)]?.dialNow() }
                #expect(await comesTrue { one.count(of: .unreachable(two.id)) == count })
            }
            #expect(one.count(of: .linkDown(two.id)) == 1)
        }
    }

    @Test("a peer that has never been up is not reported unreachable")
    func neverUp() async throws {
        try await withOne { one, _ in
            try await one.waitForObstacle("connection refused")
            #expect(one.events == [])
        }
    }

    @Test("links come back after the peer restarts")
    func restart() async throws {
        let ports = (FreePorts.takeOne(), FreePorts.takeOne())
        let first = configuration(1, port: ports.0, peers: [(2, ports.1)])
        let second = configuration(2, port: ports.1, peers: [(1, ports.0)])
        try await withNodes([first]) { nodes in
            let one = nodes[0]
            for round in 1...3 {
                try await withNodes([second]) { others in
                    #expect(await comesTrue { one.count(of: .linkUp(ServerID(2))) == round })
                    #expect(await comesTrue { others[0].saw(.linkUp(ServerID(1))) })
                }
                #expect(await comesTrue { one.count(of: .linkDown(ServerID(2))) == round })
            }
        }
    }

    @Test("a deliberate disconnect is followed by a reconnect, also when both sides do it")
    func disconnect() async throws {
        try await withPair { one, two in
            try await one.onLoop { $0.disconnect(ServerID(2)) }
            try await two.onLoop { $0.disconnect(ServerID(1)) }
            #expect(await comesTrue { one.saw(.linkDown(two.id)) && two.saw(.linkDown(one.id)) })
            #expect(
                await comesTrue {
                    one.count(of: .linkUp(two.id)) >= 2 && two.count(of: .linkUp(one.id)) >= 2
                })
            // The later disconnect may end a new connection too, and a frame on it is lost.
            let hasArrived = try await comesTrue {
                _ = try await one.send([.readIndexRequest(number: 5)], to: two.id)
                return two.frames.contains(.readIndexRequest(number: 5))
            }
            #expect(hasArrived)
            #expect(!one.saw(.unreachable(two.id)) && !two.saw(.unreachable(one.id)))
        }
    }

    @Test("a server that accepts and stays silent does not get a link (N10)")
    func silentServer() async throws {
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .bind(host: "127.0.0.1", port: 0).get()
        let configuration = configuration(
            1, port: 0, peers: [(2, server.localAddress?.port ?? 0)]
        ) { $0.timeLinks(at: 500) }
        try await withNodes([configuration]) { nodes in
            try await nodes[0].waitForObstacle("does not answer within 500 ms")
            #expect(nodes[0].events == [])
        }
        try await server.close()
    }

    @Test("a link over which nothing comes back is dead within the link timeout (N8)")
    func halfOpen() async throws {
        let frozen = try await FrozenPeer.start()
        let configuration = configuration(1, port: 0, peers: [(2, frozen.port)]) { $0.timeLinks() }
        #expect(configuration.tickInterval == .minutes(15))
        try await withNodes([configuration]) { nodes in
            let one = nodes[0]
            #expect(await comesTrue { one.saw(.linkUp(ServerID(2))) })
            for _ in 0..<4 {
                #expect(try await one.onLoop { $0.isConnected(ServerID(2)) })
                try await one.onLoop { $0.tick() }
            }
            #expect(await comesTrue { one.saw(.linkDown(ServerID(2))) })
        }
        await frozen.stop()
    }

    @Test(
        "idle links stay up for many link timeouts, also if the two nodes have different ones",
        arguments: [1, 10])
    func differentTimeouts(ratio: UInt64) async throws {
        try await withPair {
            $0.timeLinks(at: $0.serverID == ServerID(1) ? hour : hour / ratio)
        } _: { one, two in
            for _ in 0..<16 {
                try await one.tick()
                for _ in 0..<ratio { try await two.tick() }
            }
            #expect(!one.saw(.linkDown(two.id)) && !two.saw(.linkDown(one.id)))
        }
    }

    @Test("an address in use is refused with the address and what to do")
    func addressInUse() async throws {
        try await withNodes([configuration(1, port: 0, peers: [])]) { nodes in
            let port = try await nodes[0].onLoop { $0.boundPort } ?? 0
            let other = TestNode(configuration(2, port: port, peers: []))
            let error = await #expect(throws: ListenFailure.self) {
                try await other.transport.start()
            }
            #expect(
                error?.description
                    == "cannot listen on 127.0.0.1:\(port): the address is in use; "
                    + "stop the process that has it, or configure another port")
        }
    }
}
