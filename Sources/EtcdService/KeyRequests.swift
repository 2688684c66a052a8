import GRPCEdge
import LatchMachine
import LatchServiceSupport

// Reads the requests of KV into the types of the state machine. The numbers of the fields are those
// of etcd/rpc.proto. Unknown fields are skipped, and the last of several values counts.

extension WireReader {
    fileprivate mutating func next() throws(EtcdFailure) -> Field? {
        do { return try read() } catch {
            throw .other(.invalidArgument, "latchd: the request is not a protobuf message")
        }
    }
}

extension ByteString {
    fileprivate init(_ bytes: UnsafeRawBufferPointer) { self.init([UInt8](bytes)) }
}

extension KeyOperation {
    /// Reads a RangeRequest. Clears `isSerializable` unless its answer may be old.
    init(range request: UnsafeRawBufferPointer, isSerializable: inout Bool) throws(EtcdFailure) {
        var (key, end) = (ByteString(), ByteString())
        var query = RangeQuery(KeyRange(key))
        var (direction, order): (Int64, Int64) = (0, 0)
        var (mayBeOld, isKeysOnly, isCountOnly) = (false, false, false)
        func maximum(_ revision: Int64) -> Revision {
            revision == 0 ? .max : Revision(clamping: revision)
        }
        var reader = WireReader(request)
        while let field = try reader.next() {
            switch field {
            case .bytes(1, let bytes): key = ByteString(bytes)
            case .bytes(2, let bytes): end = ByteString(bytes)
            case .number(3, let number): query.limit = UInt64(clamping: number)
            case .number(4, let number): query.revision = Revision(clamping: number)
            case .number(5, let number): direction = number
            case .number(6, let number): order = number
            case .number(7, let number): mayBeOld = number != 0
            case .number(8, let number): isKeysOnly = number != 0
            case .number(9, let number): isCountOnly = number != 0
            case .number(10, let number): query.minimumModRevision = Revision(clamping: number)
            case .number(11, let number): query.maximumModRevision = maximum(number)
            case .number(12, let number): query.minimumCreateRevision = Revision(clamping: number)
            case .number(13, let number): query.maximumCreateRevision = maximum(number)
            case .bytes, .number, .fixed: break
            }
        }
        guard let order = UInt8(exactly: order).flatMap(RangeQuery.Order.init),
            (0...2).contains(direction)
        else { throw .other(.invalidArgument, "etcdserver: invalid sort option") }
        query.range = KeyRange(key, end: end)
        (query.order, query.isDescending) = (order, direction == 2)
        query.detail = isCountOnly ? .count : isKeysOnly ? .keysOnly : .everything
        if !mayBeOld { isSerializable = false }
        self = .range(query)
    }

    /// Reads a PutRequest.
    init(put request: UnsafeRawBufferPointer) throws(EtcdFailure) {
        var (key, value) = (ByteString(), ByteString())
        var lease: KeyLeaseID = 0
        var (returnsPrevious, keepsValue, keepsLease) = (false, false, false)
        var reader = WireReader(request)
        while let field = try reader.next() {
            switch field {
            case .bytes(1, let bytes): key = ByteString(bytes)
            case .bytes(2, let bytes): value = ByteString(bytes)
            case .number(3, let number): lease = number
            case .number(4, let number): returnsPrevious = number != 0
            case .number(5, let number): keepsValue = number != 0
            case .number(6, let number): keepsLease = number != 0
            case .bytes, .number, .fixed: break
            }
        }
        guard !key.isEmpty else { throw .refused(.emptyKey) }
        guard !keepsValue || value.isEmpty else {
            throw .other(.invalidArgument, "etcdserver: value is provided")
        }
        guard !keepsLease || lease == 0 else {
            throw .other(.invalidArgument, "etcdserver: lease is provided")
        }
        self = .put(
            KeyPut(
                key, value: keepsValue ? nil : value, lease: keepsLease ? nil : lease,
                returnsPrevious: returnsPrevious))
    }

    /// Reads a DeleteRangeRequest.
    init(delete request: UnsafeRawBufferPointer) throws(EtcdFailure) {
        var (key, end, returnsPrevious) = (ByteString(), ByteString(), false)
        var reader = WireReader(request)
        while let field = try reader.next() {
            switch field {
            case .bytes(1, let bytes): key = ByteString(bytes)
            case .bytes(2, let bytes): end = ByteString(bytes)
            case .number(3, let number): returnsPrevious = number != 0
            case .bytes, .number, .fixed: break
            }
        }
        self = .delete(KeyRange(key, end: end), returnsPrevious: returnsPrevious)
    }
}

