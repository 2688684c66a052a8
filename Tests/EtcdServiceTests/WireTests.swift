import Foundation
import GRPCEdge
import LatchMachine
import SwiftProtobuf
import Testing

@testable import EtcdService

@Suite("etcd's API: the own codec of KV agrees with SwiftProtobuf")
struct WireTests {
    private func read(_ bytes: [UInt8]) -> TxnRequest? {
        bytes.withUnsafeBytes { try? TxnRequest($0) }
    }

    private let range = KeyRange(ByteString("a"), end: ByteString("b"))

    private let request = Etcd_TxnRequest.with { request in
        let sides: [(Etcd_Compare.CompareTarget, Etcd_Compare.OneOf_TargetUnion)] = [
            (.version, .version(1)), (.create, .createRevision(.max)), (.mod, .modRevision(-3)),
            (.value, .value("v".bytes)), (.lease, .lease(.min)), (.create, .version(7)),
            (.lease, .value("v".bytes)),
        ]
        request.compare = sides.map { target, side in
            .with {
                ($0.key, $0.rangeEnd, $0.result) = ("a".bytes, "b".bytes, .less)
                ($0.target, $0.targetUnion) = (target, side)
            }
        }
        let range = Etcd_RangeRequest.with {
            ($0.key, $0.rangeEnd, $0.limit, $0.revision) = ("a".bytes, "b".bytes, 300, 4)
            ($0.sortOrder, $0.sortTarget, $0.keysOnly) = (.descend, .mod, true)
            ($0.minModRevision, $0.maxModRevision) = (10, 11)
            ($0.minCreateRevision, $0.maxCreateRevision) = (12, 13)
        }
        let put = Etcd_PutRequest.with {
            ($0.key, $0.value, $0.lease, $0.prevKv) = ("k".bytes, Data(count: 200), -1, true)
        }
        let touch = Etcd_PutRequest.with {
            ($0.key, $0.value, $0.ignoreLease) = ("k".bytes, "v".bytes, true)
        }
        let move = Etcd_PutRequest.with {
            ($0.key, $0.lease, $0.ignoreValue) = ("m".bytes, 2, true)
        }
        let count = Etcd_RangeRequest.with { ($0.key, $0.countOnly) = ("k".bytes, true) }
        let delete = Etcd_DeleteRangeRequest.with {
            ($0.key, $0.rangeEnd, $0.prevKv) = ("a".bytes, "b".bytes, true)
        }
        request.success = [.with { $0.requestRange = range }, .with { $0.requestPut = put }]
        request.failure = [
            .with { $0.requestPut = touch }, .with { $0.requestPut = move },
            .with { $0.requestRange = count }, .with { $0.requestDeleteRange = delete },
        ]
    }

    @Test("every field of a request arrives")
    func fields() throws {
        var query = RangeQuery(range)
        (query.limit, query.revision, query.order) = (300, 4, .modRevision)
        (query.isDescending, query.detail) = (true, .keysOnly)
        (query.minimumModRevision, query.maximumModRevision) = (10, 11)
        (query.minimumCreateRevision, query.maximumCreateRevision) = (12, 13)
        let (key, zeros) = (ByteString("k"), ByteString(Array(repeating: 0, count: 200)))
        var count = RangeQuery(KeyRange(key))
        count.detail = .count
        let expected = Transaction(
            if: [
                KeyComparison(range, .version, .less, number: 1),
                KeyComparison(range, .createRevision, .less, number: .max),
                KeyComparison(range, .modRevision, .less, number: -3),
                KeyComparison(range, .value, .less, value: ByteString("v")),
                KeyComparison(range, .lease, .less, number: .min),
                // The side of another target counts as 0.
                KeyComparison(range, .createRevision, .less), KeyComparison(range, .lease, .less),
            ],
            then: [
                .range(query), .put(KeyPut(key, value: zeros, lease: -1, returnsPrevious: true)),
            ],
            else: [
                .put(KeyPut(key, value: ByteString("v"), lease: nil)),
                .put(KeyPut(ByteString("m"), value: nil, lease: 2)), .range(count),
                .delete(range, returnsPrevious: true),
            ]
        )
        #expect(read(try request.serializedBytes())?.transaction == expected)
    }

