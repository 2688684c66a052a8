import GRPCEdge
import LatchCoding
import LatchMachine
import LatchNode
import LatchService
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import Sockets
import Stage
import StatusSite

/// Runs lock cycles through three nodes in memory, the same ones in every run. `counts.py` counts
/// their instructions.
@main
struct LatchCount {
    struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    private let loop = EmbeddedEventLoop()
    private var nodes: [LatchNode] = []
    private var disks: [StageDisk] = []
    private var wires: [Wire] = []
    private var servers: [GRPCServer] = []
    private var connections: [ClientConnection] = []

    static func main() throws {
        let numbers = CommandLine.arguments.dropFirst().map { Int($0) ?? 0 }
        guard numbers.count == 3, numbers.allSatisfy({ $0 > 0 }) else {
            throw Failure(description: "usage: latchcount CLIENTS LATCHES CYCLES")
        }
        var run = try LatchCount()
        let latches = (0..<numbers[1]).map {
            PrimitiveName(namespace: "bench", name: "a1b2c3-order-\($0)")
        }
        try run.connect(clients: numbers[0], to: latches)
        try run.pass { run.cycles >= numbers[2] / 2 }
        print(try run.countedCycles(numbers[2]))
        let cycles = run.cycles
        try run.pass(rounds: 100) {
            run.nodes.allSatisfy { node in
                latches.reduce(0) { $0 + (node.machine.view($1)?.head.term ?? 0) } >= cycles
            }
        }
    }

    private init() throws {
        let links = (1...3).map { _ in StageLinks() }
        for (number, link) in zip(UInt16(1)..., links) {
            var settings = NodeSettings(member: number, of: 3)
            settings.introduce()
            settings.wallClock = { 1 << 40 }
            let disk = StageDisk()
            disk.isBusy = true
            let node = try LatchNode.staged(
                settings, on: loop, disk: disk, links: link, seed: UInt64(number))
            node.termObserver = TermMeter(after: 0)
            node.startOnLoop()
            nodes.append(node)
            disks.append(disk)
        }
        for (node, link) in zip(nodes, links) {
            for (peer, end) in zip(nodes, links) where peer !== node {
                let wire = Wire(from: node.settings.server, to: end)
                wires.append(wire)
                link.wires[peer.settings.server] = wire.send
                link.tell(.introduced(peer.settings.introduction))
                link.tell(.linkUp(peer.settings.server))
            }
        }
        try pass { [nodes] in nodes.allSatisfy { $0.status.readiness == .ready } }
    }

    /// The clients share up to 12 connections. These go to the nodes in turn, the leader first.
    private mutating func connect(clients: Int, to latches: [PrimitiveName]) throws {
        servers = nodes.sorted { $0.raft.role == .leader && $1.raft.role != .leader }.map {
            let service = LatchService(node: $0, cluster: "bench", version: "0", life: 1)
            return GRPCServer(methods: service.methods, settings: EdgeSettings(), group: loop) {
                fatalError("\($0)")
            }
        }
        connections = try (0..<min(clients, 12)).map {
            try ClientConnection(to: servers[$0 % 3], on: loop)
        }
        for number in 0..<clients {
            connections[number % 12].add("client-\(number)", for: latches[number % latches.count])
        }
    }

    private var cycles: Int { connections.reduce(0) { $0 + $1.cycles } }

    /// `counts.py` names this function to callgrind.
    @inline(never)
    func countedCycles(_ least: Int) throws -> Int {
        let before = cycles
        try pass { cycles >= before + least }
        return cycles - before
    }

    /// In each round all bytes arrive, and all writes end.
    private func pass(rounds: Int = 1_000_000, until isDone: () -> Bool) throws {
        for _ in 0..<rounds {
            if isDone() { return }
            for connection in connections { connection.sendRequests() }
            loop.run()
            for wire in wires { try wire.deliver() }
            for disk in disks { disk.finishWrites() }
            loop.advanceTime(by: .microseconds(500))
        }
        throw Failure(description: "the nodes make no progress")
    }
}

/// One direction between two nodes. It carries the bytes of the peer protocol.
private final class Wire {
    private let sender: ServerID
    private let receiver: StageLinks
    private var bytes = ByteBuffer()
    private var seals = (sent: FrameSeal.unbound, read: FrameSeal.unbound)
    private var assembler = FrameAssembler(limit: .max)

    init(from sender: ServerID, to receiver: StageLinks) {
        (self.sender, self.receiver) = (sender, receiver)
    }

    func send(_ frame: PeerFrame) { _ = bytes.write(frame, seal: &seals.sent) }

    func deliver() throws {
        guard bytes.readableBytes > 0 else { return }
        assembler.append(bytes)
        while case let frame?? = try assembler.next(seal: &seals.read, PeerFrame.decode) {
            receiver.tell(.received(frame, from: sender))
        }
        bytes.clear()
        receiver.tell(.batchEnded)
    }
}
