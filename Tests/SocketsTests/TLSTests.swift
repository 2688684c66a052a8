import CLatchOpenSSL
import Foundation
import LatchCertificates
import NIOCore
import NIOEmbedded
import Sockets
import Testing

@Suite("TLS and certificates")
struct TLSTests {
    @Test("both sides learn who the other one is, and understand each other", arguments: [1, .max])
    func conversation(pieces: Int) throws {
        let cluster = try TLSCluster()
        let pair = try TLSPair(
            cluster.credentials(.client("payments")), at: cluster.credentials(.node(2)))
        pair.dialler.writeAndFlush(ByteBuffer(string: "early"), promise: nil)
        try pair.exchange(inPiecesOf: pieces)
        #expect(pair.client.tls.caller == .known(cluster.identity(.node(2))))
        #expect(pair.server.tls.caller == .known(cluster.identity(.client("payments"))))
        #expect(pair.server.text == "early")
        let long = String(repeating: "0123456789", count: pieces == 1 ? 2_000 : 100_000)
        try pair.listener.writeOutbound(ByteBuffer(string: long))
        try pair.listener.writeOutbound(ByteBuffer())
        try pair.exchange(inPiecesOf: pieces)
        #expect(pair.client.text == long)
        pair.dialler.close(promise: nil)
        #expect(throws: ChannelError.ioOnClosedChannel) {
            try pair.dialler.writeOutbound(ByteBuffer(string: "late"))
        }
        try pair.exchange()
        #expect(!pair.listener.isActive)
        #expect(pair.server.failure == nil && pair.client.failure == nil)
    }

    @Test("a connection that lives long changes its keys")
    func newKeys() throws {
        let cluster = try TLSCluster()
        let pair = try TLSPair(cluster.credentials(.node(1)), at: cluster.credentials(.node(2)))
        try pair.exchange()
        var records = 0
        while records < 1 << 16 {
            for _ in 0..<512 { try pair.dialler.writeOutbound(ByteBuffer(string: "x")) }
            records += 512
            var sent = ByteBuffer()
            while var record = try pair.dialler.readOutbound(as: ByteBuffer.self) {
                sent.writeBuffer(&record)
            }
            try pair.listener.writeInbound(sent)
            try pair.exchange()
        }
        try pair.dialler.writeOutbound(ByteBuffer(string: "y"))
        try pair.listener.writeOutbound(ByteBuffer(string: "z"))
        try pair.exchange()
        #expect(pair.server.text.utf8.count == records + 1 && pair.server.text.hasSuffix("y"))
        #expect(pair.client.text == "z")
    }

    @Test("a dialler sends nothing to anybody but the node that it wants")
    func impostors() throws {
        let cluster = try TLSCluster()
        let own = try cluster.credentials(.node(1))
        let other = try TLSCluster("other").authority.issue(cluster.identity(.node(2)))
        let same = try cluster.authority.issue(
            PeerIdentity("spiffe://staging/node/2") ?? cluster.identity(.node(9)))
        func presenting(_ issued: (certificate: [UInt8], key: [UInt8])) throws -> Credentials {
            // Its own authority is there too, so that the files fit.
            try Credentials(
                .init(
                    authorities: cluster.authority.certificate,
                    certificate: issued.certificate, key: issued.key))
        }
        let stranger = try TLSCluster().credentials(.node(2))
        for (listener, reason) in [
            (
                try cluster.credentials(.node(3)),
                "it is not node 2: the certificate is for spiffe://test/node/3"
            ),
            (try presenting(same), "it is not node 2: the certificate is for the cluster staging"),
            (stranger, "its certificate is refused: no CA in ca.crt has signed it"),
        ] {
            let pair = try TLSPair(own, dials: 2, at: listener)
            pair.dialler.writeAndFlush(ByteBuffer(string: "secret"), promise: nil)
            try pair.exchange()
            #expect(pair.client.failure == reason)
            #expect(pair.server.text == "")
            #expect(!pair.dialler.isActive)
        }
        #expect(throws: TLSFailure("tls.crt: no CA in ca.crt has signed it")) {
            _ = try presenting(other)
        }
    }

    @Test("a client's certificate is no node's: its purpose differs")
    func clientAsNode() throws {
        let cluster = try TLSCluster()
        let pair = try TLSPair(
            cluster.credentials(.client("a")), at: cluster.credentials(.client("admin")))
        try pair.exchange()
        #expect(pair.client.failure?.hasPrefix("its certificate is refused: ") == true)
    }

    @Test("a listener refuses a certificate of another authority, and both sides know why")
    func strangerDials() throws {
        let (cluster, elsewhere) = (try TLSCluster(), try TLSCluster())
        var files = try elsewhere.files(.client("admin"))
        files.authorities += cluster.authority.certificate
        let pair = try TLSPair(Credentials(files), at: cluster.credentials(.node(1)))
        pair.dialler.writeAndFlush(ByteBuffer(string: "let me in"), promise: nil)
        try pair.exchange()
        #expect(
            pair.server.failure
                == "its certificate is refused: no CA in ca.crt has signed it")
        #expect(
            pair.client.failure
                == "it refuses our certificate: no CA that it trusts has signed it")
        #expect(pair.server.text == "")
    }

    @Test("a certificate of another cluster is nobody's, also by the same authority (attack 6)")
    func otherCluster() throws {
        let cluster = try TLSCluster()
        let issued = try cluster.authority.issue(
            #require(PeerIdentity("spiffe://staging/client/admin")))
        let staging = try Credentials(
            .init(
                authorities: cluster.authority.certificate, certificate: issued.certificate,
                key: issued.key))
        let pair = try TLSPair(staging, at: cluster.credentials(.node(1)))
        try pair.exchange()
        #expect(pair.server.tls.caller == .nobody("the certificate is for the cluster staging"))
    }

    @Test("a chain or a certificate of many kilobytes is refused (attack 13)")
    func hugeChain() throws {
        let cluster = try TLSCluster()
        let names = (0..<1_000).map { "DNS:host-\($0).example.org" }.joined(separator: ",")
        let issued = try cluster.authority.issue(
            "a", names: "URI:spiffe://test/client/a,\(names)", uses: "clientAuth")
        var chain = try cluster.files(.client("a"))
        for _ in 0..<100 { chain.certificate += cluster.authority.certificate }
        let named = Credentials.Files(
            authorities: cluster.authority.certificate, certificate: issued.certificate,
            key: issued.key)
        for files in [chain, named] {
            let pair = try TLSPair(Credentials(files), at: cluster.credentials(.node(1)))
            try pair.exchange()
            #expect(pair.server.failure == "TLS failed: excessive message size")
        }
    }

    @Test("certificates that ended, or have not begun, cannot be used (attack 5)")
    func dates() throws {
        let cluster = try TLSCluster()
        for (lasting, reason) in [
            (-60 ..< -1, "it has expired"),
            (600..<900, "it is not valid yet; are the clocks right?"),
        ] {
            let files = try cluster.files(.node(1), lasting: lasting)
            #expect(throws: TLSFailure("tls.crt: \(reason)")) { _ = try Credentials(files) }
        }
        let began = Date()
        let left = try cluster.credentials(.node(1)).secondsLeft
        #expect(left <= 600 && Double(left) >= 598 + began.timeIntervalSinceNow)
    }

    /// A connection that is there outlives its certificate, a new one does not begin.
    @Test("a certificate that ends between two connections is refused by the second (5, 20)")
    func expiry() throws {
        let cluster = try TLSCluster()
        let node = try cluster.credentials(.node(1))
        // A busy machine may need a longer life for the first connection.
        func connect(life: Int) throws -> (Credentials, TLSPair) {
            let files = try cluster.files(.client("a"), lasting: -60..<life)
            if let own = try? Credentials(files) {
                let pair = try TLSPair(own, at: node)
                try pair.exchange()
                if pair.server.failure == nil { return (own, pair) }
            }
            try #require(life < 100)
            return try connect(life: 3 * life)
        }
        let (short, early) = try connect(life: 1)
        // An embedded channel must stay on its thread, so the test does not suspend.
        while short.secondsLeft >= 0 { usleep(50_000) }
        let late = try TLSPair(short, at: node)
        try late.exchange()
        #expect(late.server.failure == "its certificate is refused: it has expired")
        #expect(late.client.failure == "it refuses our certificate: it has expired")
        try early.dialler.writeOutbound(ByteBuffer(string: "still here"))
        try early.exchange()
        #expect(early.server.text == "still here")
    }

    @Test("plaintext passes a listener, which says so; a dialler refuses it (attack 8)")
    func plaintext() throws {
        let cluster = try TLSCluster()
        let pair = try TLSPair(cluster.credentials(.node(1)), at: cluster.credentials(.node(2)))
        _ = try pair.dialler.readOutbound(as: ByteBuffer.self)
        try pair.listener.writeInbound(ByteBuffer(string: "PRI * HTTP/2.0"))
        #expect(pair.server.text == "PRI * HTTP/2.0")
        #expect(pair.server.tls.caller == .plaintext)
        try pair.listener.writeOutbound(ByteBuffer(string: "SETTINGS"))
        try pair.exchange()
        #expect(
            pair.client.failure == "it speaks no TLS; does its configuration lack the key tls?")
    }

    @Test("a dialler names a listener's orderly end during the handshake")
    func earlyEnd() throws {
        let node = try TLSCluster().credentials(.node(1))
        let pair = try TLSPair(node, at: node)
        let closeNotify: [UInt8] = [21, 3, 3, 0, 2, 1, 0]
        _ = try? pair.dialler.writeInbound(ByteBuffer(bytes: closeNotify))
        #expect(pair.client.failure == "it ended the connection during the TLS handshake")
    }

    @Test("bytes that are no TLS end the connection with a reason")
    func garbage() throws {
        let cluster = try TLSCluster()
        let node = try cluster.credentials(.node(1))
        var random = SystemRandomNumberGenerator()
        for length in 5..<200 {
            let pair = try TLSPair.listening(node)
            let rest = (0..<length).map { _ in UInt8.random(in: 0...255, using: &random) }
            _ = try? pair.listener.writeInbound(ByteBuffer(bytes: [22, 3, 1, 0, 5] + rest))
            #expect(pair.server.failure != nil)
            #expect(pair.server.text == "")
        }
    }

    @Test("a client may have no certificate, and gets no ticket for a short way back (attack 5)")
    func stranger() throws {
        let pair = try TLSPair.listening(TLSCluster().credentials(.node(1)))
        let client = RawTLSClient()
        #expect(try client.shakeHands(with: pair.listener))
        #expect(!client.canResume)
        #expect(pair.server.tls.caller == .nobody("there is no certificate"))
    }

    @Test("a client may change its keys now and then, but not a thousand times at once (attack 13)")
    func newKeysFlood() throws {
        let pair = try TLSPair.listening(TLSCluster().credentials(.node(1)))
        let client = RawTLSClient()
        #expect(try client.shakeHands(with: pair.listener))
        for _ in 0..<20 { client.changeKeys(times: 1, pair.listener) }
        #expect(pair.server.failure == nil && pair.server.text.utf8.count == 20)
        client.changeKeys(times: 1_000, pair.listener)
        #expect(pair.server.failure == "it changes its keys too often")
    }

    @Test("older versions of TLS are refused (attack 10)")
    func weak() throws {
        let pair = try TLSPair.listening(TLSCluster().credentials(.node(1)))
        #expect(try !RawTLSClient(version: TLS1_2_VERSION).shakeHands(with: pair.listener))
        #expect(pair.server.failure == "TLS failed: unsupported protocol")
    }
}

