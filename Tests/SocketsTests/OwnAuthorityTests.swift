import Foundation
import Sockets
import Testing

private let day = OwnAuthority.day
private let hour = OwnAuthority.hour

/// Returns the reason why the files cannot be used, or nil.
private func refusal(_ files: Credentials.Files) -> String? {
    do {
        _ = try Credentials(files)
        return nil
    } catch {
        return "\(error)"
    }
}

private func connect(_ client: Credentials.Files, to node: Credentials) throws -> TLSPair {
    let pair = try TLSPair(Credentials(client), at: node)
    try pair.exchange()
    return pair
}

@Suite(
    "Certificates by the authority of a company",
    .enabled(if: OwnAuthority.isAvailable, "openssl is not installed"))
struct OwnAuthorityTests {
    private let pki: OwnAuthority

    init() throws {
        pki = try OwnAuthority()
        try pki.authority("root")
        try pki.authority("ours", by: "root")
        try pki.leaf("node", by: "ours")
    }

    @Test("an intermediate authority alone lets in only its own; the root gets a warning")
    func intermediate() throws {
        try pki.authority("web", by: "root")
        try pki.leaf("admin", "client/admin", by: "ours")
        try pki.leaf("foreign", "client/admin", by: "web")
        let foreign = try pki.files("foreign", "web", "root", trusting: "root", "ours")
        for files in [
            try pki.files("node", trusting: "ours"),
            try pki.files("node", "ours", "root", trusting: "ours"),
            // A certificate that is no authority gains nothing by a place in ca.crt.
            try pki.files("node", trusting: "ours", "foreign"),
        ] {
            let node = try Credentials(files)
            #expect(node.risks(in: "/none") == [])
            let own = try connect(pki.files("admin", trusting: "ours"), to: node)
            #expect(
                own.server.tls.caller
                    == PeerIdentity("spiffe://test/client/admin").map(Caller.known))
            #expect(
                try connect(foreign, to: node).server.failure
                    == "its certificate is refused: no CA in ca.crt has signed it")
        }
        let wide = try Credentials(pki.files("node", "ours", trusting: "root"))
        #expect(try connect(foreign, to: wide).server.failure == nil)
        #expect(wide.risks(in: "/none").first?.hasSuffix("only the CA \"CN=ours\".") == true)
    }

    @Test("an authority without its root is not trusted beside the root of the own certificate")
    func stray() throws {
        try pki.authority("other")
        try pki.authority("stray", by: "other")
        try pki.leaf("foreign", "client/admin", by: "stray")
        let node = try Credentials(pki.files("node", trusting: "root", "ours", "stray"))
        let foreign = try pki.files("foreign", "stray", trusting: "root", "ours", "other")
        #expect(try connect(foreign, to: node).server.failure != nil)
        #expect(node.risks(in: "/none").first?.hasSuffix("only the CA \"CN=ours\".") == true)
    }

    @Test("the first end in a chain counts, and every authority near its end is named")
    func ends() throws {
        #expect(try Credentials(pki.files("node", "ours", trusting: "root")).nearEnds == [])
        try pki.authority("ours", by: "root", -hour..<(2 * day + hour))
        try pki.authority("clients", -300 * day..<(9 * day + hour))
        try pki.authority("forgotten", -300 * day ..< -day)
        let files = try pki.files("node", "ours", trusting: "root", "clients", "forgotten")
        let node = try Credentials(files)
        #expect((2 * day..<3 * day).contains(node.secondsLeft))
        #expect(
            node.nearEnds.map(\.warning) == [
                "the CA \"CN=ours\" in tls.crt of node 1 ends in 2 days",
                "the CA \"CN=clients\" in ca.crt of node 1 ends in 9 days",
            ])
    }

    @Test("an authority that was renewed with its key counts by its later end")
    func renewed() throws {
        let lasting = try pki.read("root.crt")
        try pki.authority("root", -300 * day..<day)
        var files = try pki.files("node", "ours", trusting: "root")
        #expect(try Credentials(files).nearEnds.count == 1)
        files.authorities += lasting
        #expect(try Credentials(files).nearEnds == [])
        #expect(try Credentials(files).secondsLeft > 300 * day)
    }

    @Test("a refusal blames the authority that has ended, in the files and in a handshake")
    func ended() throws {
        try pki.authority("theirs")
        try pki.leaf("web", "client/web", by: "theirs")
        let client = try pki.files("web", trusting: "theirs", "root")
        try pki.authority("theirs", -2 * day ..< -60)
        let node = try Credentials(pki.files("node", "ours", trusting: "root", "theirs"))
        let pair = try connect(client, to: node)
        #expect(
            pair.server.failure
                == "its certificate is refused: the CA \"CN=theirs\" has expired")
        #expect(
            pair.client.failure == "it refuses our certificate: a CA above it has expired")
        #expect(
            refusal(try pki.files("web", trusting: "theirs"))
                == "ca.crt: the CA \"CN=theirs\" has expired")
        try pki.authority("ours", by: "root", day..<9 * day)
        #expect(
            refusal(try pki.files("node", "ours", trusting: "root"))
                == "tls.crt: the CA \"CN=ours\" is not valid yet; are the clocks right?")
    }

    @Test("a node warns of a client's certificates until the client shows new ones")
    func clients() throws {
        let node = try Credentials(pki.files("node", "ours", trusting: "root"))
        try pki.authority("team", by: "root", -hour..<(5 * day + hour))
        try pki.leaf("web", "client/web", by: "team", -87 * day..<(3 * day + hour))
        let pair = try connect(pki.files("web", "team", trusting: "root"), to: node)
        let warnings = [
            "the CA \"CN=team\" of web at 127.0.0.1 ends in 5 days",
            "the certificate of web at 127.0.0.1 ends in 3 days",
        ]
        #expect(node.nearEnds.map(\.warning) == warnings)
        // New files of the node learn of a client that stays.
        let next = try Credentials(node.files, replacing: node)
        #expect(!pair.server.tls.reviewClient(for: next))
        #expect(next.nearEnds.map(\.warning) == warnings)
        try pki.leaf("web", "client/web", by: "root")
        _ = try connect(pki.files("web", trusting: "root"), to: node)
        #expect(node.nearEnds == [])
    }

    @Test(
        "a certificate that fails in every handshake is found before the first one",
        arguments: [
            ("P-384", "", nil, nil),
            ("P-256", "extendedKeyUsage = serverAuth", nil, "must allow clientAuth"),
            ("P-256", "extendedKeyUsage = clientAuth", "must allow serverAuth", nil),
            ("P-256", "keyUsage = nonRepudiation", "digitalSignature", "digitalSignature"),
            ("secp256k1", "", "tls.key does not work with TLS 1.3", "use a key of P-256"),
            (
                "P-256", "nsComment = " + String(repeating: "x", count: 17_000), "too large",
                "16 KiB"
            ),
        ] as [(String, String, String?, String?)])
    func purposes(curve: String, more: String, listener: String?, dialler: String?) throws {
        try pki.leaf("odd", by: "root", key: "EC -pkeyopt ec_paramgen_curve:\(curve)", more)
        let files = try pki.files("odd", trusting: "root")
        let rehearsal = try Rehearsal(Credentials(files))
        for (found, expected) in [(rehearsal.asListener, listener), (rehearsal.asDialler, dialler)]
        {
            #expect((found == nil) == (expected == nil), "\(String(describing: found))")
            if let found, let expected { #expect(found.description.contains(expected)) }
        }
        try files.write(to: pki.folder)
        let node = PeerIdentity("spiffe://test/node/1")
        let starts = (try? LiveCredentials(directory: pki.folder, of: node)) != nil
        let startsAlone =
            (try? LiveCredentials(directory: pki.folder, of: node, dials: false)) != nil
        let calls = (try? LiveCredentials(directory: pki.folder)) != nil
        #expect(starts == (listener == nil && dialler == nil))
        #expect(startsAlone == (listener == nil) && calls == (dialler == nil))
    }

    @Test("a short key is named, in the certificate and in its authority")
    func shortKeys() throws {
        try pki.run("openssl genrsa -out weak.key 512")
        try pki.leaf("weak", by: "root")
        let text: String? = refusal(try pki.files("weak", trusting: "root"))
        #expect(text?.hasPrefix("OpenSSL refuses tls.crt (ee key too small); ") == true)
        try pki.authority("weak")
        try pki.leaf("node", by: "weak")
        let rehearsal = try Rehearsal(Credentials(pki.files("node", trusting: "weak")))
        #expect(rehearsal.asListener == TLSFailure("tls.crt: CA certificate key too weak"))
    }

    @Test("a certificate that the same authority has made for another program is nobody's")
    func nameless() throws {
        try pki.leaf("web", "server/web", by: "ours")
        let pair = try TLSPair.listening(Credentials(pki.files("node", trusting: "ours")))
        #expect(try RawTLSClient(showing: pki.folder + "/web").shakeHands(with: pair.listener))
        #expect(pair.server.tls.caller == .nobody("the certificate names no node and no client"))
    }

    @Test("all three files work in the forms in which people save them")
    func forms() throws {
        try pki.authority("other")
        let node = try Credentials(pki.files("node", "ours", trusting: "root"))
        let forms = [
            #"for f; do printf '\357\273\277'; cat $f; done"#,
            #"sed 's/$/\r/' $@"#,
            #"cat $@ | tr '\n' '\r'"#,
            #"for f; do echo 'Bag Attributes: für uns'; cat $f; echo; done"#,
            #"sed 's/^/    /' $@"#,
            #"for f; do printf %s "$(cat $f)"; done"#,
            #"sed 's/$/\\n/' $@ | tr -d '\n'"#,
            #"cat $@ | iconv -t UTF-16"#,
            #"for f; do case $f in *.key) v=pkey;; *) v=x509;; esac; openssl $v -in $f -outform DER; done"#,
            #"cat $@ node.key"#,
        ]
        for form in forms {
            func saved(_ names: String) throws -> [UInt8] { try pki.run("set \(names); \(form)") }
            let files = Credentials.Files(
                authorities: try saved("other.crt root.crt"),
                certificate: try saved("root.crt ours.crt node.crt"), key: try saved("node.key"))
            try #require(refusal(files) == nil, "\(form)")
            #expect(
                try connect(files, to: node).server.tls.caller == .known(node.identity), "\(form)")
        }
    }

    @Test("a key in tls.crt needs no tls.key, and is as secret")
    func oneFile() throws {
        try pki.run("cp ours.crt ca.crt; cat node.key node.crt > tls.crt; chmod 644 tls.crt")
        let risks = try Credentials(.init(directory: pki.folder)).risks(in: pki.folder)
        #expect(risks.count == 1 && risks[0].hasSuffix("chmod 600 \(pki.folder)/tls.crt."))
    }

    @Test("a file that cannot be read is named, with its content and the remedy")
    func unreadable() throws {
        let locked = "tls.key needs a passphrase; save it without one: openssl pkey -in tls.key"
        let bundle = "openssl pkcs12 -export -in node.crt -inkey node.key -passout pass:"
        for (script, words) in [
            ("openssl pkey -in node.key -aes128 -passout pass:secret", locked),
            ("openssl ec -in node.key -aes128 -passout pass:secret", locked),
            ("openssl pkcs8 -topk8 -in node.key -outform DER -passout pass:secret", locked),
            ("head -c 100 node.key", "tls.key is damaged"),
            ("openssl pkey -in node.key -pubout", "the block PUBLIC KEY"),
            ("cat node.crt", "tls.key has no private key, but begins with the block CERTIFICATE"),
            (bundle, "tls.key has no private key in PEM or DER; openssl pkcs12"),
            (":", "tls.key has no private key: it is empty"),
        ] {
            var files = try pki.files("node", trusting: "ours")
            files.key = try pki.run(script)
            #expect(refusal(files)?.contains(words) == true, "\(script): \(refusal(files) ?? "")")
        }
        for (script, words) in [
            ("cat request", "the block CERTIFICATE REQUEST"),
            ("openssl crl2pkcs7 -nocrl -certfile node.crt", "openssl pkcs7 -print_certs"),
            ("base64 node.crt", "tls.crt has no certificate, but base64"),
            ("sed 's/^/# /' node.crt", "tls.crt has no certificate"),
            ("cat node.crt; head -c 200 ours.crt", "tls.crt is damaged"),
        ] {
            var files = try pki.files("node", trusting: "ours")
            files.certificate = try pki.run(script)
            #expect(refusal(files)?.contains(words) == true, "\(script): \(refusal(files) ?? "")")
        }
    }
}

