/// One entry for bytes from outside: from a peer, a client, a disk or a configuration file.
///
/// The fuzzer runs these functions with new inputs, and the tests run them with the inputs that it
/// has found.
package enum FuzzTarget: String, CaseIterable, Sendable {
    /// A frame's type and body.
    case peerFrame
    /// A script for a whole connection of a peer: see ``PeerSession``.
    case peerSession
    /// A message number and the bytes of a gRPC message.
    case clientRequest
    /// Requests of etcd's API, each after the number of its method and its length.
    case etcdCalls
    /// The size of the pieces, and a client's bytes for the JSON gateway.
    case gateway
    /// The bytes of a client's HTTP/2 connection: see ``HTTP2Connection``.
    case http2
    /// A stranger's bytes in a TLS connection: see ``TLSConnection``.
    case tls
    /// A YAML file.
    case configuration
    /// A snapshot without its checksum, which is added.
    case snapshot
    /// The header of a backup after its length (16 bits), then its state. Checksums are added.
    case backup
    /// Log records, each after its length, applied one after the other.
    case logRecord
    /// First index, count and bytes of a row of the log.
    case logRun

    /// Runs one input. It may be refused, but must not trap. An accepted input must keep a promise.
    ///
    /// - Throws: The broken promise.
    package func run(_ input: [UInt8]) throws(FuzzFinding) {
        switch self {
        case .peerFrame: try fuzzPeerFrame(input)
        case .peerSession: try PeerSession.run(input)
        case .clientRequest: try fuzzClientRequest(input)
        case .etcdCalls: try fuzzEtcdCalls(input)
        case .gateway: try fuzzGateway(input)
        case .http2: try HTTP2Connection.run(input)
        case .tls: try TLSConnection.run(input)
        case .configuration: try fuzzConfiguration(input)
        case .snapshot: try fuzzSnapshot(input)
        case .backup: try fuzzBackup(input)
        case .logRecord: try fuzzLogRecords(input)
        case .logRun: try fuzzLogRun(input)
        }
    }

    /// Valid inputs to start from.
    package var seeds: [[UInt8]] {
        switch self {
        case .peerFrame: peerFrameSeeds
        case .peerSession: PeerSession.seeds
        case .clientRequest: clientRequestSeeds
        case .etcdCalls: etcdCallSeeds
        case .gateway: gatewaySeeds
        case .http2: HTTP2Connection.seeds
        case .tls: TLSConnection.seeds
        case .configuration: configurationSeeds
        case .snapshot: snapshotSeeds
        case .backup: backupSeeds
        case .logRecord: logRecordSeeds
        case .logRun: logRunSeeds
        }
    }
}

/// A broken promise, as text.
package struct FuzzFinding: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

/// Takes an input apart. Missing bytes read as zero.
struct InputReader {
    private var rest: ArraySlice<UInt8>

    init(_ input: [UInt8]) { rest = input[...] }

    var isEmpty: Bool { rest.isEmpty }

    mutating func byte() -> UInt8 { rest.popFirst() ?? 0 }

    mutating func number<Value: FixedWidthInteger>(_ type: Value.Type = Value.self) -> Value {
        var value: Value = 0
        for _ in 0..<(Value.bitWidth / 8) { value = value << 8 | Value(truncatingIfNeeded: byte()) }
        return value
    }

    /// Returns at most `count` bytes.
    mutating func bytes(_ count: Int) -> [UInt8] {
        let part = Array(rest.prefix(count))
        rest = rest.dropFirst(count)
        return part
    }

    mutating func remaining() -> [UInt8] { bytes(rest.count) }
}

/// Returns the big-endian bytes of a number.
func bigEndianBytes(_ value: some FixedWidthInteger) -> [UInt8] {
    withUnsafeBytes(of: value.bigEndian) { Array($0) }
}
