import LatchCoding
package import LatchNode
package import Logging
package import NIOCore
package import PeerTransport
package import RaftCore
package import RaftStorage
package import Sockets

// The parts under a real node that runs in memory. One thread uses all of them.

/// A disk that completes every write at once, unless it is busy.
package final class StageDisk: NodeDisk, @unchecked Sendable {
    package var isBusy = false { didSet { if !isBusy { finishWrites() } } }
    package var onWrite: ((Persist) -> Void)?
    private var unfinished: [Persist] = []
    private var onPersisted: (PersistID) -> Void = { _ in }

    package init() {}

    package func start(
        onPersisted: @escaping @Sendable (PersistID) -> Void,
        onFailure: @escaping @Sendable (StorageFailure) -> Void
    ) { self.onPersisted = onPersisted }

    package func persist(_ persist: Persist) {
        unfinished.append(persist)
        if !isBusy { finishWrites() }
    }

    package func finishWrites() {
        while !unfinished.isEmpty {
            let persist = unfinished.removeFirst()
            onWrite?(persist)
            onPersisted(persist.id)
        }
    }

    package func close() {}
}

/// Links to other nodes, or to peers that a test plays.
package final class StageLinks: PeerLinks {
    /// Whether the test plays all peers. Their frames then collect in `sent`.
    package var areUp = false
    package private(set) var sent: [(frame: PeerFrame, to: ServerID)] = []
    package private(set) var peers: [PeerTransport.Peer] = []
    /// The links that lead to other nodes.
    package var wires: [ServerID: (PeerFrame) -> Void] = [:]
    /// Gives the node an event.
    package fileprivate(set) var tell: (PeerEvent) -> Void = { _ in }

    package init() {}

    package func start() async throws {}
    package func shutdown() async {}
    package func flush() {}
    package func visit(_ nodes: [PeerTransport.Peer]) {}
    package func isConnected(_ server: ServerID) -> Bool { areUp || wires[server] != nil }
    package func connect(to peers: [PeerTransport.Peer], level: UInt8) { self.peers = peers }

    package func send(_ frame: PeerFrame, to server: ServerID) -> Bool {
        if areUp { sent.append((frame, server)) }
        return wires[server]?(frame) != nil || areUp
    }

    package func takeSent() -> [PeerFrame] {
        defer { sent = [] }
        return sent.map(\.frame)
    }
}

extension NodeSettings {
    /// The settings of one of the members 1 to `count`.
    package init(member number: UInt16 = 1, of count: UInt16) {
        let members = (1...count).map {
            Member(id: ServerID($0), peer: .loopback(port: 1), client: .loopback(port: 2))
        }
        self.init(server: ServerID(number), members: members)
    }

    /// Lets the node write its addresses and its disk into the log, as a real one does.
    package mutating func introduce() {
        introduction = members[Int(server.number) - 1]
        introduction.disk = 6 + UInt64(server.number)
    }
}

extension LatchNode {
    /// Makes a node, and does not start it.
    package static func staged(
        _ settings: NodeSettings, on loop: any EventLoop, disk: StageDisk = StageDisk(),
        links: StageLinks = StageLinks(), from recovered: PersistentState = PersistentState(),
        seed: UInt64 = 1, logger: Logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
        runInBackground: @escaping BackgroundRunner = { $0() },
        onHalt: @escaping @Sendable (HaltReason) -> Void = { fatalError("halted: \($0)") }
    ) throws -> LatchNode {
        try LatchNode(
            settings: settings, disk: disk, recovered: recovered, loop: loop, seed: seed,
            logger: logger, runners: (runInBackground, runInBackground), onHalt: onHalt
        ) {
            links.tell = $0
            return links
        }
    }
}

extension PeerFrame {
    /// A whole snapshot of server 2, which leads the snapshot's term.
    package static func snapshot(
        _ data: [UInt8], at last: LogPosition, of members: ClusterConfiguration
    ) -> PeerFrame {
        let chunk = InstallSnapshot(
            lastIncludedIndex: last.index, lastIncludedTerm: last.term, configuration: members,
            totalBytes: UInt64(data.count), checksum: CRC32C.checksum(data), offset: 0, chunk: data)
        return .raft(Message(from: ServerID(2), term: last.term, body: .installSnapshot(chunk)))
    }
}

extension Caller {
    package static func client(_ name: String) -> Caller {
        PeerIdentity(cluster: "test", .client(name)).map { .known($0) } ?? .nobody("")
    }
}
