import EtcdService
import Foundation
import LatchMachine
import SeededRandom
import SwiftProtobuf
import Testing

@testable import LatchNode

@Suite("etcd's API: waiters and observers under random faults")
struct RandomFaultTests {
    /// `LATCH_SEED` repeats one seed.
    private static let seeds: [UInt64] =
        ProcessInfo.processInfo.environment["LATCH_SEED"].flatMap { UInt64($0) }.map { [$0] }
        ?? Array(1...effort(short: 1, long: 60))

    @Test(
        "a lock has one holder, its queue moves, observers see the last leader, and no key stays",
        arguments: seeds)
    func schedule(seed: UInt64) throws {
        let story = try Story(seed: seed)
        do {
            try story.run()
        } catch {
            Issue.record("LATCH_SEED=\(seed): \(error)\n\(story.notes.joined(separator: "\n"))")
        }
    }
}

/// Clients take turns with the lock `a`, while one fault follows another.
private final class Story {
    private struct Violation: Error {
        let text: String
    }

    private enum Fault: CaseIterable {
        case inboundCut, outboundCut, fullCut, slowLinks, kill, stop, noQuorum, noNode
    }

    /// One client of the Lock service. Each of its attempts has a new lease, which never ends.
    private enum Client {
        case idle
        case waiting(lease: Int64, EtcdCall, node: Int, since: Int64, isRepeated: Bool)
        case pausing(lease: Int64)
        case holding(lease: Int64)
        case unlocking(lease: Int64, EtcdCall?)
    }

    private static let leases: Int64 = 80
    private let cluster: StageCluster
    private var chance: SplitMix
    private(set) var notes: [String] = []

    private var clients = [Client](repeating: .idle, count: 4)
    private var lastLease: Int64 = 0
    private var wins = 0
    /// After the last fault the clients only finish their attempts.
    private var isEnding = false
    /// The leases of the calls at each process, and those whose process has died. A dead node
    /// cannot delete a key, as in etcd.
    private var served: [Int: Set<Int64>] = [:]
    private var excused: Set<Int64> = []
    /// The calls that their clients have left, and whose cancellation is still to arrive.
    private var abandoned: [EtcdCall] = []
    private var shared: Set<Int64> = []
    /// The node that is cut off, and the moment from which no call may stay there.
    private var cutOff: (node: Int, deadline: Int64)?

    private let quiet = ResumingWatch("quiet", from: 1)
    private var observer: EtcdCall?
    private var observed = ""

    init(seed: UInt64) throws {
        chance = SplitMix(seed: seed)
        cluster = try StageCluster(leases: Self.leases, seed: seed) { $0.limits.keyEvents = 8 }
    }

    func run() throws {
        for _ in 0..<6 {
            try live(seconds: 1 + draw(below: 7))
            try suffer(Fault.allCases[draw(below: Fault.allCases.count)], at: 1 + draw(below: 3))
        }
        isEnding = true
        try live(seconds: 30)
        try require(
            clients.allSatisfy { if case .idle = $0 { true } else { false } }, "it is stuck")
        try require(cluster.queue().isEmpty, "a key is left behind")
        try require(wins >= 3, "only \(wins) calls have won")
        for name in ["a", "quiet"] { try cluster.finish(cluster[1].lock(name, lease: Self.leases)) }
        try live(seconds: 1)
        let hex = String(Self.leases, radix: 16)
        try require(observed == "a/" + hex, "the observer last saw '\(observed)'")
        try require(quiet.keys == ["quiet/" + hex], "the watch saw \(quiet.keys)")
        for call in [observer, quiet.call] { call?.cancel() }
        let watches = cluster.numbers.map { cluster[$0].node.watchers.keys.count }
        try require(watches == [0, 0, 0], "watches are left behind: \(watches)")
    }

    private func draw(below bound: Int) -> Int { Int(chance.next(below: UInt64(bound))) }

    private func note(_ text: String) { notes.append("\(cluster.milliseconds) ms: \(text)") }

    private func require(_ condition: Bool, _ text: @autoclosure () -> String) throws {
        if !condition { throw Violation(text: "\(text()); the queue is \(cluster.queue())") }
    }

    // MARK: Faults

    private func suffer(_ fault: Fault, at node: Int) throws {
        note("\(fault) at node \(node); node \(cluster.leader) leads")
        let (inbound, outbound) = (cluster.links(to: node), cluster.links(from: node))
        switch fault {
        case .inboundCut: cluster.cut = inbound
        case .outboundCut: cluster.cut = outbound
        case .fullCut: cluster.cut = inbound.union(outbound)
        case .slowLinks:
            let delay = Int64(200 + draw(below: 6_000))
            for link in draw(below: 2) == 0 ? inbound : outbound { cluster.delays[link] = delay }
        case .kill: kill([node])
        case .noQuorum: kill(cluster.numbers.filter { $0 != node })
        case .noNode: kill(cluster.numbers)
        case .stop:
            // The slow frames of an earlier fault must have arrived.
            try live(seconds: 7)
            let leases = served.removeValue(forKey: node) ?? []
            if !cluster.isReady { excused.formUnion(leases) }
            cluster.stop(node)
        }
        if !cluster.cut.isEmpty { cutOff = (node, cluster.milliseconds + 14_000) }
        try live(seconds: 1 + draw(below: 20))
        note("all is well again")
        (cluster.cut, cluster.delays, cutOff) = ([], [:], nil)
        for number in cluster.numbers where cluster.running[number] == nil {
            try cluster.start(number)
        }
    }

