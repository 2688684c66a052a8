import ClusterSharing
import Foundation
import LatchCertificates
import Sockets
import Testing

@testable import LatchClient

/// The library knows a node by its URI name. All these servers have the right CA and address.
@Suite("The library talks only to a server whose certificate names a node of its cluster", .working)
struct ServerCertificateTests {
    /// Takes a latch at a server that shows such a certificate, and returns the token.
    private func take(at node: ScriptedNode, named name: String, uses: String) async throws
        -> UInt64
    {
        let authority = try Authority(cluster: "test")
        let folder = FileManager.default.temporaryDirectory.path + "/latchd-tls-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: folder) }
        func directory(_ name: String, _ uses: String) throws -> String {
            let path = "\(folder)/\(name)"
            try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
            let issued = try authority.issue(
                "x", names: "URI:spiffe://\(name),IP:127.0.0.1", uses: uses)
            try Credentials.Files(
                authorities: authority.certificate, certificate: issued.certificate, key: issued.key
            ).write(to: path)
            return path
        }

        let own = try directory("test/client/app", "clientAuth")
        try await node.start(showing: LiveCredentials(directory: directory(name, uses)))
        let client = try LatchCluster(
            endpoints: [node.endpoint], settings: .patient { $0.tls = own })
        let taking = Task { try await client.withLatch("a", ttl: long) { $0.fencingToken } }
        let result = await taking.result
        await client.shutdown()
        await node.stop()
        return try result.get()
    }

    @Test("a node is accepted")
    func accepted() async throws {
        let uses = "serverAuth,clientAuth"
        #expect(try await take(at: ScriptedNode(), named: "test/node/1", uses: uses) == 5)
    }

    @Test(
        "a server with the wrong name or with a client's certificate gets no call",
        arguments: [
            ("other/node/1", "serverAuth,clientAuth", "the certificate is for the cluster other"),
            ("test/client/admin", "serverAuth,clientAuth", "is for spiffe://test/client/admin"),
            ("test/client/admin", "clientAuth", "its certificate is refused"),
            ("test/node/1", "clientAuth", "its certificate is refused"),
        ])
    func refused(name: String, uses: String, reason: String) async {
        let node = ScriptedNode()
        let error = await #expect(throws: LatchError.self) {
            try await take(at: node, named: name, uses: uses)
        }
        #expect(error?.description.contains(reason) == true, "\(String(describing: error))")
        #expect(node.seen.sessions == 0 && node.seen.joins.isEmpty)
    }
}
