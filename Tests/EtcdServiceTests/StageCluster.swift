import EtcdService
import FaultyDisk
import Foundation
import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import Stage
import SwiftProtobuf
import Testing

@testable import LatchNode

/// Several stages on one clock, with links and disks in memory. Clients reach every node that runs.
final class StageCluster: @unchecked Sendable {
    /// One direction between two nodes.
    struct Link: Hashable {
        let from: Int
        let to: Int
    }

    let loop = EmbeddedEventLoop()
    let numbers: [Int]
    private(set) var running: [Int: EtcdStage] = [:]
    /// The links that carry nothing, and refuse nothing.
    var cut: Set<Link> = [] { didSet { rewire() } }
    /// The milliseconds that frames need on slow links.
    var delays: [Link: Int64] = [:]

    /// A stage lets time pass when it is freed, so all are kept.
    private var processes: [EtcdStage] = []
    private var disks: [Int: PersistentState] = [:]
    /// The number of the connection of each link. A frame gets lost with its connection.
    private var connections: [Link: Int] = [:]
    private var lastArrivals: [Link: NIODeadline] = [:]
    private let seed: UInt64
    private let change: (inout NodeSettings) -> Void

    /// Starts the nodes, and grants the leases 1 to `leases`.
    init(
        nodes: Int = 3, leases: Int64 = 4, seed: UInt64 = 1,
        _ change: @escaping (inout NodeSettings) -> Void = { _ in }
    ) throws {
        numbers = Array(1...nodes)
        self.seed = seed
        self.change = change
        for number in numbers { try start(number) }
        try awaitReadiness()
        for id in 1...leases {
            let request = Etcd_LeaseGrantRequest.with { ($0.id, $0.ttl) = (id, 3_600) }
            try finish(self[1].open("Lease/LeaseGrant").send(request))
        }
    }

    deinit {
        for number in numbers { kill(number) }
        pass(seconds: 10)
    }

    subscript(number: Int) -> EtcdStage {
        guard let stage = running[number] else { preconditionFailure("\(number) does not run") }
        return stage
    }

    var isReady: Bool { numbers.allSatisfy { running[$0]?.node.status.readiness == .ready } }
    var leader: Int { numbers.first { running[$0]?.node.raft.role == .leader } ?? 0 }
    var followers: [Int] { numbers.filter { $0 != leader } }
    var milliseconds: Int64 { Int64(loop.now.uptimeNanoseconds / 1_000_000) }

    /// The keys of a lock, oldest first, in the newest state that any node has had.
    func queue(_ name: String = "a") -> [String] {
        var query = RangeQuery(KeyRange(prefix: ByteString(name + "/")))
        query.order = .createRevision
        let newest = processes.max { $0.node.machine.lastApplied < $1.node.machine.lastApplied }
        let answer = newest?.node.machine.answer(
            KeyQuery.read(Transaction(then: [.range(query)])), for: nil)
        guard case .keyed(.transacted(_, let results), _)? = answer else { return [] }
        return results[0].pairs.map { String(decoding: $0.key.bytes, as: UTF8.self) }
    }

    // MARK: Time

    func pass(seconds: Double) { loop.advanceTime(by: .milliseconds(Int64(seconds * 1_000))) }

    /// Returns false if the condition does not come true in time.
    func passes(seconds: Int64 = 10, until condition: () -> Bool) -> Bool {
        let end = milliseconds + seconds * 1_000
        while !condition(), milliseconds < end { pass(seconds: 0.01) }
        return condition()
    }

    func awaitReadiness(sourceLocation: SourceLocation = #_sourceLocation) throws {
        let isInTime = passes { isReady }
        try #require(isInTime, sourceLocation: sourceLocation)
    }

    /// Waits for a call that must succeed.
    func finish(_ call: EtcdCall, sourceLocation: SourceLocation = #_sourceLocation) throws {
        _ = passes { call.end != nil }
        try #require(call.end == "0 ", sourceLocation: sourceLocation)
    }

    // MARK: Processes

