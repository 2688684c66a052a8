import LatchCoding
import LocalMachine
import NIOCore
import RaftCore
import Sockets
import Testing

@testable import PeerTransport

@Suite("The handshake refuses strangers (N14, N16)", .serialized)
struct HandshakeTests {
    struct Difference: Sendable {
        let change: @Sendable (inout Hello) -> Void
        let code: HandshakeRefusal.Code
        let text: String

        init(
            _ code: HandshakeRefusal.Code, _ text: String,
            _ change: @escaping @Sendable (inout Hello) -> Void
        ) {
            self.change = change
            self.code = code
            self.text = text
        }
    }

    static let differences = [
        Difference(
            .wrongCluster,
            "server 2 is of cluster \"prod?[2J\" (0xc2), server 1 of \"test\" (0xc1)"
        ) {
            $0.clusterID = 0xC2
            $0.clusterName = "prod\u{1B}[2J"
        },
        Difference(.wrongReceiver, "server 2 wants server 3, this is 1") {
            $0.receiver = ServerID(3)
        },
        Difference(.claimsOwnID, "both sides say they are server 1") { $0.sender = ServerID(1) },
        Difference(
            .memberDigestDiffers,
            "the member lists of server 2 (digest 0xbad) and server 1 (0xd16e570000000001) differ: "
                + "they do not share one log"
        ) { $0.memberDigest = 0xBAD },
        Difference(.noCommonVersion, "server 2 speaks peer protocol 2...3, server 1 speaks 1...1") {
            $0.protocolVersions = 2...3
        },
        Difference(.noCommonVersion, "server 2 speaks peer protocol 0...0, server 1 speaks 1...1") {
            $0.protocolVersions = 0...0
        },
    ]

