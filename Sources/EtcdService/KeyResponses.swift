import LatchMachine

// Writes the responses of KV. The numbers of the fields are those of etcd/rpc.proto.
extension WireWriter {
    /// Writes a TxnResponse. Some clients read the revision from the header of an operation.
    mutating func write(
        _ results: [KeyResult], of branch: [KeyOperation], succeeded: Bool,
        _ header: Etcd_ResponseHeader
    ) {
        write(header)
        write(2, number: succeeded ? 1 : 0)
        for (result, operation) in zip(results, branch) {
            let field: UInt64 =
                switch operation {
                case .range: 1
                case .put: 2
                case .delete: 3
                }
            write(3) { $0.write(field) { $0.write(result, of: operation, header) } }
        }
    }

    /// Writes a RangeResponse, a PutResponse or a DeleteRangeResponse.
    mutating func write(
        _ result: KeyResult, of operation: KeyOperation, _ header: Etcd_ResponseHeader
    ) {
        write(header)
        switch operation {
        case .range(let query):
            write(2, result.pairs, hasValues: query.detail != .keysOnly)
            write(3, number: result.hasMore ? 1 : 0)
            write(4, number: UInt64(result.count))
        case .put:
            write(2, result.pairs)
        case .delete:
            write(2, number: UInt64(result.count))
            write(3, result.pairs)
        }
    }

    private mutating func write(_ header: Etcd_ResponseHeader) {
        write(1) {
            $0.write(1, number: header.clusterID)
            $0.write(2, number: header.memberID)
            $0.write(3, number: UInt64(bitPattern: header.revision))
            $0.write(4, number: header.raftTerm)
        }
    }

    private mutating func write(_ field: UInt64, _ pairs: [KeyValue], hasValues: Bool = true) {
        for pair in pairs {
            write(field) {
                $0.write(1, bytes: pair.key.bytes)
                $0.write(2, number: pair.createRevision)
                $0.write(3, number: pair.modRevision)
                $0.write(4, number: pair.version)
                if hasValues { $0.write(5, bytes: pair.value.bytes) }
                $0.write(6, number: UInt64(bitPattern: pair.lease))
            }
        }
    }
}
