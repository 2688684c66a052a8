import Foundation
import LatchClient
import Synchronization

/// Lets `Tools/Clients/scenarios.py` drive the Swift library. That file describes the commands,
/// which come on standard input, and the events, which go to standard output.
final class ScenarioRunner: Sendable {
    /// The state of one command that lasts.
    private struct Job {
        var task: Task<Void, Never>?
        var grant: Grant?
        /// Says `draining` about that grant.
        var listener: Task<Void, Never>?
        var publish: (@Sendable (String) async throws -> Void)?
    }

    private let cluster: LatchCluster
    private let jobs: Mutex<[String: Job]> = Mutex([:])
    private let output: Mutex<FileHandle> = Mutex(.standardOutput)

    init() throws {
        let environment: [String: String] = ProcessInfo.processInfo.environment
        var settings: LatchSettings = LatchSettings()
        settings.tls = environment["LATCHCTL_TLS"].flatMap { $0.isEmpty ? nil : $0 }
        cluster = try LatchCluster(
            endpoints: [environment["LATCHCTL_ENDPOINTS"] ?? ""], settings: settings)
    }

    func run() async {
        let (lines, reader) = AsyncStream<String>.makeStream()
        Thread.detachNewThread {
            while let line = readLine() { reader.yield(line) }
            reader.finish()
        }
        for await line in lines { begin(line.split(separator: " ").map { String($0) }) }
        let tasks: [Task<Void, Never>] = jobs.withLock { $0.values.compactMap(\.task) }
        for task in tasks { task.cancel() }
        for task in tasks { await task.value }
        await cluster.shutdown()
    }

    /// Begins a command in a task of its own. `release` cancels the task of a command that lasts.
    private func begin(_ words: [String]) {
        let task: Task<Void, Never> = Task {
            do {
                try await perform(words[0], id: words[1], Array(words[2...]))
            } catch let error as LatchError {
                say(words[1], "error \(error.word) \(error.description.replacing("\n", with: " "))")
            } catch {
                if !Task.isCancelled { say(words[1], "error other \(error)") }
            }
        }
        guard ["take", "elect", "observe"].contains(words[0]) else { return }
        jobs.withLock { $0[words[1], default: Job()].task = task }
    }

    private func perform(_ verb: String, id: String, _ rest: [String]) async throws {
        let numbers: [Int] = rest.dropFirst().compactMap { Int($0) }
        let job: Job = jobs.withLock { $0[id] ?? Job() }
        let options: Options = Options(rest.dropFirst())
        switch (verb, numbers.count) {
        case ("take", 4):
            var plan: Latch.Configuration = options.configuration(
                of: id, ttl: numbers[0], slots: numbers[2])
            plan.minimumInterval = .milliseconds(numbers[3])
            if numbers[1] < 0 {
                let hold: LatchHold = try await cluster.hold(
                    rest[0], also: options.also, participant: id, ttl: plan.ttl, slots: plan.slots,
                    minimumInterval: plan.minimumInterval, shared: plan.shared,
                    priority: plan.priority, preempt: plan.preempt, drain: plan.drain)
                return await follow(hold, id: id)
            }
            try await take(rest[0], id: id, as: plan, options, wait: .milliseconds(numbers[1]))
        case ("elect", 1):
            try await elect(rest[0], id: id, options.configuration(of: id, ttl: numbers[0]))
        case ("check", _):
            guard let grant = job.grant, grant.isValid else { return say(id, "invalid") }
            say(id, "valid \(Int(grant.remaining / .milliseconds(1)))")
        case ("publish", _):
            guard let publish = job.publish else {
                return say(id, "error other withLatch cannot publish: take without a time limit")
            }
            try await publish(rest[0])
            say(id, "published")
        case ("release", _):
            job.task?.cancel()
            await job.task?.value
            say(id, "released")
        case ("get", _):
            do {
                say(id, try await cluster.latch(rest[0]))
            } catch let error as LatchError where error.code == .notFound {
                say(id, LatchInfo?.none)
            }
        case ("observe", _):
            for try await news in try cluster.observe(rest[0]) { say(id, news.latch) }
        default: say(id, "error other unknown command \(verb)")
        }
    }

    // MARK: Taking part