@Suite("Identities and files")
struct CredentialsTests {
    @Test("an identity has one spelling")
    func spellings() throws {
        for text in ["spiffe://prod-1.eu/node/65535", "spiffe://a/client/pay_ments.2"] {
            #expect(PeerIdentity(text)?.description == text)
        }
        for text in [
            "", "spiffe://a/node/0", "spiffe://a/node/02", "spiffe://a/node/+2",
            "spiffe://a/node/65536",
            "spiffe://a/node/2/", "spiffe://A/node/2", "SPIFFE://a/node/2", "spiffe://a/Node/2",
            "spiffe://a/client/", "spiffe://a/client/..", "spiffe://a/client/a%2Fb",
            "spiffe://a/client/a\0", "spiffe://a/client/Admin", "spiffe://a/client/admin/x",
            "spiffe:///client/admin", "https://a/client/admin", "spiffe://a/client/é",
        ] { #expect(PeerIdentity(text) == nil, "\(text)") }
        #expect(PeerIdentity(cluster: "Prod", .node(1))?.description == "spiffe://prod/node/1")
    }

    @Test(
        "only a single URI name counts (attack 7)",
        arguments: [
            "URI:spiffe://test/client/a,URI:spiffe://test/client/admin",
            "URI:spiffe://test/client/a,URI:https://example.org",
            "DNS:spiffe", "URI:spiffe://test/client/a%2Fb", "email:admin@test",
        ])
    func names(_ names: String) throws {
        let cluster = try TLSCluster()
        let issued = try cluster.authority.issue(
            "spiffe://test/client/admin", names: names, uses: "clientAuth")
        #expect(
            throws: TLSFailure(
                "tls.crt names no node and no client; latchctl cert makes one that does")
        ) {
            _ = try Credentials(
                .init(
                    authorities: cluster.authority.certificate, certificate: issued.certificate,
                    key: issued.key))
        }
    }

