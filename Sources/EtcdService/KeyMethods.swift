import GRPCEdge
import LatchMachine

// `etcdserverpb.KV` and `etcdserverpb.Watch`. Each call of KV is one transaction.
extension EtcdService {
    var keyMethods: [Method] {
        let path = "/etcdserverpb.KV/"
        return [
            method(path + "Txn", reading: transact), method(path + "Range", reading: range),
            method(path + "DeleteRange", reading: delete), method(path + "Put", reading: put),
            stream("/etcdserverpb.Watch/Watch") { WatchStream($0, of: self) },
        ]
    }

    @Sendable private func range(_ call: Call, _ bytes: UnsafeRawBufferPointer) throws(EtcdFailure)
    {
        var isSerializable: Bool = true
        let operation = try KeyOperation(range: bytes, isSerializable: &isSerializable)
        try perform(operation, for: call, isSerializable: isSerializable)
    }

    @Sendable private func put(_ call: Call, _ bytes: UnsafeRawBufferPointer) throws(EtcdFailure) {
        try perform(try KeyOperation(put: bytes), for: call)
    }

    @Sendable private func delete(_ call: Call, _ bytes: UnsafeRawBufferPointer) throws(EtcdFailure)
    {
        try perform(try KeyOperation(delete: bytes), for: call)
    }

    private func perform(
        _ operation: KeyOperation, for call: Call, isSerializable: Bool = false
    ) throws(EtcdFailure) {
        let question = try Question(Transaction(then: [operation]), isSerializable: isSerializable)
        answer(call, framedAfter: question) { [self] ruling throws(EtcdFailure) in
            let result = try ruling.result()
            return WireWriter.message { $0.write(result, of: operation, header(ruling.revision)) }
        }
    }

    @Sendable private func transact(
        _ call: Call, _ bytes: UnsafeRawBufferPointer
    ) throws(EtcdFailure) {
        let request = try TxnRequest(bytes)
        let transaction: Transaction = request.transaction
        let question = try Question(transaction, isSerializable: request.isSerializable)
        answer(call, framedAfter: question) { [self] ruling throws(EtcdFailure) in
            let (succeeded, results) = try ruling.transaction()
            if let refusal = succeeded ? request.refusals.success : request.refusals.failure {
                throw refusal
            }
            let branch = succeeded ? transaction.success : transaction.failure
            return WireWriter.message {
                $0.write(results, of: branch, succeeded: succeeded, header(ruling.revision))
            }
        }
    }
}
