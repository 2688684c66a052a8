package import ClusterHarness
package import Foundation
import HistoryChecker
import LocalMachine

/// Partial partitions of real nodes. Measures the time until a leader works, and whether the term
/// changes after that.
package enum Topologies {
    /// The result of one run of one topology.
    package struct Result: Sendable {
        package let name: String
        /// The time from the partition until a leader with a connected quorum acknowledged a new
        /// command. Nil if that took more than 33 election timeouts.
        package let untilLeader: Duration?
        /// The new terms after the cluster had settled, and the length of the observation.
        package let termChanges: Int
        package let observed: Duration
    }

    package struct Report: Sendable, CustomStringConvertible {
        package let results: [Result]
        package let electionTimeout: Duration
        package let problems: [String]

        /// Whether there was always a leader within 5 T, and at most two changes of the term per
        /// minute in each topology.
        package var isGood: Bool {
            problems.isEmpty && results.allSatisfy { isInTime($0) } && names.allSatisfy(isCalm)
        }

        private var names: [String] {
            Topology.all.map(\.name).filter { name in results.contains { $0.name == name } }
        }

        private func isInTime(_ result: Result) -> Bool {
            result.untilLeader.map { $0 <= electionTimeout * 5 } ?? false
        }

        private func isCalm(_ name: String) -> Bool {
            let own = results.filter { $0.name == name }
            let changes = own.reduce(0) { $0 + $1.termChanges }
            let minutes = own.reduce(0.0) { $0 + $1.observed / .seconds(60) }
            // One change in less than half a minute is too few for a rate.
            return Double(changes) <= max(1, 2 * minutes)
        }

        package var description: String {
            var lines = names.map { name in
                let own = results.filter { $0.name == name }
                let times = own.map { $0.untilLeader.map { Int($0 / .milliseconds(1)) } }
                let late = own.filter { !isInTime($0) }.count
                let known = times.compactMap { $0 }.sorted()
                let changes = own.reduce(0) { $0 + $1.termChanges }
                let observed = own.reduce(Duration.zero) { $0 + $1.observed }
                return
                    "  \(late == 0 && isCalm(name) ? "good" : "BAD ")  \(name): \(own.count) runs,"
                    + " leader after median \(known.isEmpty ? 0 : known[known.count / 2]) ms,"
                    + " most \(known.last ?? 0) ms, late or never \(late);"
                    + " \(changes) term changes in \(Int(observed / .seconds(1))) s"
            }
            lines += problems.map { "  PROBLEM: \($0)" }
            return (["topologies: \(isGood ? "GOOD" : "BAD")"] + lines).joined(separator: "\n")
        }
    }

    package static func run(
        latchd: URL?, rounds: Int, topologies: [Topology] = Topology.all,
        timing: TestCluster.Timing = .quick, prints: Bool = false
    ) async throws -> Report {
        var results: [Result] = []
        var problems: [String] = []
        let timeout = Duration.milliseconds(timing.electionTimeout)
        for size in Set(topologies.map(\.size)).sorted() {
            var settings = TestCluster.Settings.chaos(latchd: latchd, size: size)
            settings.timing = timing
            let timeline = Timeline(prints: prints)
            let observer = Observer(timeline)
            try await TestCluster.with(settings) { cluster in
                try await cluster.startMissing()
                try await observer.watching(cluster, every: timeout / 15) {
                    for _ in 0..<rounds {
                        for topology in topologies where topology.size == size {
                            results.append(
                                try await one(topology, cluster, observer, timeline, timeout))
                        }
                    }
                }
            }
            problems += observer.violations
        }
        return Report(results: results, electionTimeout: timeout, problems: problems)
    }

    private static func one(
        _ topology: Topology, _ cluster: TestCluster, _ observer: Observer, _ timeline: Timeline,
        _ timeout: Duration
    ) async throws -> Result {
        let leader = try await calm(cluster, observer)
        let order = [leader] + cluster.ids.filter { $0 != leader }
        timeline.note("topology: \(topology.name), leader \(leader)")
        let start = ContinuousClock.now
        let imposing = Task { try await impose(topology, order, cluster.net, since: start) }
        cluster.net.set(.silent, on: topology.silent(order, 0))
        let served = try? await eventually(
            "a leader that serves", within: timeout * 33 / .seconds(1), longestPause: timeout / 30
        ) {
            try await serves(topology, order, cluster, observer)
        }
        let untilLeader = served.map { $0 - start }
        timeline.note("topology: served after \(untilLeader.map { "\($0)" } ?? "never")")
        // The term may still change for one more timeout after the first leader.
        try await Task.sleep(for: timeout * 7 / 3)
        let (began, before) = (ContinuousClock.now, observer.highestTerm)
        try await Task.sleep(for: .seconds(5))
        let changes = Int(observer.highestTerm - before)
        imposing.cancel()
        _ = try? await imposing.value
        cluster.net.heal()
        return Result(
            name: topology.name, untilLeader: untilLeader, termChanges: changes,
            observed: ContinuousClock.now - began)
    }

    /// Waits until every node is ready and the same leader has led for one second.
    private static func calm(_ cluster: TestCluster, _ observer: Observer) async throws -> Int {
        let ending = Ending(cluster, Recorder(), Timeline())
        let failures = await ending.demand()
        guard failures.isEmpty else { throw HarnessError(failures.joined(separator: "; ")) }
        return try await eventually("a leader that stays") {
            guard let first = observer.leader else { return nil }
            let term = observer.highestTerm
            try await Task.sleep(for: .seconds(1))
            return observer.leader == first && observer.highestTerm == term ? first : nil
        }
    }

    private static func impose(
        _ topology: Topology, _ order: [Int], _ net: FaultNet, since start: ContinuousClock.Instant
    ) async throws {
        var last: Set<Direction> = []
        while !Task.isCancelled {
            let time = Int((ContinuousClock.now - start) / .milliseconds(1))
            let silent = Set(topology.silent(order, time))
            net.set(.silent, on: silent.subtracting(last))
            net.set(.clear, on: last.subtracting(silent))
            last = silent
            try await Task.sleep(for: .milliseconds(10))
        }
    }

    /// Returns the time at which a leader with a connected quorum acknowledged a new session.
    /// Returns nil if there is none yet.
    private static func serves(
        _ topology: Topology, _ order: [Int], _ cluster: TestCluster, _ observer: Observer
    ) async throws -> ContinuousClock.Instant? {
        guard let leader = observer.leader,
            topology.flaps
                || Topology.canLead(leader, of: order, silent: topology.silent(order, 0))
        else { return nil }
        let endpoint = cluster.ownEndpoint(of: leader)
        return try await NodeConnection.with(endpoint: endpoint) { connection in
            let attempt = AtomixAttempt(
                connection, timeout: .milliseconds(cluster.settings.timing.electionTimeout * 5 / 3))
            let header = ChaosClients.header("topology")
            _ = try await attempt.create(header, milliseconds: 1_000)
            return ContinuousClock.now
        }
    }
}
