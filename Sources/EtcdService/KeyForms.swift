import Foundation
import GRPCEdge
import LatchMachine
import SwiftProtobuf

// Conversions between etcd's messages and the types of the state machine.

extension ByteString {
    init(_ data: Data) { self.init([UInt8](data)) }

    var data: Data { Data(bytes) }
}

extension KeyRange {
    init(_ key: Data, _ end: Data) { self.init(ByteString(key), end: ByteString(end)) }
}

// MARK: - Requests

extension KeyOperation {
    init(_ request: Etcd_RangeRequest) throws(EtcdFailure) {
        guard
            let order = UInt8(exactly: request.sortTarget.rawValue).flatMap(RangeQuery.Order.init),
            Etcd_RangeRequest.SortOrder.allCases.contains(request.sortOrder)
        else { throw .other(.invalidArgument, "etcdserver: invalid sort option") }
        func maximum(_ revision: Int64) -> Revision {
            revision == 0 ? .max : Revision(clamping: revision)
        }
        var query = RangeQuery(KeyRange(request.key, request.rangeEnd))
        query.limit = UInt64(clamping: request.limit)
        query.revision = Revision(clamping: request.revision)
        query.order = order
        query.isDescending = request.sortOrder == .descend
        query.detail = request.countOnly ? .count : request.keysOnly ? .keysOnly : .everything
        query.minimumModRevision = Revision(clamping: request.minModRevision)
        query.maximumModRevision = maximum(request.maxModRevision)
        query.minimumCreateRevision = Revision(clamping: request.minCreateRevision)
        query.maximumCreateRevision = maximum(request.maxCreateRevision)
        self = .range(query)
    }

    init(_ request: Etcd_PutRequest) throws(EtcdFailure) {
        guard !request.key.isEmpty else { throw .refused(.emptyKey) }
        guard !request.ignoreValue || request.value.isEmpty else {
            throw .other(.invalidArgument, "etcdserver: value is provided")
        }
        guard !request.ignoreLease || request.lease == 0 else {
            throw .other(.invalidArgument, "etcdserver: lease is provided")
        }
        self = .put(
            KeyPut(
                ByteString(request.key),
                value: request.ignoreValue ? nil : ByteString(request.value),
                lease: request.ignoreLease ? nil : request.lease, returnsPrevious: request.prevKv))
    }

    init(_ request: Etcd_DeleteRangeRequest) {
        self = .delete(KeyRange(request.key, request.rangeEnd), returnsPrevious: request.prevKv)
    }

    fileprivate init(_ operation: Etcd_RequestOp) throws(EtcdFailure) {
        switch operation.request {
        case .requestRange(let request): try self.init(request)
        case .requestPut(let request): try self.init(request)
        case .requestDeleteRange(let request): self.init(request)
        case .requestTxn:
            throw .other(
                .unimplemented,
                "latchd: a Txn cannot contain a Txn; put all compares into the outer one")
        // etcd has this text for an empty operation.
        case nil: throw .refused(.keyNotFound)
        }
    }
}

extension KeyComparison {
    fileprivate init(_ compare: Etcd_Compare) throws(EtcdFailure) {
        guard let target = UInt8(exactly: compare.target.rawValue).flatMap(Target.init),
            let relation = UInt8(exactly: compare.result.rawValue).flatMap(Relation.init)
        else { throw .other(.invalidArgument, "latchd: a compare has an unknown target or result") }
        let number: Int64 =
            switch target {
            case .version: compare.version
            case .createRevision: compare.createRevision
            case .modRevision: compare.modRevision
            case .lease: compare.lease
            case .value: 0
            }
        self.init(
            KeyRange(compare.key, compare.rangeEnd), target, relation, number: number,
            value: target == .value ? ByteString(compare.value) : ByteString())
    }
}

extension Transaction {
    init(_ request: Etcd_TxnRequest) throws(EtcdFailure) {
        let longest = max(request.compare.count, request.success.count, request.failure.count)
        guard longest <= Self.mostOperations else { throw .refused(.tooManyOperations) }
        self.init(
            if: try request.compare.map { one throws(EtcdFailure) in try KeyComparison(one) },
            then: try request.success.map { one throws(EtcdFailure) in try KeyOperation(one) },
            else: try request.failure.map { one throws(EtcdFailure) in try KeyOperation(one) })
    }
}

extension Etcd_TxnRequest {
    /// Whether it has operations, and all are reads that may be old.
    var isSerializable: Bool {
        !(success.isEmpty && failure.isEmpty)
            && [success, failure].joined().allSatisfy(\.requestRange.serializable)
    }
}

// MARK: - Responses

extension Etcd_KeyValue {
    init(_ pair: KeyValue, hasValue: Bool = true) {
        self.init()
        key = pair.key.data
        createRevision = Int64(clamping: pair.createRevision)
        modRevision = Int64(clamping: pair.modRevision)
        version = Int64(clamping: pair.version)
        if hasValue { value = pair.value.data }
        lease = pair.lease
    }
}

extension Etcd_Event {
    init(_ event: KeyEvent, hasPrevious: Bool) {
        self.init()
        if let current = event.current {
            kv = Etcd_KeyValue(current)
        } else {
            type = .delete
            kv.key = event.key.data
            kv.modRevision = Int64(clamping: event.revision)
        }
        if hasPrevious, let previous = event.previous { prevKv = Etcd_KeyValue(previous) }
    }
}

extension Etcd_RangeResponse {
    init(_ result: KeyResult, hasValues: Bool, _ header: Etcd_ResponseHeader) {
        self.init()
        self.header = header
        kvs = result.pairs.map { Etcd_KeyValue($0, hasValue: hasValues) }
        more = result.hasMore
        count = Int64(result.count)
    }
}

extension Etcd_PutResponse {
    init(_ result: KeyResult, _ header: Etcd_ResponseHeader) {
        self.init()
        self.header = header
        if let previous = result.pairs.first { prevKv = Etcd_KeyValue(previous) }
    }
}

extension Etcd_DeleteRangeResponse {
    init(_ result: KeyResult, _ header: Etcd_ResponseHeader) {
        self.init()
        self.header = header
        deleted = Int64(result.count)
        prevKvs = result.pairs.map { Etcd_KeyValue($0) }
    }
}

extension Etcd_ResponseOp {
    /// Some clients read the revision from this header, and not from that of the transaction.
    init(_ result: KeyResult, of operation: KeyOperation, _ header: Etcd_ResponseHeader) {
        self.init()
        switch operation {
        case .range(let query):
            responseRange = Etcd_RangeResponse(result, hasValues: query.detail != .keysOnly, header)
        case .put: responsePut = Etcd_PutResponse(result, header)
        case .delete: responseDeleteRange = Etcd_DeleteRangeResponse(result, header)
        }
    }
}
