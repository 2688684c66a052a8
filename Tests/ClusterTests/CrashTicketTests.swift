import ClusterHarness
import ClusterSharing
import Foundation
import GRPCCore
import LatchAPI
import LatchClient
import LocalMachine
import SwiftProtobuf
import Testing

@Suite("RevokeLease with a crash ticket", .waiting)
struct CrashTicketTests {
    private func report(_ ticket: String, lease: UInt64 = 0, to endpoint: String) async throws {
        let request = Latchd_V1_RevokeLeaseRequest.with {
            ($0.crashTicket, $0.leaseID) = (ticket, lease)
        }
        try await NodeConnection.with(endpoint: endpoint) { connection in
            _ = try await connection.latchV1.revokeLease(request)
        }
    }

    @Test("each node of its cluster takes it, no other does, and latchctl tells of the crash")
    func crash() async throws {
        let name = "crash-\(UUID().uuidString)"
        try await SharedCluster.withClient { cluster, _ in
            let (tool, endpoints) = (Tool(cluster), cluster.endpoints)
            try await tool.expect("expect \(name) --namespace v1 --max-failures 0")
            let ticket: String = try await NodeConnection.with(endpoint: endpoints[0]) { node in
                let granted = try await node.latchV1.grantLease(.with { $0.ttlMs = 600_000 })
                try await LeaseCaller(node, name, id: granted.leaseID).acquire(1, "dead")
                try await LeaseCaller(node, name).acquire(1, "next")
                return granted.ticket
            }
            try await TestCluster.withCluster(of: 1) { other in
                let refusal = try await failure { try await report(ticket, to: other.endpoints[0]) }
                #expect(refusal.code == .failedPrecondition)
            }
            let both = try await failure { try await report(ticket, lease: 1, to: endpoints[0]) }
            let damaged = try await failure { try await report("7", to: endpoints[0]) }
            #expect(both.message.contains("not both") && damaged.message.contains("damaged"))
            try await tool.expect("why \(name) --namespace v1", says: "dead holds")

            for endpoint in endpoints.reversed() { try await report(ticket, to: endpoint) }
            try await tool.expect(
                "why \(name) --namespace v1", says: "next holds", "and dead crashed.")
            try await tool.expect("history \(name) --namespace v1", says: "joined crashed")
            try await tool.expect(
                "history \(name) --namespace v1 --json", says: "\"crashed\"", "\"expired\"")
            try await tool.expect(
                "check \(name) --namespace v1", 2, says: "the last holder crashed")
        }
    }
}
