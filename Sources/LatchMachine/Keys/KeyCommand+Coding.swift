import LatchCoding

extension KeyCommand {
    /// The first byte of an encoded command. They continue the codes of ``Command``.
    enum Code: UInt8 {
        case grant = 30
        case revoke = 31
        case renew = 32
        case transact = 33
        case longGrant = 34
    }

    func write(to sink: inout some FieldSink) {
        switch self {
        case .grant(let id, let seconds, let isLong):
            sink.write((isLong ? Code.longGrant : .grant).rawValue)
            sink.write(signed: id)
            sink.write(seconds)
        case .revoke(let id):
            sink.write(Code.revoke.rawValue)
            sink.write(signed: id)
        case .renew(let id):
            sink.write(Code.renew.rawValue)
            sink.write(signed: id)
        case .transact(let transaction):
            sink.write(Code.transact.rawValue)
            sink.write(UInt32(transaction.comparisons.count))
            for comparison in transaction.comparisons { sink.write(comparison) }
            sink.write(transaction.success)
            sink.write(transaction.failure)
        }
    }

    init(_ code: Code, from reader: inout ByteReader) throws(DecodingFailure) {
        switch code {
        case .grant, .longGrant:
            self = .grant(
                try reader.readSigned("lease"), seconds: try reader.read(UInt64.self, "TTL"),
                isLong: code == .longGrant)
        case .revoke: self = .revoke(try reader.readSigned("lease"))
        case .renew: self = .renew(try reader.readSigned("lease"))
        case .transact:
            let comparisons = try reader.readArray(
                "comparisons", minimumBytesEach: 22, limit: Transaction.mostOperations
            ) { reader throws(DecodingFailure) in try reader.readComparison() }
            self = .transact(
                Transaction(
                    if: comparisons, then: try reader.readBranch(), else: try reader.readBranch()))
        }
    }
}

/// The first byte of an encoded ``KeyOperation``.
private enum OperationCode: UInt8 {
    case range = 1
    case put = 2
    case delete = 3
}

extension FieldSink {
    mutating func write(signed number: Int64) { write(UInt64(bitPattern: number)) }

    private mutating func write(_ range: KeyRange) {
        writeBlob(range.key.bytes)
        writeBlob(range.end.bytes)
    }

    fileprivate mutating func write(_ comparison: KeyComparison) {
        write(comparison.range)
        write(comparison.target.rawValue)
        write(comparison.relation.rawValue)
        write(signed: comparison.number)
        writeBlob(comparison.value.bytes)
    }

    fileprivate mutating func write(_ branch: [KeyOperation]) {
        write(UInt32(branch.count))
        for operation in branch {
            switch operation {
            case .range(let query):
                write(OperationCode.range.rawValue)
                write(query)
            case .put(let put):
                write(OperationCode.put.rawValue)
                writeBlob(put.key.bytes)
                write(put.value != nil)
                if let value = put.value { writeBlob(value.bytes) }
                write(put.lease != nil)
                if let lease = put.lease { write(signed: lease) }
                write(put.returnsPrevious)
            case .delete(let range, let returnsPrevious):
                write(OperationCode.delete.rawValue)
                write(range)
                write(returnsPrevious)
            }
        }
    }

    private mutating func write(_ query: RangeQuery) {
        write(query.range)
        write(query.limit)
        write(query.revision)
        write(query.order.rawValue)
        write(query.isDescending)
        write(query.detail.rawValue)
        write(query.minimumModRevision)
        write(query.maximumModRevision)
        write(query.minimumCreateRevision)
        write(query.maximumCreateRevision)
    }
}

extension ByteReader {
    mutating func readSigned(_ field: StaticString) throws(DecodingFailure) -> Int64 {
        Int64(bitPattern: try read(UInt64.self, field))
    }

    /// Reads a key or a value.
    mutating func readBytes(_ field: StaticString) throws(DecodingFailure) -> ByteString {
        ByteString(try readBlob(field, limit: Transaction.mostBytes))
    }

    private mutating func readCase<Case: RawRepresentable<UInt8>>(
        _ type: Case.Type, _ field: StaticString
    ) throws(DecodingFailure) -> Case {
        let raw = try read(UInt8.self, field)
        guard let known = Case(rawValue: raw) else {
            throw .invalid(field: "\(field)", reason: "\(raw) is not known")
        }
        return known
    }

    private mutating func readKeyRange() throws(DecodingFailure) -> KeyRange {
        KeyRange(
            try readBytes("key"),
            end: ByteString(try readBlob("end of range", limit: Transaction.mostBytes + 1)))
    }

    fileprivate mutating func readComparison() throws(DecodingFailure) -> KeyComparison {
        KeyComparison(
            try readKeyRange(), try readCase(KeyComparison.Target.self, "target"),
            try readCase(KeyComparison.Relation.self, "relation"), number: try readSigned("number"),
            value: try readBytes("value"))
    }

    fileprivate mutating func readBranch() throws(DecodingFailure) -> [KeyOperation] {
        try readArray("operations", minimumBytesEach: 8, limit: Transaction.mostOperations) {
            reader throws(DecodingFailure) in try reader.readOperation()
        }
    }

    private mutating func readOperation() throws(DecodingFailure) -> KeyOperation {
        switch try readCase(OperationCode.self, "operation") {
        case .range: return .range(try readQuery())
        case .put:
            return .put(
                KeyPut(
                    try readBytes("key"),
                    value: try readBool("has value") ? try readBytes("value") : nil,
                    lease: try readBool("has lease") ? try readSigned("lease") : nil,
                    returnsPrevious: try readBool("returns previous")))
        case .delete:
            return .delete(try readKeyRange(), returnsPrevious: try readBool("returns previous"))
        }
    }

    private mutating func readQuery() throws(DecodingFailure) -> RangeQuery {
        var query = RangeQuery(try readKeyRange())
        query.limit = try read(UInt64.self, "limit")
        query.revision = try read(UInt64.self, "revision")
        query.order = try readCase(RangeQuery.Order.self, "order")
        query.isDescending = try readBool("is descending")
        query.detail = try readCase(RangeQuery.Detail.self, "detail")
        query.minimumModRevision = try read(UInt64.self, "minimum mod revision")
        query.maximumModRevision = try read(UInt64.self, "maximum mod revision")
        query.minimumCreateRevision = try read(UInt64.self, "minimum create revision")
        query.maximumCreateRevision = try read(UInt64.self, "maximum create revision")
        return query
    }
}

// Keys count by their revisions, because their bytes are already in the digest with their records.
extension RollingDigest {
    mutating func writeBlob(_ blob: [UInt8]) { blob.withUnsafeBytes { write($0) } }

    mutating func write(events: [KeyEvent]) {
        write(60)
        for event in events {
            write(event.previous?.modRevision ?? 0)
            write(event.current?.version ?? 0)
        }
    }

    mutating func write(keyAnswer answer: KeyAnswer) {
        switch answer {
        case .done: write(61)
        case .alive(let id, let seconds):
            write(62)
            write(id)
            write(seconds)
        case .transacted(let succeeded, let results):
            write(63)
            write(succeeded)
            for result in results {
                write(result.count)
                write(result.hasMore)
                for pair in result.pairs { write(pair.modRevision) }
            }
        case .refused: write(64)
        // No command has these answers.
        case .timeToLive, .leases: break
        }
    }
}