    private func kill(_ nodes: [Int]) {
        for node in nodes {
            excused.formUnion(served.removeValue(forKey: node) ?? [])
            cluster.kill(node)
        }
    }

    // MARK: Clients

    private func anyNode() -> Int? {
        let nodes = cluster.numbers.filter { cluster.running[$0] != nil }
        return nodes.isEmpty ? nil : nodes[draw(below: nodes.count)]
    }

    private func live(seconds: Int) throws {
        for step in 0..<10 * seconds {
            for number in clients.indices { clients[number] = try next(after: clients[number]) }
            try observe()
            if !abandoned.isEmpty, draw(below: 20) == 0 { abandoned.removeFirst().cancel() }
            if step.isMultiple(of: 10) { clearUp() }
            cluster.pass(seconds: 0.1)
        }
    }

    private func next(after client: Client) throws -> Client {
        switch client {
        case .idle:
            guard !isEnding, lastLease < Self.leases - 1, draw(below: 10) == 0 else {
                return client
            }
            lastLease += 1
            return lock(lastLease, isRepeated: false)
        case .pausing(let lease):
            return draw(below: 8) == 0 ? lock(lease, isRepeated: true) : client
        case .waiting(let lease, let call, let node, let since, let isRepeated):
            // Some calls are cancelled while their write is on its way.
            let patience = cluster.milliseconds - since <= 100 ? 6 : 200
            if !isEnding, draw(below: patience) == 0 { call.cancel() }
            if let end = call.end { return try after(end, of: lease, isRepeated: isRepeated) }
            if !isEnding, draw(below: 150) == 0 {
                // Two open calls then share the key, and the old one may win unheard.
                abandoned.append(call)
                shared.insert(lease)
                excused.insert(lease)
                return lock(lease, isRepeated: true)
            }
            if let cutOff, cutOff.node == node {
                let isLate = cluster.milliseconds > max(cutOff.deadline, since + 500)
                try require(!isLate, "\(key(lease)) sleeps on node \(node)")
            }
            return client
        case .holding(let lease):
            try require(
                cluster.queue().first == key(lease), "\(key(lease)) holds, and is not first")
            return draw(below: 15) == 0 ? .unlocking(lease: lease, nil) : client
        case .unlocking(let lease, let call):
            if call?.end == "0 " { return .idle }
            guard call == nil || call?.end != nil, let node = anyNode() else { return client }
            let request = Etcd_UnlockRequest.with { $0.key = key(lease).bytes }
            return .unlocking(lease: lease, cluster[node].open("Lock/Unlock").send(request))
        }
    }

    private func key(_ lease: Int64) -> String { "a/" + String(lease, radix: 16) }

    private func lock(_ lease: Int64, isRepeated: Bool) -> Client {
        guard let node = anyNode() else { return .pausing(lease: lease) }
        note("\(key(lease)) asks node \(node)")
        served[node, default: []].insert(lease)
        return .waiting(
            lease: lease, cluster[node].lock(lease: lease), node: node, since: cluster.milliseconds,
            isRepeated: isRepeated)
    }

    private func after(_ end: String, of lease: Int64, isRepeated: Bool) throws -> Client {
        note("\(key(lease)) hears '\(end)'")
        if end == "0 " {
            wins += 1
            try require(cluster.queue().first == key(lease), "\(key(lease)) wins, and is not first")
            return .holding(lease: lease)
        }
        let mayLoseKey = shared.contains(lease) && end.hasPrefix("10 ")
        try require(
            end == "reset" || end.hasPrefix("14 ") || mayLoseKey, "\(key(lease)) hears '\(end)'")
        if draw(below: 2) == 0 { return .pausing(lease: lease) }
        // A repetition may have won unheard. The key of a first call must go without any help.
        return isRepeated ? .unlocking(lease: lease, nil) : .idle
    }

    /// Deletes the first key if its node has died and its client has given up.
    private func clearUp() {
        let first = cluster.queue().first
        guard let lease = excused.first(where: { key($0) == first }), let node = anyNode() else {
            return
        }
        for client in clients {
            switch client {
            case .idle: continue
            case .waiting(let own, _, _, _, _), .pausing(let own), .holding(let own),
                .unlocking(let own, _):
                if own == lease { return }
            }
        }
        note("\(key(lease)) is cleared up")
        cluster[node].open("Lock/Unlock").send(
            Etcd_UnlockRequest.with { $0.key = key(lease).bytes })
    }

    private func observe() throws {
        let stage = anyNode().map { cluster[$0] }
        try quiet.goOn(at: stage)
        try require(!quiet.isCompacted, "the watch of a quiet range is compacted")
        if let last = try observer?.read(Etcd_LeaderResponse.self).last {
            observed = last.kv.key.text
        }
        guard observer == nil || observer?.end != nil, let stage else { return }
        observer = stage.open("Election/Observe").send(
            Etcd_LeaderRequest.with { $0.name = "a".bytes })
    }
}