@Suite("The notice before the end of a certificate")
struct CertificateEndTests {
    @Test(
        "it is a tenth of the lifetime, and at most 60 days",
        arguments: [
            (730 * day, 60 * day, "59 days"), (90 * day, 9 * day, "8 days"),
            (day, 8_640, "2 hours"), (600, 60, "1 minute"),
        ])
    func notice(lifetime: Int, notice: Int, words: String) {
        func end(_ left: Int) -> CertificateEnd {
            CertificateEnd(name: "it", secondsLeft: left, lifetime: lifetime)
        }
        #expect(!end(notice).isNear && end(notice - 1).isNear)
        #expect(end(notice - 1).warning == "it ends in \(words)")
        #expect(end(0).warning == "it has ended")
    }

    @Test("a client is asked to come again when its certificate comes near its end")
    func comesNear() throws {
        let cluster = try TLSCluster()
        let node = try Credentials(cluster.files(.node(1), lasting: -60..<day))
        // The notice is 1,000 s.
        let pair = try connect(cluster.files(.client("a"), lasting: -8_997..<1_003), to: node)
        let deadline = ContinuousClock.now + .seconds(30)
        // On a busy machine the client may come so late that the node warns at once.
        while node.nearEnds.isEmpty, !pair.server.tls.reviewClient(for: node) {
            try #require(ContinuousClock.now < deadline)
            usleep(50_000)
        }
        _ = try connect(cluster.files(.client("a"), lasting: -9_010..<990), to: node)
        #expect(node.nearEnds.map(\.name) == ["the certificate of a at 127.0.0.1"])
    }
}
