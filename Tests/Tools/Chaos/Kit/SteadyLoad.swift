package import ClusterHarness
import HistoryChecker
import LocalMachine
import Synchronization

/// Load through all nodes of a test's cluster, from clients that never let a session expire.
///
/// Writers join their latches again and again, and one client passes a latch from session to
/// session. Another one reads. `HistoryChecker` judges the answers. In addition, no call may be
/// refused for good.
///
/// The clients hurry while the test waits for ``progress(_:)``, so a fault right after it meets
/// calls under way. At other times they go slowly, and cost little CPU time.
package final class SteadyLoad: Sendable {
    private struct State {
        var isWriting = true
        var busyClients = 0
        var latches: [String] = []
        /// The sessions that must live.
        var sessions: [UInt64: OwnSession] = [:]
        /// The number of the writers' commands that have an answer.
        var answered = 0
        var isAwaited = false
    }

    /// No delay of a busy machine ends a session. The chaos runs have short timeouts.
    private static let timeoutMilliseconds = 120_000
    /// The checker's work grows with the square of a latch's commands, so the clients move on.
    private static let commandsPerLatch = 100
    private static let (passer, reader, keeper) = (1_000, 2_000, 3_000)

    package let namespace = ChaosClients.namespace
    private let clients: ChaosClients
    private let cluster: TestCluster
    private let state = Mutex(State())

    private init(_ clients: ChaosClients, _ cluster: TestCluster) {
        (self.clients, self.cluster) = (clients, cluster)
    }

    /// Runs `body` while the clients work. They stop when it returns.
    package static func run(
        on cluster: TestCluster, writers: Int = 4, seed: UInt64,
        _ body: (SteadyLoad) async throws -> Void
    ) async throws {
        var mix = ChaosClients.Mix()
        (mix.privateWorkers, mix.sharedLatches, mix.leaseWorkers, mix.sharers) = (0, 0, 0, 0)
        mix.pause = .milliseconds(10)
        try await ChaosClients.run(
            through: cluster.endpoints, recorder: Recorder(), mix: mix, seed: seed
        ) { clients in
            let load = SteadyLoad(clients, cluster)
            load.state.withLock { $0.busyClients = writers + 1 }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for writer in 0..<writers { group.addTask { await load.write(as: writer) } }
                group.addTask { await load.passOn() }
                group.addTask { await load.read() }
                try await body(load)
                group.cancelAll()
            }
        }
    }

    // MARK: For the test

    /// The calls that were refused for good so far, for example those of a lost session.
    package var refusals: [String] { clients.recorder.finalRefusals }

    /// One line about the run, for the test's output.
    package var summary: String {
        let figures = clients.recorder.figures
        return "\(figures.acknowledged) acknowledged, \(figures.unknown) of unknown outcome, "
            + "\(latches.count) latches"
    }

    /// Waits until `count` more commands of the writers are acknowledged. Only a standstill fails,
    /// because the rate depends on the machine.
    package func progress(_ count: Int = 20) async throws {
        let start: Int = state.withLock { $0.answered }
        state.withLock { $0.isAwaited = true }
        defer { state.withLock { $0.isAwaited = false } }
        for done in 0..<count {
            let what: String = "acknowledged command \(done + 1) of \(count)"
            try await eventually(what, longestPause: .milliseconds(20)) {
                state.withLock { $0.answered } > start + done ? () : nil
            }
        }
    }

    /// Ends all commands after the current ones, while the sessions are still kept alive. Reads
    /// every latch through every running node, renews every session, and returns all broken
    /// promises.
    package func verdict() async throws -> [String] {
        state.withLock { $0.isWriting = false }
        try await until("the last answers") { state.withLock { $0.busyClients } == 0 }
        for node in clients.connections.indices where await cluster.isRunning(node + 1) {
            for latch in latches {
                _ = try await eventually("a read through node \(node + 1)") {
                    await clients.read(latch, session: nil, client: Self.reader + 1, at: node)
                }
            }
        }
        for session in state.withLock({ Array($0.sessions.values) }) {
            _ = try await eventually("a keep-alive of session \(session.id)") { () -> Bool? in
                var renewed = session
                await clients.renew(&renewed, client: Self.keeper + 1)
                return renewed.isOver || renewed.lastRenewed > session.lastRenewed ? true : nil
            }
        }
        // Clients and cluster share a clock, so only the rounding to milliseconds matters.
        let budget = Budget(expiryTolerance: 2_000_000)
        let history = clients.recorder.history
        switch await onOwnThread({ HistoryChecker.check(history, budget: budget) }) {
        case .linearizable: return refusals
        case .violation(let report): return refusals + [report.description]
        case .undecided(let reasons, _): return refusals + reasons
        }
    }

    // MARK: Clients

    private var latches: [String] { state.withLock { $0.latches } }
    private var isWriting: Bool { clients.continues && state.withLock { $0.isWriting } }

    private func pace() async {
        let end = ContinuousClock.now + .seconds(1)
        await clients.pause()
        while isWriting, .now < end, !state.withLock({ $0.isAwaited }) {
            await clients.pause(times: 5)
        }
    }

    private func open(_ latch: String, client: Int) async -> OwnSession? {
        let timeout = Self.timeoutMilliseconds
        guard let session = await clients.open(latch, client: client, timeoutMilliseconds: timeout)
        else { return nil }
        state.withLock { state in
            state.sessions[session.id] = session
            if !state.latches.contains(latch) { state.latches.append(latch) }
        }
        return session
    }

    /// Keeps a session alive until the task is cancelled.
    private func keep(_ session: OwnSession) async {
        var session = session
        while clients.continues, !session.isOver {
            await clients.pause(times: 200)
            await clients.renew(&session, client: Self.keeper)
        }
    }

    /// Two writers share each latch.
    private func write(as writer: Int) async {
        await withDiscardingTaskGroup { keepers in
            var generation = 0
            while isWriting,
                var session = await open("writers-\(writer / 2)-\(generation)", client: writer)
            {
                keepers.addTask { [session] in await self.keep(session) }
                for number in 1...Self.commandsPerLatch where isWriting && !session.isOver {
                    await join("w\(writer)-\(number)", &session, client: writer)
                    await pace()
                }
                generation += 1
            }
            state.withLock { $0.busyClients -= 1 }
        }
    }

    private func join(_ participant: String, _ session: inout OwnSession, client: Int) async {
        let attempts = await clients.perform(.join(participant), &session, client: client)
        guard session.answeredID == session.requestID else { return }
        state.withLock { $0.answered += 1 }
        guard attempts > 1 else { return }
        // An answer that came through a fault must stay the same, too.
        session.requestID -= 1
        await clients.perform(.join(participant), &session, client: client)
    }

    /// Each new session joins, and then the session of the holder closes.
    private func passOn() async {
        var holder: (session: OwnSession, keeper: Task<Void, Never>)?
        var round = 0
        while isWriting,
            var heir = await open("passed-\(round / Self.commandsPerLatch)", client: Self.passer)
        {
            let keeper = Task { [heir] in await self.keep(heir) }
            round += 1
            let name = "heir-\(round)"
            await clients.perform(.join(name), &heir, client: Self.passer)
            if let (session, keeper) = holder {
                // No keep-alive may meet the closed session.
                state.withLock { $0.sessions[session.id] = nil }
                keeper.cancel()
                await keeper.value
                var view: LatchView?
                while clients.continues, view?.holder != name, refusals.isEmpty {
                    await clients.close(session, client: Self.passer)
                    view = await clients.read(heir.latch, session: nil, client: Self.passer)
                }
            }
            holder = (heir, keeper)
            await pace()
        }
        state.withLock { $0.busyClients -= 1 }
        // The last holder lives on until the load ends.
        while clients.continues { await clients.pause(times: 100) }
        holder?.keeper.cancel()
        await holder?.keeper.value
    }

    private func read() async {
        while isWriting {
            let recent = Array(latches.suffix(7))
            if !recent.isEmpty {
                let latch = recent[clients.random(below: recent.count)]
                _ = await clients.read(latch, session: nil, client: Self.reader)
            }
            await pace()
        }
    }
}
