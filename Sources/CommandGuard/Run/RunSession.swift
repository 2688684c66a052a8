import CLatchProcess
import Foundation
package import LatchClient
import LatchConsole

/// Executes the decisions of ``RunCourse`` and ``RunCore``: joins the latch, starts the guard,
/// sends it the deadlines, and leaves.
package final class RunSession {
    private typealias Inputs = AsyncStream<Event>

    /// An input with the attempt that it belongs to.
    private struct Event: Sendable {
        let attempt: Int
        let input: RunCore.Input
    }

    /// A signal has ended a wait.
    private struct Interruption: Error {
        let number: Int32
    }

    private let plan: Plan
    private let cluster: LatchCluster
    private let inputs: Inputs
    private let output: Inputs.Continuation
    /// Nil if no folder takes it.
    private var file: DeadlineFile?
    private let held = Held()
    private var attempt = 0
    private var core: RunCore
    private var link: GuardLink?
    private var terminal: Terminal?
    private var isBlind = false
    /// The result of the last attempt, if the cluster refused it.
    private var refusal: RunEnd?
    /// The attempt number of signals: they concern every attempt.
    private static let anyAttempt = -1
    /// The time in which a cluster that gave no place during `--wait` must show that it works.
    private static let lastPatience: Duration = .seconds(1)

    /// - Throws: ``RunFailure``.
    package init(_ plan: Plan, cluster: LatchCluster) throws {
        guard access(ownProgram, X_OK) == 0 else {
            throw RunFailure(
                "cannot find the program of the guard (\(ownProgram))", errno: errno)
        }
        self.plan = plan
        self.cluster = cluster
        let (inputs, output) = Inputs.makeStream()
        (self.inputs, self.output) = (inputs, output)
        try RunSignals.listen { output.yield(Event(attempt: Self.anyAttempt, input: .signal($0))) }
        core = RunCore(rules: plan.rules, waitUntil: nil)
        // If the guard is killed, its children become children of this process.
        guard latchd_become_subreaper() == 0 else {
            throw RunFailure("cannot \(GuardNeed.orphans.words)", errno: errno)
        }
        do {
            file = try DeadlineFile()
        } catch {
            plan.say("WARNING: \(DeadlineFile.variable) is empty: \(error.message)")
        }
        if Children.collectEnded() {
            plan.say(
                """
                WARNING: latchctl has child processes that it did not start, as after `helper & exec latchctl …`. \
                If the guard of the command is killed, latchctl ends these processes too.
                """)
        }
    }

    /// Runs the command, and reports the result. Returns the exit code for latchctl.
    package func run() async -> Int32 {
        var course = makeCourse()
        let end: RunEnd
        do {
            let found: RunEnd? = try await rehearse()
            // `--wait` does not count the rehearsal.
            course = makeCourse()
            let obstacle: RunEnd? = try await outwait(found, in: course)
            end = try await repeatAttempts(&course, obstacle: obstacle)
        } catch {
            end = .interrupted(error.number)
        }
        plan.tell(end, nil)
        if let warning = course.warning(after: end) { plan.warn(warning) }
        file?.remove()
        await file?.settle(within: .seconds(1))
        return plan.rules.code(after: end, isCutShort: course.hasRun)
    }

    private func makeCourse() -> RunCourse {
        let own = OwnRequests(
            participant: plan.participant, isNameUnique: plan.isNameUnique, since: .now)
        return RunCourse(rules: plan.rules, timeout: plan.timeout, own: own)
    }

    /// Takes the steps of the course. Returns the result of the last one.
    private func repeatAttempts(
        _ course: inout RunCourse, obstacle: RunEnd?
    ) async throws(Interruption) -> RunEnd {
        var step = obstacle.map { course.ended(.init(end: $0), at: .now) } ?? .attempt(.usual)
        while true {
            switch step {
            case .attempt(let request):
                step = course.ended(await runOnce(request, of: course), at: .now)
            case .retry(let end, let pause):
                plan.tell(end, "trying again")
                if case .refused = end { refusal = end } else { refusal = nil }
                try await wait { _ = try? await Task.sleep(for: pause) }
                let obstacle = try await outwait(try await rehearse(), in: course)
                step = obstacle.map { course.ended(.init(end: $0), at: .now) } ?? .attempt(.usual)
            case .readHistory(let pause):
                let history = try await wait { [reader] in
                    try? await Task.sleep(for: pause)
                    return await reader.history()
                }
                step = course.read(history, at: .now)
            case .exit(let end): return end
            }
        }
    }

    /// Returns the result of `work`, unless a signal ends the wait.
    private func wait<Value: Sendable>(
        for work: @escaping @Sendable () async -> Value
    ) async throws(Interruption) -> Value {
        attempt += 1
        let number = attempt
        let task = Task { [output] in
            defer { output.yield(Event(attempt: number, input: .tick)) }
            return await work()
        }
        defer { task.cancel() }
        for await event in inputs where !collectsOrphans(at: event) {
            if case .signal(let signal) = event.input, RunCore.endingSignals.contains(signal) {
                throw Interruption(number: signal)
            }
            if event.attempt == number { break }
        }
        return await task.value
    }

    /// Collects ended children other than the guard, as process 1 of a container has to. Returns
    /// whether the event was only the signal for that.
    private func collectsOrphans(at event: Event) -> Bool {
        guard event.input == .signal(SIGCHLD) else { return false }
        _ = try? Children.living(but: link?.pid ?? 0)
        return true
    }

    // MARK: Before a request

    private var reader: Entrant {
        Entrant(plan: plan, rules: plan.rules, cluster: cluster, held: held) { _ in }
    }

    /// Returns the reason not to ask for the latch, or nil. A holder may still make the command, so
    /// the finding of a rehearsal is final only when the latch is free.
    private func outwait(
        _ finding: RunEnd?, in course: RunCourse
    ) async throws(Interruption) -> RunEnd? {
        guard let finding, plan.rules.waitsForCommand else { return finding }
        var isTold: Bool = false
        repeat {
            switch try await wait(for: { [reader] in await reader.isFree() }) {
            case .success(true): return try await rehearse()
            case .failure(let refused) where refused.isWorthRetrying: return refused.end
            case .failure: return plan.rules.queuesWithoutCommand ? nil : finding
            case .success(false): if plan.rules.queuesWithoutCommand { return nil }
            }
            if !isTold {
                plan.tell(finding, nil)
                plan.say("waiting outside the queue until the command can start")
            }
            isTold = true
            let left: Duration = course.waitUntil(at: .now).map { $0 - .now } ?? .seconds(1)
            guard left > .zero else { return .notInTime }
            try await wait { _ = try? await Task.sleep(for: min(left, .seconds(1))) }
        } while try await rehearse() != nil
        return nil
    }

    /// A guard that finds no obstacle stays for the attempt.
    private func rehearse() async throws(Interruption) -> RunEnd? {
        let reading: GuardLink.Reading
        do {
            reading = try readyGuard(sharesGroup: Terminal() != nil, rehearses: true).reading
        } catch {
            return .failed(error.message)
        }
        cluster.connect()
        var mayHang: Bool = true
        defer { if mayHang { link.take()?.end(mayHang: true) } }
        let obstacle: RunEnd? = try await wait { await GuardLink.obstacle(in: reading) }
        if case .notExecuted? = obstacle { link.take()?.end() }
        mayHang = obstacle != nil
        return obstacle
    }

    // MARK: One attempt

    private func runOnce(
        _ request: RunCourse.Request, of course: RunCourse
    ) async -> RunCourse.Outcome {
        attempt += 1
        var rules = plan.rules
        if request != .usual { rules.isOnlyIfFree = true }
        if request == .takeover { plan.say("an earlier request has begun a term; asking again") }
        core = RunCore(rules: rules, waitUntil: course.waitUntil(at: .now))
        let entrant = Entrant(
            plan: plan, rules: rules, replaced: request == .takeover ? course.own : nil,
            cluster: cluster, held: held
        ) { [output, attempt] in output.yield(Event(attempt: attempt, input: $0)) }
        let joining = Task { await entrant.takePart() }
        let ticking = tick(attempt: attempt)
        var end = await follow()
        ticking.cancel()
        joining.cancel()
        // The guard stays until the release is over, because latchctl may still be killed.
        defer { link.take()?.end() }
        terminal.take()?.reclaim()
        if end == .notInTime {
            end = await endWait(joining)
        } else {
            await joining.value
            await leave(after: end)
        }
        var outcome = held.outcome(end)
        (outcome.wasGranted, outcome.didStart) = (core.wasGranted, core.didStart)
        return outcome
    }

    /// Leaves the queue after `--wait`. Only a cluster that works can have kept the latch from this
    /// participant, so the result is a refusal if the cluster commits nothing now.
    private func endWait(_ joining: Task<Void, Never>) async -> RunEnd {
        let hasPlace = held.current != nil
        let (cluster, patience) = (cluster, Self.lastPatience)
        let trial = Task {
            if !hasPlace { try await cluster.writeNothing(within: patience) }
        }
        await joining.value
        do {
            // A slow write or a change of the leader is no outage, so the usual limit applies.
            let hold = held.take()
            hold?.grant?.report(exitStatus: UInt8(RunExit.notInTime))
            try await hold?.leave(within: cluster.callTimeout)
            try await trial.value
            return hasPlace ? .notInTime : refusal ?? .notInTime
        } catch {
            return .refused(
                (error as? LatchError).map(plan.explain) ?? "\(error)", isWorthRetrying: false)
        }
    }

    /// Sends ticks, and every new deadline. A late report of a renewal is harmless: the guard then
    /// only acts earlier than necessary.
    private func tick(attempt: Int) -> Task<Void, Never> {
        Task { [output, held, budget = plan.rules.budget] in
            var (last, heard): (ContinuousClock.Instant?, ContinuousClock.Instant?)
            while !Task.isCancelled {
                if let deadline = held.current?.deadline, deadline != heard {
                    heard = deadline
                    output.yield(Event(attempt: attempt, input: .heard))
                }
                if let grant = held.current?.grant, grant.deadline != last {
                    last = grant.deadline
                    let deadline = BootTime(noLaterThan: grant.deadline)
                    output.yield(Event(attempt: attempt, input: .renewed(deadline)))
                }
                let lacksRight = held.current?.lacksRight ?? false
                output.yield(Event(attempt: attempt, input: .lacksRight(lacksRight)))
                output.yield(Event(attempt: attempt, input: .tick))
                try? await Task.sleep(for: budget.pause(left: last.map { $0 - .now }))
            }
        }
    }

    private func follow() async -> RunEnd {
        for await event in inputs
        where event.attempt == attempt || event.attempt == Self.anyAttempt {
            link?.keepRunning()
            let input: RunCore.Input = collectsOrphans(at: event) ? .tick : event.input
            // A waiter's guard reports its death.
            if case .queued = event.input, !core.wasGranted, !plan.rules.isOnlyIfFree {
                _ = try? readyGuard(sharesGroup: Terminal() != nil)
            }
            var open = core.handle(input, at: .now)[...]
            while let action = open.popFirst() {
                if case .finish(let end) = action { return end }
                // The command finds its file, unless waiting for that would cost it the grant.
                if case .start = action {
                    await file?.settle(within: min(plan.rules.budget.ttl / 10, .seconds(1)))
                }
                open += perform(action).flatMap { core.handle($0, at: .now) }
            }
        }
        return .failed("the inputs ended")
    }

    /// Performs an action. Returns the inputs that follow from it.
    private func perform(_ action: RunCore.Action) -> [RunCore.Input] {
        switch action {
        case .say(let text): plan.say(text)
        case .warn(let text): plan.warn(text)
        case .start(let grant): return start(grant)
        case .order(let order): link?.send(order)
        case .publish(let grant): publish(grant)
        case .kill: return killAll()
        case .finish: break
        }
        return []
    }

    /// Returns a guard that waits for the grant, and knows the lease.
    private func readyGuard(sharesGroup: Bool, rehearses: Bool = false) throws(RunFailure)
        -> GuardLink
    {
        if link?.sharesGroup != sharesGroup || link?.isListening != true { link.take()?.end() }
        let ready: GuardLink =
            if let link { link } else {
                try plan.makeGuard(
                    sharesGroup: sharesGroup, rehearses: rehearses, deadlineFile: file?.path)
            }
        var will: Will = plan.will
        will.file = file?.path ?? ""
        if let ticket = held.current?.ticket, !plan.rules.holdsIfKilled { will.tickets = [ticket] }
        ready.leave(will)
        link = ready
        return ready
    }

    private func start(_ grant: RunGrant) -> [RunCore.Input] {
        let timing: GuardTiming = plan.rules.budget.timing
        // After a pause the next tick would kill the guard before it can say that it is late.
        guard BootTime.now < grant.deadline - timing.margin - timing.killGrace else {
            return [.report(.late), .report(.gone)]
        }
        plan.say(holdingText(grant.parts, mode: plan.rules.mode, slots: plan.rules.slots))
        // A terminal knows a job by its process group, so there the command stays in the caller's.
        terminal = Terminal()
        do {
            let link: GuardLink = try readyGuard(sharesGroup: terminal != nil)
            link.begin(grant)
            Task { [output, number = attempt, reports = link.reading.reports] in
                var isGone = false
                for await report in reports {
                    if report == .gone { isGone = true }
                    output.yield(Event(attempt: number, input: .report(report)))
                }
                if !isGone { output.yield(Event(attempt: number, input: .guardVanished)) }
            }
            return []
        } catch {
            return [.notStarted(error.message)]
        }
    }

    private func publish(_ grant: RunGrant) {
        file?.write(plan.deadlineJSON(grant)) { [isQuiet = plan.isQuiet] in
            if !isQuiet { Console.mention("latchctl: WARNING: \($0)") }
        }
    }

    private func killAll() -> [RunCore.Input] {
        guard let link else { return [] }
        let (isAnyLeft, blindness) = link.killAll()
        if let blindness, isAnyLeft, !isBlind {
            isBlind = true
            let why = RunFailure("latchctl cannot read /proc", errno: blindness.errno)
            plan.warn(RunCore.blindness(why))
        }
        return [.killed(isAnyLeft: isAnyLeft)]
    }

    private func leave(after end: RunEnd) async {
        guard let hold = held.take() else { return }
        // The servers end this term themselves. The history must not say that the holder left.
        if case .lost = end, hold.lacksRight { return }
        let release: RunRelease = await RunRelease(
            of: hold, status: end.status, isAbandoned: core.wasInterrupted)
        if case .lost = end { return }
        let ttl: TimeSpan = TimeSpan(plan.rules.budget.ttl)
        let rest: String = "the latch was not released; the lease ends by itself within \(ttl)"
        var outcome: RunRelease.Outcome = release.first
        guard core.didStart, !core.wasStopped else {
            if outcome == .unanswered { plan.say(rest) }
            return
        }
        guard outcome != .recorded else { return }
        do throws(Interruption) {
            outcome = try await wait { [cluster] in await release.insist(on: cluster) }
        } catch {
            // The command's code stays, but `--retry` must hear the signal too.
            output.yield(Event(attempt: Self.anyAttempt, input: .signal(error.number)))
        }
        guard outcome != .recorded else { return }
        let cause: String = outcome == .unanswered ? rest : "the release came late"
        plan.warn("the cluster may not have recorded the exit status \(end.status): \(cause)")
    }
}
