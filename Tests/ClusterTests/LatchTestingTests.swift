import ClusterSharing
import Foundation
import LatchClient
import LocalMachine
import Synchronization
import Testing

@testable import LatchTesting

@Suite("LatchTesting gives each test a real node", .waiting)
struct LatchTestingTests {
    private static let program = BuiltPrograms.latchd.path
    private let lasting = LatchOptions(ttl: .seconds(3_600))

    private func client(of server: LatchTestServer) throws -> LatchCluster {
        var settings = LatchSettings()
        (settings.timeout, settings.attemptTimeout) = (.seconds(60), .seconds(60))
        (settings.cluster, settings.tls, settings.isLogged) = ("production", "/nowhere", false)
        return try server.client(settings: settings)
    }

    private func failure(_ body: () async throws -> Void) async -> String {
        await #expect(throws: LatchTestServer.Failure.self) { try await body() }?.description ?? ""
    }

    @Test("a drain and an eviction meet only the named holder", arguments: [false, true])
    func operating(isShared: Bool) async throws {
        try await LatchTestServer.run(program: Self.program) { server in
            async let awaited = server.holder("a & b", namespace: "shop", participant: "bob")
            var (options, grants, holds) = (lasting, [Grant](), [LatchHold]())
            (options.namespace, options.shared) = ("shop", isShared)
            options.slots = isShared ? 1 : 2
            for name in ["ada", "bob"] {
                options.participant = name
                holds.append(try await client(of: server).hold("a & b", options: options))
                grants.append(try await eventually("the grant") { holds.last?.grant })
            }
            let bob = try await awaited
            #expect(bob.fencingToken == grants[1].fencingToken && bob.name == "bob")
            try await server.drain("a & b", within: lasting.ttl, namespace: "shop")
            try await until("the drain") { grants[0].isDraining }
            try await server.evict("a & b", namespace: "shop", participant: "bob")
            for await _ in holds[1].states {}
            #expect(holds[1].state == .lost(.evicted))
            #expect(grants[0].isValid && holds[0].grant != nil)
        }
    }

    @Test("an expiry is one in the history, and the clients come back")
    func expiry() async throws {
        try await LatchTestServer.run(program: Self.program) { server in
            let cluster = try client(of: server)
            // A service joins again if a stall of the machine ends its lease first.
            let latch = try Latch(
                "a", on: cluster, configuration: .init(options: LatchOptions(ttl: .seconds(3))))
            let running = Task { try await latch.run() }
            defer { running.cancel() }
            let grant = try await eventually("the grant") { latch.grant }
            try await server.expire("a")
            #expect(!grant.isValid)
            let terms = try await cluster.history("a").terms
            #expect(terms.contains { $0.ended?.cause == .expired })
        }
    }

    @Test("a stopped cluster answers nothing and keeps its data, and another server goes on")
    func stopping() async throws {
        try await LatchTestServer.run(program: Self.program) { server in
            let hold = try await client(of: server).hold("a", options: lasting)
            for _ in 0..<2 { server.stop() }
            var hasty = LatchSettings()
            hasty.timeout = .milliseconds(500)
            await #expect(throws: LatchError.self) {
                try await server.client(settings: hasty).latch("a")
            }
            #expect(await failure { try await server.evict("a") }.contains("call resume()"))
            try await LatchTestServer.run(program: Self.program) { other in
                try await client(of: other).withLatch("a", options: lasting, wait: .zero) { _ in }
            }
            server.resume()
            #expect(try await client(of: server).latch("a").holder == hold.participant)
        }
    }

    @Test("the node ends after an error of the test, and with its last reference")
    func ending() async throws {
        var (kept, pid): (LatchTestServer?, pid_t) = (nil, 0)
        try? await LatchTestServer.run(program: Self.program) { server in
            (kept, pid) = (server, server.node.pid.withLock { $0 } ?? 0)
            server.stop()
            throw CancellationError()
        }
        #expect(kill(pid, 0) != 0)
        #expect(await failure { _ = try kept?.client() } == "the server is closed")
        kept = try await LatchTestServer(program: Self.program)
        pid = kept?.node.pid.withLock { $0 } ?? 0
        kept = nil
        try await until("the end") { kill(pid, 0) != 0 }
    }

    @Test("the program is the argument, else LATCHD_PROGRAM, else the one in PATH")
    func finding() throws {
        var variables = ["PATH": "/nowhere:\(BuiltPrograms.folder.path)", "LATCHD_PROGRAM": ""]
        #expect(try DevelopmentProcess.find(nil, in: variables) == Self.program)
        variables["LATCHD_PROGRAM"] = "latchctl"
        #expect(try DevelopmentProcess.find(nil, in: variables) == BuiltPrograms.latchctl.path)
        #expect(try DevelopmentProcess.find(Self.program, in: variables) == Self.program)
    }

    @Test("the error of a start names its cause")
    func wrongPrograms() async throws {
        let silent = FileManager.default.temporaryDirectory.path + "/silent-\(UUID())"
        try "#!/bin/sh\nread line\n".write(toFile: silent, atomically: false, encoding: .utf8)
        defer { unlink(silent) }
        chmod(silent, 0o700)
        let cases: [(String, Duration, String)] = [
            ("no-such-latchd", .seconds(60), "set LATCHD_PROGRAM"),
            ("/", .seconds(60), "set LATCHD_PROGRAM"),
            ("cat", .seconds(60), "cat: "),
            (Self.program, .zero, "the timeout must be"),
            (silent, .milliseconds(50), "printed no address within"),
        ]
        for (program, timeout, cause) in cases {
            let text = await failure {
                _ = try await LatchTestServer(program: program, timeout: timeout)
            }
            #expect(text.contains(cause))
        }
        let start = Task { _ = try await LatchTestServer(program: silent) }
        start.cancel()
        await #expect(throws: CancellationError.self) { try await start.value }
        try "#!/nowhere\n".write(toFile: silent, atomically: true, encoding: .utf8)
        chmod(silent, 0o700)
        let text = await failure { _ = try await LatchTestServer(program: silent) }
        #expect(text.hasSuffix("did not start: No such file or directory"))
    }
}
