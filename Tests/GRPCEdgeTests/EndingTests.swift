import Dispatch
import NIOCore
import NIOPosix
import Sockets
import Synchronization
import Testing

@testable import GRPCEdge

extension GRPCEdgeTests {
    @Suite struct Endings {
        @Test("Each of 150 simultaneous cancels reaches onCancel, and the connection stays open")
        func cancel() async throws {
            try await withClient { test, client in
                let ids = (0..<150).map { _ in client.start("/t.T/Hold", [1]) }
                try client.run("all are open") { test.service.opened == 150 }
                for id in ids { client.reset(id) }
                try client.run("all are cancelled") { test.service.cancelled == 150 }
                test.service.releaseHeld()
                try client.expectEcho()
                #expect(test.service.cancelled == 150)
            }
        }

        @Test("A lost connection cancels all of its 150 calls")
        func connectionLoss() async throws {
            try await withServer { test in
                try {
                    let client = try HTTP2Client(port: test.port)
                    for _ in 0..<150 { _ = client.start("/t.T/Hold", [1]) }
                    try client.run("all are open") { test.service.opened == 150 }
                }()
                try eventually("all are cancelled") { test.service.cancelled == 150 }
                try eventually("it is closed") { test.server.openConnections == 0 }
                // Late replies to ended calls have no effect.
                test.service.releaseHeld()
                try test.expectServes()
            }
        }

        @Test("At the deadline a call is answered DEADLINE_EXCEEDED and its service is told")
        func deadline() async throws {
            try await withClient { test, client in
                let start = ContinuousClock.now
                let answer = try client.call("/t.T/Hold", [1], [("grpc-timeout", "100m")])
                #expect(answer.grpcStatus == 4)
                #expect(start.duration(to: .now) >= .milliseconds(100))
                #expect(test.service.cancelled == 1)
                let chat = client.open("/t.T/Chat", [("grpc-timeout", "50m")])
                #expect(try client.finish(chat).grpcStatus == 4)
                #expect(test.service.cancelled == 2)
                let stalled = client.open("/t.T/Hold", [("grpc-timeout", "50m")])
                #expect(try client.finish(stalled).grpcStatus == 4)
                #expect(try client.call("/t.T/Echo", [4], [("grpc-timeout", "9H")]).grpcStatus == 0)
                #expect(try client.call("/t.T/Echo", [4], [("grpc-timeout", "x")]).grpcStatus == 13)
            }
        }

        @Test("A drain ends open streams in order, refuses new calls, and closes")
        func drain() async throws {
            try await withClient { test, client in
                let idle = try RawPeer(port: test.port)
                try idle.catchUp()
                let ticks = client.start("/t.T/Ticks", [])
                try client.run("the first tick") { client.answers[ticks]?.messages.count == 1 }
                let ended = Task { await test.server.shutdown(drainTimeout: .hours(1)) }
                try client.run("GOAWAY") { client.goAways >= 1 }
                test.service.releaseHeld()
                let answer = try client.finish(ticks)
                #expect(answer.messages.count == 2)
                #expect(answer.grpcStatus == 0)
                try client.waitForClose()
                try idle.waitForClose()
                // The server sends a notice and, one round trip later, the final GOAWAY.
                #expect(idle.goAwayCodes == [0, 0])
                await ended.value
                #expect(throws: ClientFailure.self) { try HTTP2Client(port: test.port) }
            }
        }

        @Test(
            "A drain is bounded: calls that are still open get UNAVAILABLE, and their services are told"
        )
        func drainCut() async throws {
            try await withClient { test, client in
                let id = client.start("/t.T/Hold", [1])
                try client.run("it is open") { test.service.opened == 1 }
                let ended = Task { await test.server.shutdown(drainTimeout: .milliseconds(200)) }
                #expect(try client.finish(id).grpcStatus == 14)
                await ended.value
                #expect(test.service.cancelled == 1)
                #expect(test.service.events.contains(.drainCut(openCalls: 1)))
            }
        }