    /// An old authority, a new one, and every mix of what both sides trust and show.
    @Test("authorities change in any order")
    func rotation() throws {
        let (old, new) = (try TLSCluster(), try TLSCluster())
        let voucher = try old.authority.vouch(for: new.authority)
        let trusts = [
            (name: "old", old.authority.certificate),
            ("both", new.authority.certificate + old.authority.certificate),
            ("new", new.authority.certificate),
        ]
        var sides: [(trust: String, isNew: Bool, credentials: Credentials)] = []
        for (trust, authorities) in trusts {
            for isNew in [false, true] where isNew || trust != "new" {
                var files = try (isNew ? new : old).files(.node(1))
                files.authorities = authorities
                if isNew { files.certificate += voucher }
                sides.append((trust, isNew, try Credentials(files)))
            }
        }
        #expect(sides.count == 5)
        for one in sides {
            for other in sides {
                let pair = try TLSPair(one.credentials, at: other.credentials)
                try pair.exchange()
                let fits =
                    (one.trust != "new" || other.isNew) && (other.trust != "new" || one.isNew)
                #expect(
                    (pair.client.failure == nil && pair.server.failure == nil) == fits,
                    "\(one.trust) \(one.isNew), \(other.trust) \(other.isNew)")
            }
        }
    }

    @Test("a rotation names the first 20 readers that need the old authority")
    func outdatedReaders() throws {
        let (old, new, pki) = (try TLSCluster(), try TLSCluster(), try OwnAuthority())
        var files = try new.files(.node(1))
        files.authorities += old.authority.certificate
        files.certificate += try old.authority.vouch(for: new.authority)
        try files.write(to: pki.folder)
        let live = try LiveCredentials(directory: pki.folder)
        let authority: UInt64 = try old.credentials(.node(1)).authority
        let readers: [String] = (10..<35).map { "reader \($0)" }
        for reader in readers + readers { live.note(reader, of: authority) }
        #expect(live.outdatedReaders == Array(readers.prefix(20)))
    }

    @Test("files that are half copied change nothing, and heal by themselves (attack 12)")
    func reload() throws {
        let directory = FileManager.default.temporaryDirectory.appendingPathComponent(
            "latchd-tls-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: directory) }
        func write(_ name: String, _ bytes: [UInt8]) throws {
            try Data(bytes).write(to: directory.appendingPathComponent(name))
        }
        let cluster = try TLSCluster()
        let (first, second) = (try cluster.files(.node(1)), try cluster.files(.node(1)))
        #expect(throws: TLSFailure.self) { _ = try LiveCredentials(directory: directory.path) }
        let failure = #expect(throws: TLSFailure.self) {
            try first.write(to: directory.path + "/no")
        }
        #expect(failure?.description.contains("/no/ca.crt cannot be written: ") == true)
        try write("ca.crt", first.authorities)
        try write("tls.crt", first.certificate)
        try write("tls.key", first.key)
        let live = try LiveCredentials(directory: directory.path)
        #expect(live.refresh() == .unchanged)
        try write("tls.key", second.key)
        let mismatch = TLSFailure("tls.key is not the key of tls.crt; copy both of them")
        #expect(live.refresh() == .unusable(mismatch))
        for length in [0, 20, second.certificate.count - 30] {
            try write("tls.crt", Array(second.certificate.prefix(length)))
            guard case .unusable = live.refresh() else {
                Issue.record("\(length) bytes of a certificate are none")
                continue
            }
        }
        try FileManager.default.removeItem(at: directory.appendingPathComponent("ca.crt"))
        guard case .unusable = live.refresh() else {
            Issue.record("a missing file changes nothing")
            return
        }
        #expect(live.current.files == first)
        // Kubernetes replaces files by symbolic links.
        try write("ca.new", second.authorities)
        try FileManager.default.createSymbolicLink(
            atPath: directory.appendingPathComponent("ca.crt").path, withDestinationPath: "ca.new")
        try write("tls.crt", second.certificate)
        #expect(live.refresh() == .replaced)
        #expect(live.current.files == second)
    }
}