    func start(_ number: Int) throws {
        let disk = StageDisk()
        disk.onWrite = { [weak self] in self?.disks[number, default: .init()].apply($0) }
        let stage = try EtcdStage(
            UInt16(number), of: UInt16(numbers.count), on: loop, disk: disk,
            from: disks[number] ?? .init(),
            seed: seed &* 1_000 &+ UInt64(processes.count)
        ) {
            // Heartbeats are most of the work. These times change none of the node's limits.
            $0.raft.heartbeatIntervalMilliseconds = 200
            $0.raft.electionTimeoutMilliseconds = 600...1_200
            change(&$0)
        }
        processes.append(stage)
        running[number] = stage
        rewire()
    }

    /// Ends a node as SIGTERM does.
    func stop(_ number: Int) {
        finish(self[number].service.retire(within: .seconds(1)))
        let promise = loop.makePromise(of: Void.self)
        self[number].node.retire(within: .milliseconds(1_500), completing: promise)
        finish(promise.futureResult)
        kill(number)
    }

    private func finish(_ step: EventLoopFuture<Void>) {
        nonisolated(unsafe) var isDone = false
        step.whenComplete { _ in isDone = true }
        let isInTime = passes(seconds: 2) { isDone }
        #expect(isInTime)
    }

    func kill(_ number: Int) {
        guard let stage = running.removeValue(forKey: number) else { return }
        stage.disk.isBusy = true
        stage.links.wires = [:]
        stage.dropCalls()
        stage.node.stopOnLoop()
        // This ends the timers of its conversations.
        _ = stage.service.retire(within: .zero)
        rewire()
    }

    // MARK: Links

    func links(from number: Int) -> Set<Link> {
        Set(numbers.filter { $0 != number }.map { Link(from: number, to: $0) })
    }

    func links(to number: Int) -> Set<Link> {
        Set(numbers.filter { $0 != number }.map { Link(from: $0, to: number) })
    }

    private func rewire() {
        for from in numbers {
            for to in numbers where to != from { rewire(Link(from: from, to: to)) }
        }
    }

    private func rewire(_ link: Link) {
        guard let sender = running[link.from] else { return }
        let peer = ServerID(UInt16(link.to))
        let receiver = cut.contains(link) ? nil : running[link.to]
        guard (receiver != nil) != sender.links.isConnected(peer) else { return }
        connections[link, default: 0] += 1
        guard let receiver else {
            sender.links.wires[peer] = nil
            sender.node.handle(.linkDown(peer))
            if !cut.contains(link) { sender.node.handle(.unreachable(peer)) }
            return
        }
        lastArrivals[link] = nil
        sender.links.wires[peer] = { [weak self] in self?.carry($0, over: link) }
        sender.node.handle(.introduced(receiver.node.settings.introduction))
        sender.node.handle(.linkUp(peer))
    }

    private func carry(_ frame: PeerFrame, over link: Link) {
        let connection = connections[link]
        let due = loop.now + .milliseconds(delays[link] ?? 2)
        let arrival = max(due, lastArrivals[link] ?? due)
        lastArrivals[link] = arrival
        loop.scheduleTask(deadline: arrival) { [weak self] in
            guard let self, connections[link] == connection, let node = running[link.to]?.node
            else { return }
            node.handle(.received(frame, from: ServerID(UInt16(link.from))))
            node.handle(.batchEnded)
        }
    }
}

/// Watches the keys under `name/` as Go's client does: it resumes behind what it has heard.
final class ResumingWatch {
    private(set) var call: EtcdCall?
    /// The keys of its events.
    private(set) var keys: [String] = []
    private(set) var emptyResponses = 0
    private(set) var isCompacted = false
    private let name: String
    private var next: Int64

    init(_ name: String, from start: Int64) { (self.name, next) = (name, start) }

    /// Reads the responses. Watches again at `stage` if the stream has ended.
    func goOn(at stage: EtcdStage?) throws {
        for response in try call?.read(Etcd_WatchResponse.self) ?? [] where !response.created {
            guard !response.canceled else {
                isCompacted = true
                continue
            }
            if response.events.isEmpty { emptyResponses += 1 }
            keys += response.events.map(\.kv.key.text)
            next = response.events.last.map { $0.kv.modRevision + 1 } ?? response.header.revision
        }
        guard call == nil || call?.end != nil, let stage else { return }
        call = stage.open("Watch/Watch").send(watchRequest(name + "/", name + "0", from: next))
    }
}
