import Foundation
import LatchCertificates
import LocalMachine
import NIOCore
import RaftCore
import Sockets
import Testing

@testable import PeerTransport

@Suite("Only nodes with the right certificate get in (attacks 1, 2, 3 and 9)", .serialized)
struct CertificateTests {
    /// The wrong certificate that server 2 shows, with the messages of both sides.
    struct Impostor: Sendable, CustomTestStringConvertible {
        let testDescription: String
        let makeCredentials: @Sendable (Authority) throws -> LiveCredentials?
        /// The message of server 1 when server 2 has dialled it, and when it has dialled server 2.
        let whenDialled: String
        let whenDialling: String
    }

    static let impostors = [
        Impostor(
            testDescription: "another server",
            makeCredentials: { try credentials(.node(3), by: $0) },
            whenDialled: "server 2 shows the certificate of spiffe://test/node/3",
            whenDialling: "it is not node 2: the certificate is for spiffe://test/node/3"),
        Impostor(
            testDescription: "an administrator",
            makeCredentials: { try credentials(.client("admin"), by: $0) },
            whenDialled: "server 2 shows the certificate of spiffe://test/client/admin",
            whenDialling: "its certificate is refused: "),
        Impostor(
            testDescription: "another authority",
            makeCredentials: { authority in
                try credentials(.node(2), by: Authority(cluster: "test"), trusting: authority)
            },
            whenDialled: "its certificate is refused: no CA in ca.crt has signed it",
            whenDialling: "its certificate is refused: no CA in ca.crt has signed it"),
        Impostor(
            testDescription: "no TLS", makeCredentials: { _ in nil },
            whenDialled: "server 2 speaks no TLS, but server 1 does; the configuration of server 2 "
                + "lacks the key tls",
            whenDialling: "it speaks no TLS; does its configuration lack the key tls?"),
    ]

    @Test("an impostor gets no frame, and the log says why", arguments: impostors)
    func impostor(_ impostor: Impostor) async throws {
        let authority = try Authority(cluster: "test")
        let own = try credentials(.node(1), by: authority)
        let other = try impostor.makeCredentials(authority)
        let ports = (FreePorts.takeOne(), FreePorts.takeOne())
        let one = configuration(1, port: ports.0, peers: [(2, ports.1)]) { $0.credentials = own }
        let two = configuration(2, port: ports.1, peers: [(1, ports.0)]) { $0.credentials = other }
        try await withNodes([one, two]) { nodes in
            let (one, two) = (nodes[0], nodes[1])
            for reason in [
                "refused 127.0.0.1: \(impostor.whenDialled)",
                "127.0.0.1:\(ports.1): \(impostor.whenDialling)",
            ] {
                let isTold = await comesTrue { one.refusals.contains { $0.hasPrefix(reason) } }
                #expect(isTold, "\(reason)\n\(one.refusals)")
            }
            #expect(!one.saw(.linkUp(two.id)) && !two.saw(.linkUp(one.id)))
            #expect(one.frames.isEmpty && two.frames.isEmpty)
            guard other == nil else { return }
            let plain =
                "127.0.0.1: it speaks TLS, but the configuration of server 2 lacks the key tls"
            #expect(await comesTrue { two.violations.contains(plain) }, "\(two.violations)")
        }
    }

    /// Such callers have passed the TLS handshake, because the client port lets them.
    @Test("a Hello without a certificate of this cluster is refused (attacks 1 and 6)")
    func nobody() {
        let rules = HandshakeRules(
            protocolVersions: 1...1, clusterID: 0xC1, clusterName: "test", serverID: ServerID(1),
            memberDigest: digestOfMembers, linkTimeoutMilliseconds: 100)
        guard case .failure(let refusal) = rules.judge(hello(), by: .nobody("no certificate"))
        else {
            Issue.record("a stranger is let in")
            return
        }
        #expect(refusal.code == .notCertified)
        #expect(refusal.text == "server 2 is a stranger: no certificate")
    }

    @Test("nodes with certificates exchange everything, also large frames")
    func frames() async throws {
        let authority = try Authority(cluster: "test")
        let (first, second) = (
            try credentials(.node(1), by: authority), try credentials(.node(2), by: authority)
        )
        try await withPair(configure: {
            $0.credentials = $0.serverID == ServerID(1) ? first : second
        }) { one, two in
            let entries = (1...3).map {
                Entry(
                    index: LogIndex(UInt64($0)), term: Term(1),
                    payload: [UInt8](repeating: UInt8($0), count: 300_000))
            }
            let large = PeerFrame.raft(
                Message(
                    from: one.id, term: Term(1),
                    body: .appendEntries(
                        AppendEntries(
                            prevLogIndex: .zero, prevLogTerm: .zero, entries: entries,
                            leaderCommit: .zero, readRound: 0, expectsReply: true))))
            let frames = (0..<20).map { PeerFrame.readIndexRequest(number: $0) } + [large]
            try await one.sendAll(frames, to: two.id)
            #expect(await comesTrue { two.frames.count == frames.count })
            #expect(two.frames == frames)
        }
    }
}
