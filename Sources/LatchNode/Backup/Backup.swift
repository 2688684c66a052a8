package import LatchCoding
package import LatchMachine
import PeerTransport
package import RaftCore

/// The state of a whole cluster at one index, as a file. `Docs/Internals/Storage.md` describes the
/// layout.
package struct Backup: Sendable {
    /// The cluster's name.
    package let cluster: String
    /// The digest of the cluster's first members. Another one means another life of the cluster.
    package let life: UInt64
    /// The version of the program that wrote the file.
    package let version: String
    /// The wall clock of the node that wrote the file, in milliseconds since 1970.
    package let takenAtMilliseconds: UInt64
    /// The rolling digest of the machine.
    package let digest: UInt64
    package let snapshot: Snapshot

    package init(
        cluster: String, life: UInt64, version: String, takenAtMilliseconds: UInt64, digest: UInt64,
        snapshot: Snapshot
    ) {
        self.cluster = cluster
        self.life = life
        self.version = version
        self.takenAtMilliseconds = takenAtMilliseconds
        self.digest = digest
        self.snapshot = snapshot
    }

    /// The last entry in the backup.
    package var position: LogPosition {
        LogPosition(index: snapshot.lastIncludedIndex, term: snapshot.lastIncludedTerm)
    }

    package static let magic: [UInt8] = Array("LATCHBAK".utf8)
    private static let end: [UInt8] = Array("LATCHEND".utf8)
    private static let format: UInt16 = 1
    private static let blockBytes = 1 << 20
    private static let maximumHeaderBytes = 64 << 10

    /// The largest file, in bytes.
    package static let maximumBytes = Snapshot.maximumBytes + Snapshot.maximumBytes >> 10

    // MARK: Writing

    /// The file in parts of little more than 1 MiB. Takes time in proportion to the state.
    package func encoded() -> [[UInt8]] {
        var header = ByteWriter(reservingCapacity: 1_024)
        header.write(cluster)
        header.write(life)
        header.write(version)
        header.write(takenAtMilliseconds)
        header.write(digest)
        header.write(snapshot.lastIncludedIndex.rawValue)
        header.write(snapshot.lastIncludedTerm.rawValue)
        header.writeBlob(snapshot.configuration.encoded())
        return Self.file(header: header.bytes, state: snapshot.data)
    }

    /// Puts header and state into a file with its checksums.
    static func file(header: [UInt8], state: [UInt8]) -> [[UInt8]] {
        var whole = CRC32C()
        var parts: [[UInt8]] = []
        func add(_ writer: ByteWriter) {
            whole.update(writer.bytes)
            parts.append(writer.bytes)
        }
        var start = ByteWriter(reservingCapacity: header.count + 30)
        start.writeRaw(magic)
        start.write(format)
        start.writeBlob(header)
        start.write(UInt64(state.count))
        start.write(CRC32C.checksum(start.bytes))
        add(start)
        var rest = state[...]
        while !rest.isEmpty {
            var block = ByteWriter(reservingCapacity: min(rest.count, blockBytes) + 4)
            block.writeRaw(Array(rest.prefix(blockBytes)))
            block.write(CRC32C.checksum(block.bytes))
            add(block)
            rest = rest.dropFirst(blockBytes)
        }
        var last = ByteWriter(reservingCapacity: 12)
        last.writeRaw(end)
        last.write(whole.value)
        parts.append(last.bytes)
        return parts
    }

    // MARK: Reading

    /// Whether a file that begins with `bytes` claims to be a backup.
    package static func isBackup(_ bytes: some Sequence<UInt8>) -> Bool {
        bytes.starts(with: magic)
    }

    /// Reads a file. Verifies every checksum, but not the state: see ``machine(limits:)``.
    ///
    /// - Throws: If the file is cut, damaged or of another format.
    package init(decoding file: [UInt8]) throws(DecodingFailure) {
        self = try ByteReader.withReader(over: file) { reader throws(DecodingFailure) in
            let (header, size) = try Self.readHeader(of: file, from: &reader)
            let state = try Self.readState(bytes: size, of: file, from: &reader)
            return try ByteReader.withReader(over: header) { reader throws(DecodingFailure) in
                try Backup(from: &reader, state: state)
            }
        }
    }

    private static func readHeader(
        of file: [UInt8], from reader: inout ByteReader
    ) throws(DecodingFailure) -> (header: [UInt8], stateBytes: Int) {
        guard isBackup(file) else {
            throw .invalid(field: "file", reason: "it is no backup of latchd")
        }
        _ = try reader.readRaw(count: magic.count, "magic")
        let format = try reader.read(UInt16.self, "format")
        guard format == Self.format else {
            throw .invalid(
                field: "format", reason: "\(format) is not known here; use a newer latchd")
        }
        let header = try reader.readBlob("header", limit: maximumHeaderBytes)
        let size = try reader.read(UInt64.self, "size of the state")
        try verify(file[..<(file.count - reader.remaining)], "header", from: &reader)
        guard size <= Snapshot.maximumBytes else {
            throw .tooLong(
                field: "size of the state", length: size, limit: Snapshot.maximumBytes)
        }
        return (header, Int(size))
    }

    private static func readState(
        bytes size: Int, of file: [UInt8], from reader: inout ByteReader
    ) throws(DecodingFailure) -> [UInt8] {
        let blocks = (size + blockBytes - 1) / blockBytes
        let needed = size + 4 * blocks + end.count + 4
        guard reader.remaining >= needed else {
            throw .truncated(field: "file", needed: needed, available: reader.remaining)
        }
        var state: [UInt8] = []
        state.reserveCapacity(size)
        while state.count < size {
            let start = file.count - reader.remaining
            let block = try reader.readRaw(count: min(blockBytes, size - state.count), "block")
            state.append(contentsOf: block)
            try verify(file[start..<(start + block.count)], "block", from: &reader)
        }
        guard try reader.readRaw(count: end.count, "end").elementsEqual(end) else {
            throw .invalid(field: "end", reason: "its mark is missing")
        }
        try verify(file[..<(file.count - reader.remaining - end.count)], "file", from: &reader)
        return state
    }

    /// Reads a checksum and compares it with that of `bytes`.
    private static func verify(
        _ bytes: ArraySlice<UInt8>, _ field: String, from reader: inout ByteReader
    ) throws(DecodingFailure) {
        let computed = bytes.withUnsafeBytes { CRC32C.checksum($0) }
        let stored = try reader.read(UInt32.self, "checksum")
        guard stored == computed else {
            throw .checksumMismatch(
                field: "\(field) at byte \(bytes.startIndex)", stored: stored, computed: computed)
        }
    }

    private init(from reader: inout ByteReader, state: [UInt8]) throws(DecodingFailure) {
        cluster = try reader.readString("cluster", limit: 64)
        life = try reader.read(UInt64.self, "life")
        version = try reader.readString("version", limit: 256)
        takenAtMilliseconds = try reader.read(UInt64.self, "time")
        digest = try reader.read(UInt64.self, "digest")
        let index = LogIndex(try reader.read(UInt64.self, "index"))
        let term = Term(try reader.read(UInt64.self, "term"))
        guard term.rawValue < WireLimits.largestNumber else {
            throw .invalid(field: "term", reason: "\(term) is no term of latchd")
        }
        let configuration = try ClusterConfiguration(
            decoding: try reader.readBlob("members", limit: Self.maximumHeaderBytes))
        guard configuration.level <= ClusterConfiguration.newestLevel else {
            throw .invalid(
                field: "cluster version",
                reason: "\(configuration.level) is not known here; use a newer latchd"
            )
        }
        snapshot = Snapshot(
            lastIncludedIndex: index, lastIncludedTerm: term, configuration: configuration,
            data: state)
    }

    /// The machine of the backup, with all its invariants checked.
    package func machine(limits: Limits = .standard) throws(DecodingFailure) -> LatchMachine {
        let machine = try LatchMachine(restoring: snapshot, limits: limits)
        guard machine.digest == digest else {
            throw .invalid(field: "digest", reason: "it is not that of the state")
        }
        try machine.requireSound()
        return machine
    }
}

