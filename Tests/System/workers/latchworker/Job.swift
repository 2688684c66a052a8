import Foundation
import LatchClient
import Synchronization

/// One command of the worker, with its records.
final class Job: Sendable {
    /// Ends work that is told to fail, and an election whose term has had all its steps.
    private struct Finished: Error {}

    private struct State {
        var grant: Grant?
        var hold: LatchHold?
        var election: Latch?
        /// The milliseconds from the deadline to the signal, if the newest work has seen a loss.
        var lateness: Int?
        var isFinished: Bool = false
    }

    let verb: String
    let name: String
    let words: [String]
    private let own: LatchCluster?
    private let state: Mutex<State> = Mutex(State())

    init(_ line: [String]) {
        verb = line[0]
        name = line[1]
        words = Array(line[2...])
        own = line.dropFirst(3).contains("own") ? Worker.connect() : nil
    }

    // MARK: Options

    private func has(_ flag: String) -> Bool { words.dropFirst().contains(flag) }

    private func values(_ key: String) -> [String] {
        words.filter { $0.hasPrefix(key + "=") }.map { String($0.dropFirst(key.count + 1)) }
    }

    private func number(_ key: String) -> Int? { values(key).last.flatMap { Int($0) } }

    private func time(_ key: String) -> Duration? { number(key).map { .milliseconds($0) } }

    private var cluster: LatchCluster { own ?? Worker.cluster }

    private var latches: [String] { [words[0]] + values("also") }

    private var plan: Latch.Configuration {
        var plan: Latch.Configuration = Latch.Configuration()
        (plan.participant, plan.ttl) = (name, .milliseconds(Int(words[1]) ?? 0))
        (plan.slots, plan.minimumInterval) = (number("slots") ?? 1, time("interval") ?? .zero)
        (plan.shared, plan.priority) = (has("shared"), number("priority") ?? 0)
        (plan.preempt, plan.drain) = (time("preempt") != nil, time("preempt") ?? plan.drain)
        plan.preemptible = !has("no-preempt")
        return plan
    }

    // MARK: Taking part

    func takePart() async {
        // Only a hold can publish, and only `withLatch` has a time limit.
        let isHold: Bool = number("wait") == nil && (verb == "lock" || number("steps") == nil)
        while true {
            await attempt { try await verb == "elect" ? elect() : isHold ? hold() : take() }
            record("released")
            guard has("again"), !state.withLock({ $0.isFinished }),
                (try? await Task.sleep(for: .milliseconds(50))) != nil
            else { return }
        }
    }

    private func take() async throws {
        let plan: Latch.Configuration = self.plan
        do {
            guard latches.count == 1 else {
                return try await cluster.withLatches(
                    latches, participant: name, ttl: plan.ttl, wait: time("wait"),
                    shared: plan.shared, preemptible: plan.preemptible
                ) { try await self.work($0) }
            }
            try await cluster.withLatch(
                words[0], participant: name, ttl: plan.ttl, wait: time("wait"), slots: plan.slots,
                minimumInterval: plan.minimumInterval, shared: plan.shared, priority: plan.priority,
                preempt: plan.preempt, drain: plan.drain, preemptible: plan.preemptible
            ) { try await self.work([$0]) }
        } catch let error as LatchError where error.code == .grantLost {
            let reasons: [LossReason] = [
                .deadlinePassed, .evicted, .handedOver, .deleted, .sessionEnded, .restored,
                .preempted,
            ]
            let text: String = error.message
            explain(reasons.first { text.hasSuffix($0.description) } ?? .failed(text))
        }
    }

    private func hold() async throws {
        let plan: Latch.Configuration = self.plan
        let hold: LatchHold = try await cluster.hold(
            words[0], also: values("also"), participant: name, ttl: plan.ttl, slots: plan.slots,
            minimumInterval: plan.minimumInterval, shared: plan.shared, priority: plan.priority,
            preempt: plan.preempt, drain: plan.drain, preemptible: plan.preemptible)
        state.withLock { $0.hold = hold }
        for await news in hold.states {
            if let grant = news.grant {
                try? await work(grant, following: hold.states)
                break
            }
            guard case .lost(let reason) = news else { continue }
            record("error \(hold.isSkipped ? "skipped" : "lost") \(reason)")
            break
        }
        try? await hold.leave()
    }

