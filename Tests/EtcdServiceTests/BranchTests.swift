import EtcdService
import Foundation
import LatchMachine
import LatchNode
import SwiftProtobuf
import Testing

@Suite("etcd's API: a Txn is judged by the branch that is taken")
struct BranchTests {
    private static func put(_ key: String, _ value: String = "", lease: Int64) -> Etcd_RequestOp {
        .with { $0.requestPut = putRequest(key, value, lease: lease) }
    }

    private static let long = String(repeating: "x", count: 1_025)
    private static let tooLarge = "3 etcdserver: request is too large"
    /// Operations that etcd serves and latchd does not, each with the beginning of its refusal.
    private static let unserved: [(Etcd_RequestOp, String)] = [
        (put("k", lease: 0), "3 latchd: every key needs a lease"),
        (put("k", long, lease: 1), tooLarge), (put(long, lease: 1), tooLarge),
        (.with { $0.requestRange = rangeRequest(long) }, tooLarge),
        (.with { $0.requestTxn = Etcd_TxnRequest() }, "12 latchd: a Txn cannot contain a Txn"),
        (
            .with {
                ($0.requestDeleteRange.key, $0.requestDeleteRange.rangeEnd) = (Data([1]), Data([0]))
            }, "3 etcdserver: duplicate key"
        ),
    ]

    private func request(
        succeeds: Bool, taken: [Etcd_RequestOp], other: [Etcd_RequestOp]
    ) -> Etcd_TxnRequest {
        var request = Etcd_TxnRequest()
        request.compare = [.with { ($0.key, $0.version) = ("none".bytes, succeeds ? 0 : 1) }]
        (request.success, request.failure) = succeeds ? (taken, other) : (other, taken)
        return request
    }

    @Test(
        "an operation that latchd does not serve is refused only in the branch that is taken",
        arguments: [true, false], [2, 3] as [UInt8])
    func branches(succeeds: Bool, level: UInt8) throws {
        let stage = try EtcdStage { $0.level = level }
        try stage.grant(1)
        let good = [Self.put("good", lease: 1)]
        for (operation, refusal) in Self.unserved {
            let bad = [Self.put("bad", lease: 1), operation]
            for other in [good, bad] {
                let end = stage.end(
                    of: "KV/Txn", request(succeeds: succeeds, taken: bad, other: other))
                #expect(end?.hasPrefix(refusal) == true)
            }
            #expect(try stage.keys() == [])
            let response: Etcd_TxnResponse = try stage.call(
                "KV/Txn", request(succeeds: succeeds, taken: good, other: bad))
            #expect(response.succeeded == succeeds && response.responses.count == 1)
            #expect(try stage.keys() == ["good"])
            try stage.delete("good")
        }
    }

    @Test("a mistake that etcd refuses in either branch stays refused")
    func mistakes() throws {
        let stage = try EtcdStage()
        let unleased = Self.put("k", lease: 0)
        let empty = Etcd_RequestOp.with { $0.requestRange = rangeRequest("") }
        let ends = [[unleased, unleased], [unleased, empty]].map {
            stage.end(of: "KV/Txn", request(succeeds: true, taken: [], other: $0))
        }
        #expect(
            ends == [
                "3 etcdserver: duplicate key given in txn request",
                "3 etcdserver: key is not provided",
            ])
    }

    @Test("a Txn whose only write is left out still needs a leader")
    func linearizable() throws {
        let stage = try EtcdStage(members: 3)
        let call = stage.open("KV/Txn").send(
            request(succeeds: false, taken: [], other: [Self.put("k", lease: 0)]))
        stage.pass(milliseconds: 5_100)
        #expect(call.end == "14 etcdserver: no leader")
    }
}
