import NIOCore
import NIOPosix
import Testing

@testable import GRPCEdge

extension GRPCEdgeTests {
    @Suite struct BusyConnections {
        @Test(
            "small calls and a stream's large messages pass the busy connections, and all are served",
            arguments: [false, true])
        func quietPasses(streams: Bool) async throws {
            let scene = try await Scene.play(busy: 100, quiet: 1, streams: streams)
            #expect(scene.quietCalls > 5 * Scene.reads)
        }

        @Test("a crowd of quiet connections does not starve the busy ones")
        func crowd() async throws {
            let scene = try await Scene.play(busy: 40, quiet: 200)
            #expect(scene.quietCalls < 200 * 5 * Scene.reads)
        }

        #if os(Linux)
        @Test("a flood whose clients have hung up gets about one read of each")
        func hangUp() async throws {
            let scene = try await Scene.play(busy: 160, quiet: 0, hangsUp: true)
            #expect((160 * 4..<160 * 8).contains(scene.busyCalls))
        }
        #endif
    }
}

/// Busy clients send all their calls at once. Until those are served, each quiet client has one
/// call for each round of the server's loop. The clients run on that loop.
private final class Scene: @unchecked Sendable {
    /// The reads that a busy client fills, with eight calls each.
    static let reads = 5
    private(set) var (busyCalls, quietCalls) = (0, 0)
    private var peers: [(peer: RawPeer, stream: UInt32)] = []

    /// The server's method takes a stream. A client either begins a new one, or goes on with it.
    private func call(from number: Int, goesOn: Bool = false) {
        if !goesOn { peers[number].stream += 2 }
        let (peer, stream) = peers[number]
        let head = goesOn ? [] : RawPeer.open("/t.T/Count", stream: stream)
        let message = [UInt8](repeating: UInt8(number), count: goesOn ? 600 : 480 - head.count)
        let data = [0, 0, 0, UInt8(message.count >> 8), UInt8(message.count & 255)] + message
        peer.send(head + RawPeer.frame(0, flags: 0, stream: stream, data))
    }

    static func play(
        busy: Int, quiet: Int, streams: Bool = false, hangsUp: Bool = false
    ) async throws -> Scene {
        _ = try raiseDescriptorLimit(to: 1_024)
        let (scene, all) = (Scene(), busy * 8 * reads)
        let method = Method("/t.T/Count", kind: .bidirectional) { call, _ in
            call.onMessage = { message in
                guard message[0] >= busy else { return scene.busyCalls += 1 }
                scene.quietCalls += 1
                if scene.busyCalls < all { scene.call(from: Int(message[0]), goesOn: streams) }
            }
        }
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        try await withServer(methods: [method], on: loop) { test in
            scene.peers = try (0..<busy + quiet).map { _ in (try RawPeer(port: test.port), 1) }
            for (peer, _) in scene.peers { try peer.catchUp() }
            try await loop.submit {
                for number in 0..<all { scene.call(from: number % busy) }
                for number in 0..<quiet { scene.call(from: busy + number) }
                if hangsUp { scene.peers = [] }
            }.get()
            try eventually("the end of the flood") {
                try hangsUp ? test.members() == 0 : loop.submit { scene.busyCalls == all }.wait()
            }
        }
        return scene
    }
}