        @Test("A server that is stopped while it starts stays stopped", arguments: [true, false])
        func stoppedWhileStarting(isPortTaken: Bool) async throws {
            try await withServer { test in
                let port: Int = isPortTaken ? test.port : 0
                // The loop is busy until the server is stopped.
                let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
                let isStopped = DispatchSemaphore(value: 0)
                group.next().execute { isStopped.wait() }
                let server = GRPCServer(
                    methods: [], settings: EdgeSettings(endpoint: .loopback(port: port)),
                    group: group, onEvent: { _ in })
                let started = Task { try await server.start() }
                try eventually("it starts") {
                    server.phase.withLock { if case .starting = $0 { true } else { false } }
                }
                let stopped = Task { await server.shutdown(drainTimeout: .zero) }
                try eventually("it stops") {
                    server.phase.withLock { if case .stopped = $0 { true } else { false } }
                }
                isStopped.signal()
                if isPortTaken {
                    await #expect(throws: ListenFailure.self) { try await started.value }
                } else {
                    await #expect(throws: AlreadyStarted.self) { try await started.value }
                }
                await stopped.value
                await #expect(throws: AlreadyStarted.self) { try await server.start() }
                try await group.shutdownGracefully()
            }
        }

        @Test("A sender that watches bufferedBytes continues when its reader has caught up")
        func writable() async throws {
            try await withClient {
                $0.maximumBufferedBytesPerCall = 1 << 20
            } _: { test, client in
                let answer = try client.finish(client.start("/t.T/Flood", []))
                #expect(answer.grpcStatus == 0)
                #expect(test.service.writable == 5)
                #expect(answer.body.count > 1 << 20)
                #expect(test.service.cancelled == 0)
            }
        }

        @Test("A call that queues more than the cap for a slow reader is cancelled")
        func overflow() async throws {
            try await withClient { test, client in
                let answer = try client.finish(client.start("/t.T/Overflow", []))
                #expect(answer.errorCode == 11)
                #expect(test.service.cancelled == 1)
                try client.expectEcho()
            }
        }

        @Test("An idle client that answers pings stays connected; a silent one is closed (AC7)")
        func pings() async throws {
            try await withClient { test, client in
                let silent = try RawPeer(port: test.port)
                try silent.catchUp()
                try client.expectEcho()
                for count in 1...3 {
                    try test.sweep(30)
                    try client.run("a ping") { client.pings == count }
                    try client.expectEcho()
                }
                try silent.waitForClose()
                let silences = test.service.events.count { event in
                    if case .silentPeer = event { return true }
                    return false
                }
                #expect(silences == 1)
            }
        }

        @Test("Frames around real work are free: two pings a message never add up to a flood")
        func honestChatter() async throws {
            try await withPeer {
                $0.maximumIdleFrames = 100
            } _: { test, peer in
                peer.send(RawPeer.open("/t.T/Chat", stream: 1))
                let message = RawPeer.frame(0, flags: 0, stream: 1, [0, 0, 0, 0, 1, 7])

                // Send them in steps: more than 1,000 pings in one read would exceed another limit.
                for step in 1...20 {
                    for _ in 0..<100 { #expect(peer.send(message + RawPeer.ping + RawPeer.ping)) }
                    try peer.run("the pings are answered") { peer.count(ofType: 6) == 200 * step }
                }
                #expect(test.service.hostileReasons.isEmpty)
            }
        }

        @Test(
            "Connections beyond the limit are closed at once, and served again when there is room")
        func connectionLimit() async throws {
            try await withServer {
                $0.maximumConnections = 2
            } _: { test in
                let began = ContinuousClock.now
                let first = try HTTP2Client(port: test.port)
                _ = try first.call("/t.T/Echo")
                try {
                    let second = try HTTP2Client(port: test.port)
                    _ = try second.call("/t.T/Echo")
                    for _ in 0..<40 { try RawPeer(port: test.port).waitForClose() }
                    #expect(test.server.openConnections == 2)
                }()
                try eventually("the second is gone") { test.server.openConnections == 1 }
                try test.expectServes()
                let events = test.service.events
                #expect(events.contains(.connectionRefused(limit: 2)))
                #expect(events.count <= mostEvents(since: began))

                // A reload changes the limit while the server runs. The first client stays.
                try eventually("only the first is there") { test.server.openConnections == 1 }
                var settings = EdgeSettings()
                settings.maximumConnections = 1
                test.server.reload(settings)
                try RawPeer(port: test.port).waitForClose()
                _ = try first.call("/t.T/Echo")
            }
        }
    }
}