/// A node's state at one index. It takes constant time, and another thread can encode it.
package struct MachineCopy: Sendable {
    package let position: LogPosition
    package let configuration: ClusterConfiguration
    package let latches: Int
    package let sessions: Int
    package let digest: UInt64
    /// The node's wall clock, in milliseconds since 1970.
    package let takenAtMilliseconds: UInt64
    /// As in ``LocalView/ageMilliseconds``.
    package let ageMilliseconds: UInt64?
    private let image: SnapshotImage

    init(of node: LatchNode, at now: Instant) {
        let machine = node.machine
        position = LogPosition(
            index: LogIndex(machine.lastApplied), term: node.committed.lastAppliedTerm)
        configuration = node.raft.log.configuration(at: position.index)
        latches = machine.primitiveCount
        sessions = machine.sessionCount
        digest = machine.digest
        takenAtMilliseconds = node.settings.wallClock()
        ageMilliseconds = node.age(at: now)
        image = machine.snapshotImage()
    }

    /// Encodes the copy as a backup. Takes time in proportion to the state.
    package func backup(cluster: String, life: UInt64, version: String) -> Backup {
        Backup(
            cluster: cluster, life: life, version: version,
            takenAtMilliseconds: takenAtMilliseconds, digest: digest,
            snapshot: Snapshot(
                lastIncludedIndex: position.index, lastIncludedTerm: position.term,
                configuration: configuration, data: image.encoded()))
    }
}