    @Test("a Txn of reads may be old only if it has some, and all of them may")
    func serializable() throws {
        for (flags, mayBeOld) in [([], false), ([true, true], true), ([true, false], false)] {
            var request = Etcd_TxnRequest()
            request.failure = flags.map { flag in
                .with { ($0.requestRange.key, $0.requestRange.serializable) = ("k".bytes, flag) }
            }
            #expect(read(try request.serializedBytes())?.isSerializable == mayBeOld)
        }
    }

    @Test("unknown fields of every type are skipped")
    func unknownFields() throws {
        let known: [UInt8] = try request.serializedBytes()
        let unknown: [UInt8] =
            [0x48, 0x81, 0x01] + [0x51, 1, 2, 3, 4, 5, 6, 7, 8] + [0x5A, 2, 0xFF, 0xFF]
            + [0x65, 1, 2, 3, 4] + [0x08, 1]
        let expected = try #require(read(known)?.transaction)
        #expect(read(unknown + known + unknown)?.transaction == expected)
    }

    @Test("a request that is cut or malformed is refused when SwiftProtobuf refuses it")
    func malformed() throws {
        let whole: [UInt8] = try request.serializedBytes()
        let endless = [UInt8](repeating: 0xFF, count: 9)
        let odd: [[UInt8]] = [
            [0x00, 0x00], [0x0A] + endless + [0x01], [0x48] + endless + [0xFF, 0x01], [0x4C],
            [0x4E, 0], [0x51, 1], [0x65, 1],
        ]
        for bytes in odd + whole.indices.map({ Array(whole[..<$0]) }) {
            let isMessage = (try? Etcd_TxnRequest(serializedBytes: bytes)) != nil
            #expect((read(bytes) != nil) == isMessage, "\(bytes)")
        }
    }

    @Test(
        "a response has the bytes of the generated code, around each size of a length",
        arguments: [0...200, 16_250...16_400])
    func responses(sizes: ClosedRange<Int>) throws {
        let header = Etcd_ResponseHeader.with {
            ($0.clusterID, $0.memberID, $0.revision, $0.raftTerm) = (.max, 2, 1 << 40, 128)
        }
        var keysOnly = RangeQuery(range)
        keysOnly.detail = .keysOnly
        let branch: [KeyOperation] = [
            .range(RangeQuery(range)), .range(keysOnly),
            .put(KeyPut(range.key, value: nil, lease: nil)), .delete(range),
        ]
        for size in sizes {
            let pair = KeyValue(
                range.key, value: ByteString(Array(repeating: 7, count: size)), createRevision: 3,
                modRevision: 300, version: 5, lease: Int64(size - 1))
            let result = KeyResult(pairs: [pair], count: size % 3, hasMore: size.isMultiple(of: 2))
            var found = Etcd_RangeResponse.with {
                ($0.header, $0.kvs) = (header, [Etcd_KeyValue(pair)])
                ($0.count, $0.more) = (Int64(result.count), result.hasMore)
            }
            var expected = Etcd_TxnResponse.with { ($0.header, $0.succeeded) = (header, size > 9) }
            expected.responses = Array(repeating: Etcd_ResponseOp(), count: 4)
            expected.responses[0].responseRange = found
            found.kvs[0].value = Data()
            expected.responses[1].responseRange = found
            expected.responses[2].responsePut = .with {
                ($0.header, $0.prevKv) = (header, Etcd_KeyValue(pair))
            }
            expected.responses[3].responseDeleteRange = .with {
                ($0.header, $0.deleted, $0.prevKvs) = (header, found.count, [Etcd_KeyValue(pair)])
            }
            let written = WireWriter.message {
                $0.write(
                    Array(repeating: result, count: 4), of: branch, succeeded: size > 9, header)
            }
            #expect(written.bytes == FramedMessage(prefixing: try expected.serializedBytes()).bytes)
        }
    }
}