    /// Uses `withLatch`, because only that has a time limit.
    private func take(
        _ latch: String, id: String, as plan: Latch.Configuration, _ options: Options,
        wait: Duration
    ) async throws {
        let (lateness, note) = AsyncStream<Int>.makeStream()
        do {
            try await options.take(latch, on: cluster, as: plan, wait: wait) { grants in
                self.held(grants, id: id)
                defer { note.yield(grants[0].lateness) }
                try await Task.sleep(for: .seconds(86_400))
            }
        } catch let error as LatchError where error.code == .grantLost {
            let reasons: [LossReason] = [
                .deadlinePassed, .evicted, .handedOver, .deleted, .sessionEnded, .restored,
                .preempted,
            ]
            let reason: LossReason =
                reasons.first { error.message.hasSuffix($0.description) } ?? .failed(error.message)
            note.finish()
            await waitForListener(of: id)
            for await late in lateness { say(id, "lost \(reason.word) \(late)") }
        }
    }

    private func follow(_ hold: LatchHold, id: String) async {
        jobs.withLock { $0[id, default: Job()].publish = { try await hold.publish($0) } }
        var grant: Grant?
        for await state in hold.states {
            let hasHeld: Bool = grant != nil
            await report(state, id: id, after: &grant)
            guard case .lost(let reason) = state else { continue }
            if !hasHeld { say(id, "error \(hold.isSkipped ? "skipped" : "lost") \(reason)") }
            break
        }
        try? await hold.leave()
    }

    private func elect(_ name: String, id: String, _ configuration: Latch.Configuration)
        async throws
    {
        let latch: Latch = try Latch(name, on: cluster, configuration: configuration) { _ in }
        jobs.withLock { $0[id, default: Job()].publish = { try await latch.publish($0) } }
        let states: ParticipantStates = latch.states
        async let running: Void = latch.run()
        var grant: Grant?
        for await state in states { await report(state, id: id, after: &grant) }
        try await running
    }

    // MARK: Events

    /// Reports the beginning or the end of a grant.
    private func report(_ state: ParticipantState, id: String, after grant: inout Grant?) async {
        if let new = state.grant, new != grant { held(new.group, id: id) }
        if case .lost(let reason) = state, let grant {
            let late: Int = grant.lateness
            await waitForListener(of: id)
            let hasSteppedDown: Bool = reason == .resigned && grant.isDraining
            if !hasSteppedDown { say(id, "lost \(reason.word) \(late)") }
        }
        grant = state.grant
    }

    private func held(_ grants: [Grant], id: String) {
        jobs.withLock { $0[id, default: Job()].grant = grants.last }
        say(id, "held " + grants.map { "\($0.fencingToken) \($0.slot)" }.joined(separator: " "))
        let listener: Task<Void, Never> = Task {
            if await grants.last?.draining() != nil { say(id, "draining") }
        }
        jobs.withLock { $0[id]?.listener = listener }
    }

    private func waitForListener(of id: String) async {
        await jobs.withLock { $0[id]?.listener }?.value
    }

    private func say(_ id: String, _ latch: LatchInfo?) {
        let value: String = latch?.value ?? ""
        say(
            id,
            "state \(latch?.holder ?? "-") \(latch?.fencingToken ?? 0) \(value.isEmpty ? "-" : value)"
        )
    }

    private func say(_ id: String, _ event: String) {
        output.withLock { $0.write(Data("\(id) \(event)\n".utf8)) }
    }
}

extension Grant {
    /// The milliseconds since the deadline. An earlier loss moves the deadline to its own moment.
    fileprivate var lateness: Int { Int((ContinuousClock.now - deadline) / .milliseconds(1)) }
}

extension LossReason {
    var word: String {
        switch self {
        case .deadlinePassed: "deadline"
        case .evicted: "evicted"
        case .handedOver: "handed-over"
        case .deleted: "deleted"
        case .sessionEnded, .restored: "ended"
        case .preempted: "preempted"
        case .failed(let text): text.hasSuffix("was withdrawn") ? "denied" : "other"
        case .removed, .resigned: "other"
        }
    }
}

extension LatchError {
    var word: String {
        switch code {
        case .waitedTooLong: "busy"
        case .denied: "denied"
        case .invalidArgument: "invalid"
        case .unreachable, .noLeader, .overloaded, .outcomeUnknown: "unavailable"
        case .mixedClusters: "mixed"
        case .grantLost, .tokenMoved, .sessionLost: "lost"
        case .refused, .notFound, .shutDown: reason == .skipped ? "skipped" : "refused"
        }
    }
}