    private func elect() async throws {
        let election: Latch = try Latch(words[0], on: cluster, configuration: plan) {
            [weak self] (grant: Grant) in
            guard let self, let own = self.state.withLock({ $0.election }) else { return }
            try await self.work(grant, following: own.states)
            if self.state.withLock({ $0.isFinished }) { throw Finished() }
        }
        state.withLock { $0.election = election }
        try await election.run()
    }

    /// The states have the reason of a loss. For a hold they are also its signal.
    private func work(_ grant: Grant, following states: ParticipantStates) async throws {
        let working: Task<Void, any Error> = Task { try await work(grant.group) }
        let loss: Task<LossReason, Never> = Task {
            let next: ParticipantState? = await states.first { $0.grant != grant }
            if verb != "elect" { working.cancel() }
            guard case .lost(let reason)? = next else { return .removed }
            return reason
        }
        let result: Result<Void, any Error> = await withTaskCancellationHandler {
            await working.result
        } onCancel: {
            working.cancel()
        }
        if !grant.isValid { explain(await loss.value) }
        try result.get()
    }

    private func work(_ grants: [Grant]) async throws {
        let terms: [String] = zip(latches, grants).map { "\($0) \($1.slot) \($1.fencingToken)" }
        let grant: Grant = grants[grants.count - 1]
        let steps: Int? = number("steps")
        var isAsked: Bool = false
        state.withLock { ($0.grant, $0.lateness) = (grant, nil) }
        record("begin " + terms.joined(separator: " "))
        defer { record("end") }
        for step in 0..<(steps ?? .max) {
            let moment: Int = now()
            let isSignalled: Bool = Task.isCancelled
            if !isAsked, grant.isDraining {
                isAsked = true
                record("draining")
                if verb == "elect" || has("yields") { return try await linger() }
            }
            if isSignalled {
                let late: Duration = ContinuousClock.now - grant.deadline
                state.withLock { $0.lateness = Int(late / .milliseconds(1)) }
                record("lost")
                return try await linger()
            }
            if steps != nil, step == 0 || !has("listens"), grant.isValid {
                record("step \(moment + Int(grant.remaining / .nanoseconds(1)))", at: moment)
            } else if steps != nil {
                record("work", at: moment)
            }
            if steps == nil, await grant.draining() != nil, !isAsked { continue }
            try? await Task.sleep(for: .milliseconds(50))
        }
        state.withLock { $0.isFinished = true }
        guard has("fails") else { return }
        if verb == "lock" { grant.report(exitStatus: 1) }
        throw Finished()
    }

    /// The last step takes its time, although the work is cancelled.
    private func linger() async throws {
        await Task { _ = try? await Task.sleep(for: time("linger") ?? .zero) }.value
        try Task.checkCancellation()
    }

    func check() {
        guard let grant = state.withLock({ $0.grant }), grant.isValid else {
            return record("invalid")
        }
        record("valid \(Int(grant.remaining / .milliseconds(1)))")
    }

    func publish(_ value: String) async {
        let known: State = state.withLock { $0 }
        guard known.hold != nil || known.election != nil else {
            return record("crash withLatch cannot publish")
        }
        await attempt {
            try await known.hold?.publish(value)
            try await known.election?.publish(value)
            record("published")
        }
    }

    // MARK: Records

    /// Records the error of a call.
    @discardableResult
    func attempt<Value: Sendable>(_ call: @Sendable () async throws -> Value) async -> Value? {
        do {
            return try await call()
        } catch let error as LatchError {
            record("error \(error.word) \(error)")
        } catch {
            if !(error is Finished || error is CancellationError) { record("crash \(error)") }
        }
        return nil
    }

    private func explain(_ reason: LossReason) {
        guard reason != .resigned, let late = state.withLock({ $0.lateness }) else { return }
        record("cause \(reason.word) \(late)")
    }

    func show(_ latch: LatchInfo?) {
        let value: String = latch?.value ?? ""
        let holder: String = "\(latch?.holder ?? "-") \(latch?.fencingToken ?? 0)"
        record("state \(holder) \(value.isEmpty ? "-" : value)")
    }

    func record(_ text: String, at moment: Int? = nil) {
        let line: String = "\(moment ?? now()) \(name) \(text.replacing("\n", with: " "))\n"
        FileHandle.standardOutput.write(Data(line.utf8))
    }

    private func now() -> Int {
        var moment: timespec = timespec()
        clock_gettime(CLOCK_BOOTTIME, &moment)
        return moment.tv_sec * 1_000_000_000 + moment.tv_nsec
    }
}