    @Test(
        "each difference has its refusal, with both sides' values, on the wire and in the events",
        arguments: differences.indices)
    func refusal(_ index: Int) async throws {
        let difference = HandshakeTests.differences[index]
        try await withStranger { one, raw in
            var hello = hello()
            difference.change(&hello)
            try await raw.send(hello.bytes)
            let answer = try await raw.answer()
            #expect(
                answer == .failure(HandshakeRefusal(code: difference.code, text: difference.text)))
            #expect(await raw.waitForClose())
            #expect(one.refusals == ["refused 127.0.0.1: \(difference.text)"])
        }
    }

    @Test("a node from before a restore learns that the cluster has gone on")
    func outlived() async throws {
        let ports = (FreePorts.takeOne(), FreePorts.takeOne())
        let restored = configuration(1, port: ports.0, peers: [(2, ports.1)]) {
            $0.formerLives = [0xA, 0xBAD]
        }
        let old = configuration(2, port: ports.1, peers: [(1, ports.0)]) {
            $0.memberDigest = 0xBAD
        }
        try await withNodes([restored, old]) { nodes in
            #expect(
                await comesTrue {
                    nodes[1].events.contains {
                        if case .outlived(ServerID(1), let reason) = $0 {
                            reason.contains("--join --set-aside")
                        } else {
                            false
                        }
                    }
                })
        }
    }

    @Test("a refusal names the address that was dialled, and not the peer's other one")
    func refusedAddress() async throws {
        let ports = (FreePorts.takeOne(), FreePorts.takeOne(), FreePorts.takeOne())
        let moved = PeerTransport.Peer(
            id: ServerID(1), endpoints: [.loopback(port: ports.2), .loopback(port: ports.0)])
        let stranger = configuration(2, port: ports.1, peers: []) {
            $0.memberDigest = 0xBAD
            $0.peers = [moved].compactMap { $0 }
        }
        try await withNodes([configuration(1, port: ports.0, peers: []), stranger]) { nodes in
            #expect(await comesTrue { nodes[1].refusals.contains { $0.contains("refused us") } })
            let refusal = nodes[1].refusals.first { $0.contains("refused us") }
            #expect(refusal?.hasPrefix("127.0.0.1:\(ports.0): ") == true)
        }
    }

    @Test("when the level of the cluster rises, an older node is locked out and learns why")
    func outdated() async throws {
        try await withPair { one, two in
            let known = try await one.onLoop { $0.level(of: ServerID(2)) }
            #expect(known == 5)
            try await one.onLoop { $0.connect(to: $0.peers, level: 6) }
            let objection =
                "node 2 knows only cluster version 5, and cluster test is at version 6. Install the newer latchd there"
            #expect(await comesTrue { one.refusals.contains { $0.hasSuffix(": \(objection)") } })
            #expect(
                await comesTrue {
                    two.refusals.contains { $0.hasSuffix("server 1 refused us: \(objection)") }
                })
            let isLinked = try await one.onLoop { $0.isConnected(ServerID(2)) }
            #expect(!isLinked)
            var request = JoinRequest(
                clusterID: 0xC1, clusterName: "test", member: Member(id: ServerID(3), disk: 1))
            let rules = try await one.onLoop { $0.rules }
            #expect(
                rules.objection(to: request, by: .unchecked, from: nil)?.contains("version 5")
                    == true)
            request.level = 6
            #expect(rules.objection(to: request, by: .unchecked, from: nil) == nil)
        }
    }

    @Test("a peer that may no longer enter when its handshake ends is cut off")
    func changedMeanwhile() async throws {
        try await withOne { one, port in
            let raw = try await RawPeer.connect(toPort: port)
            _ = try await raw.shakeHands(hello()) {
                try await one.onLoop { $0.connect(to: $0.peers, level: 6) }
            }
            #expect(await raw.waitForClose())
            let again = try await RawPeer.connect(toPort: port)
            #expect(try await again.shakeHands(hello()) == nil)
            #expect(one.refusals.contains { $0.contains("node 2 knows only cluster version 5") })
        }
    }

    @Test("a peer is cut off when the log shows that its id belongs to another disk")
    func otherDiskLater() async throws {
        try await withStranger { one, raw in
            _ = try await raw.shakeHands(hello())
            while try await one.onLoop({ $0.inbound.isEmpty }) { try Task.checkCancellation() }
            let open = try await one.onLoop { transport in
                transport.standing = { _, _ in .otherDisk }
                transport.connect(to: transport.peers, level: 1)
                return transport.loop.submit { transport.inbound.count }
            }
            #expect(try await open.get() == 0)
        }
    }

    private let rules = HandshakeRules(
        protocolVersions: 1...1, clusterID: 0xC1, clusterName: "test", serverID: ServerID(1),
        memberDigest: digestOfMembers, linkTimeoutMilliseconds: 100)

    @Test("only a node of the same machine may join with a loopback address")
    func loopback() {
        let request = JoinRequest(
            clusterID: 0xC1, clusterName: "test",
            member: Member(id: ServerID(2), peer: "127.0.0.1:7301"))
        for local in ["127.0.0.1", "::1", "::ffff:127.0.0.1"] {
            #expect(rules.objection(to: request, by: .unchecked, from: local) == nil)
        }
        let objection = rules.objection(to: request, by: .unchecked, from: "10.0.0.12")
        #expect(objection?.hasPrefix("node 1 cannot reach this node at 127.0.0.1:7301") == true)
    }

    @Test("a Welcome must come from the dialled server, answer our Hello and choose our protocol")
    func wrongWelcome() {
        let rows: [(UInt16, UInt16, UInt64, String?)] = [
            (1, 2, 7, nil), (1, 3, 7, "server 3 answers at the address of server 2"),
            (1, 2, 6, "the Welcome answers another Hello than ours"),
            (2, 2, 7, "server 2 chose peer protocol 2, server 1 speaks 1...1"),
        ]
        for (chosen, sender, echo, objection) in rows {
            let welcome = Welcome(
                protocolVersion: chosen, sender: ServerID(sender), echoedNonce: echo, nonce: 8)
            #expect(rules.objection(to: welcome, from: ServerID(2), nonce: 7) == objection)
        }
    }

    @Test("the highest common version is chosen")
    func version() throws {
        var rules = self.rules
        rules.protocolVersions = 2...4
        for (offered, chosen): (ClosedRange<UInt16>, UInt16) in [
            (1...3, 3), (2...9, 4), (4...4, 4),
        ] {
            var hello = hello()
            hello.protocolVersions = offered
            #expect(try rules.judge(hello).get() == chosen)
        }
        rules.protocolVersions = 1...1
        #expect(try rules.judge(hello()).get() == 1)
    }

    @Test("the dialler reports a refusal once, keeps trying, and is let in when the cause is gone")
    func dialler() async throws {
        let ports = (FreePorts.takeOne(), FreePorts.takeOne())
        let one = configuration(1, port: ports.0, peers: [(2, ports.1)]) {
            $0.reconnectDelayMilliseconds = 5...20
        }
        let stranger = configuration(2, port: ports.1, peers: [(1, ports.0)]) {
            $0.memberDigest = 0xBAD
        }
        try await withNodes([one]) { nodes in
            let one = nodes[0]
            let refused = TestNode(stranger)
            try await refused.transport.start()
            #expect(await comesTrue { refused.refusals.count >= 3 })
            await refused.transport.shutdown()
            let told = one.refusals.filter { $0.contains("refused us") }
            #expect(told.count == 1)

            let welcome = TestNode(configuration(2, port: ports.1, peers: [(1, ports.0)]))
            try await welcome.transport.start()
            #expect(await comesTrue { one.saw(.linkUp(ServerID(2))) })
            await welcome.transport.shutdown()
        }
    }

    @Test("another server at a peer's address is refused on identity (N19)")
    func impostor() async throws {
        let port = FreePorts.takeOne()
        let three = configuration(3, port: port, peers: [(1, 1)])
        try await withNodes([three]) { _ in
            try await withNodes([configuration(1, port: 0, peers: [(2, port)])]) { nodes in
                #expect(await comesTrue { nodes[0].refusals.count == 1 })
                #expect(
                    nodes[0].refusals.first
                        == "127.0.0.1:\(port): server 2 refused us: "
                        + "server 1 wants server 2, this is 3")
            }
        }
    }

    @Test("bytes of another protocol get a reason and a closed connection")
    func otherProtocol() async throws {
        try await withStranger { one, raw in
            try await raw.send(ByteBuffer(string: "GET / HTTP/1.1\r\nHost: latchd\r\n\r\n"))
            guard case .failure(let refusal)? = try await raw.answer() else {
                Issue.record("no refusal")
                return
            }
            #expect(refusal.code == .notAHello)
            #expect(await raw.waitForClose())
            #expect(await comesTrue { one.violations.count == 1 })
        }
    }

    @Test("a slow handshake ends in time, and is reported as slow (N10)")
    func slowLoris() async throws {
        try await withOne(configure: { $0.handshakeTimeoutMilliseconds = 100 }) { one, port in
            let silent = try await RawPeer.connect(toPort: port)
            let slow = try await RawPeer.connect(toPort: port)
            for byte in hello().bytes.readableBytesView.prefix(20) {
                await slow.sendIfPossible(ByteBuffer(bytes: [byte]))
            }
            #expect(await silent.waitForClose())
            #expect(await slow.waitForClose())
            let stranger =
                "127.0.0.1 connected and did not say who it is within 100 ms: it is slow, or no latchd"
            #expect(one.unfinished == [stranger, stranger])
            let known =
                "server 2 connected from 127.0.0.1 and did not go on within 100 ms: it is slow, "
                + "or packets to it are lost"
            // On a busy machine the Hello itself may come too late.
            let isReported = try await comesTrue {
                let peer = try await RawPeer.connect(toPort: port)
                await peer.sendIfPossible(hello().bytes)
                return await peer.waitForClose() && one.unfinished.last == known
            }
            #expect(isReported, "\(one.unfinished)")
            #expect(one.violations == [])
        }
    }

    @Test("a storm of strangers is capped, and a peer still gets in (N17)", arguments: [8, 64])
    func storm(total: Int) async throws {
        try await withOne(configure: {
            $0.maximumUnauthenticatedConnectionsPerAddress = total == 8 ? 64 : 8
            $0.maximumUnauthenticatedConnections = total
        }) { one, port in
            let began = ContinuousClock.now
            var strangers: [RawPeer] = []
            for _ in 0..<50 { strangers.append(try await RawPeer.connect(toPort: port)) }
            let all = strangers
            #expect(await comesTrue { all.count { !$0.isClosed } <= 8 })
            let peer = try await RawPeer.connect(toPort: port)
            let seal = try await peer.shakeHands(hello())
            #expect(seal != nil)
            // 42 connections were closed, but the limit is five events, and one a second.
            let count = one.unfinished.count
            #expect(count > 0 && count <= 5 + Int(began.duration(to: .now) / .seconds(1)))
            for stranger in all { await stranger.close() }
        }
    }
}

/// Runs `body` with server 1 of two. The test acts as server 2.
func withOne(
    configure: (inout PeerTransport.Configuration) -> Void = { _ in },
    _ body: (TestNode, _ port: Int) async throws -> Void
) async throws {
    var one = configuration(1, port: 0, peers: [(2, FreePorts.takeOne())])
    configure(&one)
    try await withNodes([one]) { nodes in
        let port = try await nodes[0].onLoop { $0.boundPort }
        try await body(nodes[0], port ?? 0)
    }
}
