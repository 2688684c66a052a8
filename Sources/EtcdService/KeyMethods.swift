import GRPCEdge
import LatchMachine
import SwiftProtobuf

// `etcdserverpb.KV` and `etcdserverpb.Watch`. Each call of KV is one transaction.
extension EtcdService {
    var keyMethods: [Method] {
        [
            method("/etcdserverpb.KV/Txn", transact), method("/etcdserverpb.KV/Range", range),
            method("/etcdserverpb.KV/DeleteRange", delete), method("/etcdserverpb.KV/Put", put),
            stream("/etcdserverpb.Watch/Watch") { WatchStream($0, of: self) },
        ]
    }

    @Sendable private func range(_ call: Call, _ request: Etcd_RangeRequest) throws(EtcdFailure) {
        let question = try Question(
            Transaction(then: [try KeyOperation(request)]), isSerializable: request.serializable)
        answer(call, after: question) {
            [self, hasValues = !request.keysOnly] ruling throws(EtcdFailure) in
            Etcd_RangeResponse(try ruling.result(), hasValues: hasValues, header(ruling.revision))
        }
    }

    @Sendable private func put(_ call: Call, _ request: Etcd_PutRequest) throws(EtcdFailure) {
        let question = try Question(Transaction(then: [try KeyOperation(request)]))
        answer(call, after: question) { [self] ruling throws(EtcdFailure) in
            Etcd_PutResponse(try ruling.result(), header(ruling.revision))
        }
    }

    @Sendable private func delete(
        _ call: Call, _ request: Etcd_DeleteRangeRequest
    ) throws(EtcdFailure) {
        let question = try Question(Transaction(then: [KeyOperation(request)]))
        answer(call, after: question) { [self] ruling throws(EtcdFailure) in
            Etcd_DeleteRangeResponse(try ruling.result(), header(ruling.revision))
        }
    }

    @Sendable private func transact(_ call: Call, _ request: Etcd_TxnRequest) throws(EtcdFailure) {
        let transaction = try Transaction(request)
        let question = try Question(
            transaction, isSerializable: transaction.isReadOnly && request.isSerializable)
        answer(call, after: question) { [self] ruling throws(EtcdFailure) -> Etcd_TxnResponse in
            let (succeeded, results) = try ruling.transaction()
            let branch = succeeded ? transaction.success : transaction.failure
            let header = header(ruling.revision)
            var response = Etcd_TxnResponse()
            response.header = header
            response.succeeded = succeeded
            response.responses = zip(results, branch).map { Etcd_ResponseOp($0, of: $1, header) }
            return response
        }
    }
}