extension KeyComparison {
    /// Reads a Compare.
    fileprivate init(_ request: UnsafeRawBufferPointer) throws(EtcdFailure) {
        var (key, end, value) = (ByteString(), ByteString(), ByteString())
        var (relation, target, number): (Int64, Int64, Int64) = (0, 0, 0)
        // The fields 4 to 8 are alternatives, in the order of the targets.
        var side: UInt64 = 0
        var reader = WireReader(request)
        while let field = try reader.next() {
            switch field {
            case .number(1, let given): relation = given
            case .number(2, let given): target = given
            case .bytes(3, let bytes): key = ByteString(bytes)
            case .number(let field, let given) where (4...6).contains(field) || field == 8:
                (side, number, value) = (field, given, ByteString())
            case .bytes(7, let bytes): (side, number, value) = (7, 0, ByteString(bytes))
            case .bytes(64, let bytes): end = ByteString(bytes)
            case .bytes, .number, .fixed: break
            }
        }
        guard let target = UInt8(exactly: target).flatMap(Target.init),
            let relation = UInt8(exactly: relation).flatMap(Relation.init)
        else { throw .other(.invalidArgument, "latchd: a compare has an unknown target or result") }
        if side != 4 + UInt64(target.rawValue) { (number, value) = (0, ByteString()) }
        self.init(KeyRange(key, end: end), target, relation, number: number, value: value)
    }
}

/// A Txn, without the branch that latchd does not serve.
///
/// Such a branch is refused only if it is taken, because a client may learn from the other one that
/// it has lost its lock. It goes to the node without its operations, and so has no effect.
struct TxnRequest {
    private(set) var transaction: Transaction = Transaction()
    /// False if it has no operation, a read that must not be old, or a refusal.
    private(set) var isSerializable: Bool = true
    /// The answer for each branch that is left out.
    private(set) var refusals: (success: EtcdFailure?, failure: EtcdFailure?) = (nil, nil)

    init(_ request: UnsafeRawBufferPointer) throws(EtcdFailure) {
        // etcd counts before it looks at any operation.
        var counts: SIMD4<Int> = .zero
        var reader = WireReader(request)
        while let field = try reader.next() {
            if case .bytes(let list, _) = field, list <= 3 { counts[Int(list)] += 1 }
        }
        guard counts.max() <= Transaction.mostOperations else { throw .refused(.tooManyOperations) }
        if counts[2] + counts[3] == 0 { isSerializable = false }
        var (success, failure) = (Branch(room: counts[2]), Branch(room: counts[3]))
        reader = WireReader(request)
        while let field = try reader.next() {
            switch field {
            case .bytes(1, let bytes): transaction.comparisons.append(try KeyComparison(bytes))
            case .bytes(2, let bytes): try success.read(bytes, isSerializable: &isSerializable)
            case .bytes(3, let bytes): try failure.read(bytes, isSerializable: &isSerializable)
            case .bytes, .number, .fixed: break
            }
        }
        refusals = (try success.refusal(), try failure.refusal())
        if let refusal = refusals.success, refusals.failure != nil { throw refusal }
        if refusals.success != nil || refusals.failure != nil { isSerializable = false }
        if refusals.success == nil { transaction.success = success.operations }
        if refusals.failure == nil { transaction.failure = failure.operations }
    }
}

private struct Branch {
    private(set) var operations: [KeyOperation] = []
    private var hasTxn: Bool = false

    init(room: Int) { operations.reserveCapacity(room) }

    /// Reads a RequestOp.
    mutating func read(
        _ request: UnsafeRawBufferPointer, isSerializable: inout Bool
    ) throws(EtcdFailure) {
        var chosen: (kind: UInt64, request: UnsafeRawBufferPointer)?
        var reader = WireReader(request)
        while let field = try reader.next() {
            if case .bytes(let kind, let bytes) = field, kind <= 4 { chosen = (kind, bytes) }
        }
        // etcd has this text for an empty operation.
        guard let (kind, bytes) = chosen else { throw .refused(.keyNotFound) }
        switch kind {
        case 1: operations.append(try KeyOperation(range: bytes, isSerializable: &isSerializable))
        case 2: operations.append(try KeyOperation(put: bytes))
        case 3: operations.append(try KeyOperation(delete: bytes))
        default: hasTxn = true  // default: open set (numbers of fields)
        }
    }

    /// The refusal that only latchd has for the branch. Throws the mistakes that etcd refuses in
    /// either branch.
    func refusal() throws(EtcdFailure) -> EtcdFailure? {
        do throws(KeyRefusal) {
            try Transaction(then: operations).validate()
        } catch {
            guard !operations.contains(where: \.range.key.isEmpty) else {
                throw .refused(.emptyKey)
            }
            // etcd overlooks a deletion without an end.
            guard !Transaction.writesKeyTwice(operations.filter { $0.range.end.bytes != [0] })
            else { throw .refused(.duplicateKey) }
            return .refused(error)
        }
        guard hasTxn else { return nil }
        return .other(
            .unimplemented,
            "latchd: a Txn cannot contain a Txn; put all compares into the outer one")
    }
}
