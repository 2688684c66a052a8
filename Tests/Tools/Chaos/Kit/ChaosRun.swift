package import ClusterHarness
package import Foundation
import HistoryChecker
import LocalMachine

/// A whole run: cluster, clients, faults, healing, and the check of the history.
package struct ChaosRun: Sendable {
    /// The settings of a run.
    package struct Plan: Sendable {
        package var cluster: TestCluster.Settings
        package var seed: UInt64
        package var seconds: Double = 60
        /// The faults go on after their time until so many kinds have occurred.
        package var leastKinds = 0
        /// The clients go on after the healing until this is true of their calls, or for 2 minutes.
        package var isEnough: @Sendable (Recorder.Figures) -> Bool = { _ in true }
        /// The seconds for 100 calls at the start, and for 500 after the healing.
        package var patience = 15.0
        package var kinds: [FaultKind] = FaultKind.allCases
        /// The number of cycles of `kill -9` instead of the nemesis. Nil: the nemesis runs.
        package var kills: Int?
        package var mix = ChaosClients.Mix()
        /// The least number of acknowledged calls per second for a good run. Nil: no limit.
        package var leastAcknowledgedPerSecond: Int?
        /// Whether the run is bad if this machine cannot cause all kinds of faults.
        package var demandsAllKinds = false
        /// The folder for the history, the timeline and the logs of a failed run.
        package var keep: URL?
        package var printsTimeline = false
        /// The tolerance for early expiry in nanoseconds. Clients and cluster share a clock, so
        /// only the rounding to milliseconds matters.
        package var expiryTolerance: UInt64 = 2_000_000

        package init(cluster: TestCluster.Settings, seed: UInt64) {
            self.cluster = cluster
            self.seed = seed
        }

        /// Returns the unmet demands of the plan, apart from broken promises.
        package func shortfalls(
            acknowledgedPerSecond rate: Int, skipped: [String], leaseEvents: [LeaseEvent: Int]
        ) -> [String] {
            var shortfalls = LeaseEvent.allCases.filter { leaseEvents[$0, default: 0] == 0 }.map {
                "the clients with leases had no \($0.rawValue)"
            }
            if demandsAllKinds, !skipped.isEmpty {
                shortfalls.append(
                    "\(skipped.count) kinds of faults were skipped, and the whole was demanded")
            }
            if let least = leastAcknowledgedPerSecond, rate < least {
                shortfalls.append("\(rate) acknowledged calls a second; demanded are \(least)")
            }
            return shortfalls
        }
    }

    private let plan: Plan
    private let timeline: Timeline
    private let recorder = Recorder()
    private let observer: Observer

    private init(_ plan: Plan) {
        self.plan = plan
        timeline = Timeline(prints: plan.printsTimeline)
        observer = Observer(timeline)
    }

    package static func run(_ plan: Plan) async throws -> ChaosReport {
        try await ChaosRun(plan).run()
    }

    private func run() async throws -> ChaosReport {
        let keep = plan.keep.map { $0.appendingPathComponent("seed-\(plan.seed)") }
        var settings = plan.cluster
        if plan.kinds.contains(.fullDisk), plan.kills == nil { settings.smallDiskMegabytes = 64 }
        return try await TestCluster.with(settings, keep: keep) { cluster in
            try await cluster.startMissing()
            let (kinds, skipped) = await Self.possible(plan.kinds, on: cluster)
            if plan.kills == nil { for line in skipped { timeline.note(line) } }
            let nemesis = Nemesis(
                cluster, observer, recorder, timeline, kinds: kinds,
                electionTimeout: settings.timing.electionTimeout, seed: plan.seed)
            var problems: [String] = []
            let began = ContinuousClock.now
            var cycles = 0
            var working = Duration.zero
            try await observer.watching(cluster, recorder: recorder) {
                cycles = try await work(cluster, nemesis, &problems)
                working = ContinuousClock.now - began
                problems += await Ending(cluster, recorder, timeline).demand()
            }
            problems += observer.violations
            let left = plan.kills == nil ? skipped : []
            problems += plan.shortfalls(
                acknowledgedPerSecond: recorder.figures.acknowledgedPerSecond(over: working),
                skipped: left, leaseEvents: recorder.figures.leaseEvents)
            let report = await onOwnThread { [cycles, working, problems] in
                judge(nemesis, skipped: left, cycles, working, problems)
            }
            if !report.isGood, let keep {
                try save(report, in: keep)
                await cluster.keepLogs(in: keep)
            }
            return report
        }
    }

    private func work(
        _ cluster: TestCluster, _ nemesis: Nemesis, _ problems: inout [String]
    ) async throws -> Int {
        let endpoints = cluster.endpoints
        return try await ChaosClients.run(
            through: endpoints, recorder: recorder, mix: plan.mix, seed: plan.seed
        ) { _ in
            _ = try await eventually("the first acknowledged calls", within: plan.patience) {
                recorder.acknowledged > 100 ? true : nil
            }
            timeline.note("clients: at work")
            var cycles = 0
            do {
                if let kills = plan.kills {
                    try await nemesis.killCycles(kills) { cycles = $0 }
                } else {
                    try await nemesis.run(
                        until: .now + .seconds(plan.seconds), leastKinds: plan.leastKinds)
                }
            } catch let error where error is AtExit.IsEnding || error is CancellationError {
                throw error
            } catch {
                // The run ends early, but the history up to now is still checked.
                timeline.note("VIOLATION: \(error)")
                problems.append("liveness: \(error)")
            }
            try await nemesis.heal()
            do {
                // A node that lost its disk votes again after ten seconds.
                try await nemesis.waitForPlaces()
                let before = recorder.acknowledged
                _ = try await eventually(
                    "500 more acknowledged calls after healing", within: plan.patience
                ) {
                    recorder.acknowledged > before + 500 ? true : nil
                }
            } catch {
                problems.append("liveness: \(error)")
            }
            // A short run on a slow machine gets more time. The report names any that stay missing.
            try? await until("all events of leases", within: 2 * hangGuard) {
                let figures = recorder.figures
                return figures.leaseEvents.count == LeaseEvent.allCases.count
                    && plan.isEnough(figures)
            }
            return cycles
        }
    }

    /// Returns the faults that this machine can cause, and a line for each that it cannot.
    private static func possible(
        _ kinds: [FaultKind], on cluster: TestCluster
    ) async -> (kinds: [FaultKind], skipped: [String]) {
        var (possible, skipped): ([FaultKind], [String]) = ([], [])
        let hasSmallDisk = await !cluster.nodesWithSmallDisks.isEmpty
        for kind in kinds {
            if kind.needsShim, cluster.shim == nil {
                skipped.append("skipped: \(kind.rawValue) needs a C compiler (cc) and seccomp")
            } else if kind == .clockStep, cluster.shim?.movesClock != true {
                skipped.append("skipped: \(kind.rawValue) needs a latchd that obeys LD_PRELOAD")
            } else if kind == .fullDisk, !hasSmallDisk {
                skipped.append("skipped: \(kind.rawValue) needs root, to mount a tmpfs")
            } else {
                possible.append(kind)
            }
        }
        return (possible, skipped)
    }

    private func judge(
        _ nemesis: Nemesis, skipped: [String], _ cycles: Int, _ working: Duration,
        _ problems: [String]
    ) -> ChaosReport {
        let began = ContinuousClock.now
        let budget = Budget(expiryTolerance: plan.expiryTolerance)
        let verdict = HistoryChecker.check(recorder.history, budget: budget)
        let checking = ContinuousClock.now - began
        return ChaosReport(
            seed: plan.seed, figures: recorder.figures, working: working, done: nemesis.done,
            killCycles: cycles, skipped: skipped, diskEnds: nemesis.diskEnds,
            elections: observer.elections, terms: observer.highestTerm, verdict: verdict,
            checking: checking,
            selfCheck: SelfCheck(of: recorder.history, budget: budget), problems: problems)
    }

    private func save(_ report: ChaosReport, in folder: URL) throws {
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        let history = HistoryText.encode(recorder.history)
        for (name, text) in [
            ("history.txt", history), ("timeline.txt", timeline.text),
            ("verdict.txt", report.description),
        ] {
            try text.write(
                to: folder.appendingPathComponent(name), atomically: true, encoding: .utf8)
        }
        print("kept in \(folder.path)")
    }
}

/// Runs a long computation without blocking one of the few threads that all tasks share.
func onOwnThread<Result: Sendable>(_ work: @escaping @Sendable () -> Result) async -> Result {
    await withCheckedContinuation { continuation in
        Thread.detachNewThread { continuation.resume(returning: work()) }
    }
}
