import Foundation
import Testing

@testable import CommandGuard

private func moment(_ milliseconds: Int) -> BootTime {
    BootTime(nanoseconds: 0) + .milliseconds(milliseconds)
}

private func grant(until deadline: Int) -> RunGrant {
    RunGrant(fencingToken: 7, term: 1, deadline: moment(deadline))
}

private let rules = RunRules(budget: RunBudget(ttl: .seconds(1)))

@Suite("latchctl run with late answers and pauses, in virtual time")
struct RunHistoryTests {
    @Test("a grant in jeopardy keeps its term beyond --wait, and starts after the next renewal")
    func staleGrant() {
        var core = RunCore(rules: rules, waitUntil: moment(650))
        let granted = core.handle(.holding(grant(until: 1_000)), at: moment(600))
        #expect(granted == [.say("granted; waiting for a renewal first")])
        #expect(core.handle(.tick, at: moment(700)).isEmpty)
        #expect(core.handle(.renewed(moment(1_100)), at: moment(700)).isEmpty)
        #expect(core.wasGranted && !core.didStart)
        var renewed = core
        let fresh = grant(until: 1_700)
        #expect(
            renewed.handle(.renewed(fresh.deadline), at: moment(750))
                == [.publish(fresh), .start(fresh)])
        #expect(renewed.didStart)
        var signalled = core
        #expect(
            signalled.handle(.signal(SIGTERM), at: moment(750)) == [.finish(.interrupted(SIGTERM))])
        guard case .finish(.lost) = core.handle(.tick, at: moment(1_100)).first else {
            Issue.record("not lost")
            return
        }
        #expect(!core.didStart && !signalled.didStart)
    }

    @Test(
        "a command that the guard did not execute has not started",
        arguments: [
            (GuardReport.late, 121), (.notExecuted(.init(errno: ENOENT, cause: "its a b")), 127),
            (.notExecuted(.init(errno: ETXTBSY)), 126), (.failed(.command, errno: EAGAIN), 125),
        ] as [(GuardReport, Int32)])
    func notStarted(report: GuardReport, code: Int32) {
        #expect(GuardReport(line: report.line) == report)
        var core = RunCore(rules: rules, waitUntil: nil)
        _ = core.handle(.holding(grant(until: 1_000)), at: moment(0))
        _ = core.handle(.report(report), at: moment(1))
        guard case .finish(let end) = core.handle(.report(.gone), at: moment(2)).first else {
            Issue.record("no end")
            return
        }
        #expect(end.code == code && !core.didStart)
    }

    @Test("a silent cluster is reported after 10 s, once; a busy latch and a pause are not")
    func silence() {
        var core = RunCore(rules: rules, waitUntil: nil)
        var warnings: [Int] = []
        for time in Array(stride(from: 0, to: 60_000, by: 250)) + [60_250, 200_000] {
            if time <= 20_000 || time == 60_250 { _ = core.handle(.heard, at: moment(time)) }
            if core.handle(.tick, at: moment(time)) == [.warn(Silence.words)] {
                warnings.append(time)
            }
        }
        #expect(warnings == [29_750])
    }

    @Test("processes that outlast SIGKILL after the command's end are reported, and keep the latch")
    func lingering() {
        var core = RunCore(rules: rules, waitUntil: nil)
        _ = core.handle(.holding(grant(until: 99_000)), at: moment(0))
        _ = core.handle(.report(.exited(.exited(0))), at: moment(0))
        #expect(core.handle(.tick, at: moment(10_249)).isEmpty)
        guard case .warn = core.handle(.tick, at: moment(10_250)).first else {
            Issue.record("no warning")
            return
        }
        #expect(core.handle(.tick, at: moment(50_000)).isEmpty)
    }

    @Test(
        "the library's earlier end of a grant comes after SIGTERM and SIGKILL, and moves neither",
        arguments: [200, 333, 1_000, 5_000, 10_000, 86_400_000])
    func earlyEnd(ttl: Int) {
        let budget = RunBudget(ttl: .milliseconds(ttl))
        let lead = min(budget.ttl / 20, .milliseconds(250))
        #expect(budget.untilKill + budget.margin / 2 <= budget.life - lead)
        var core = GuardCore(timing: budget.timing, deadline: moment(0) + budget.life)
        #expect(core.handle(.tick, at: moment(0) + budget.untilTerm).last == .signalAll(SIGTERM))
        #expect(core.handle(.tick, at: moment(0) + budget.untilKill) == [.signalAll(SIGKILL)])
        let told = core.handle(.order(.end), at: moment(0) + (budget.life - lead))
        #expect(told == [.signalAll(SIGKILL)])
    }

    @Test("if either process runs, the command is dead at the deadline, and before the release")
    func random() {
        var codes: Set<Int32> = []
        for seed in UInt64(1)...500 {
            var pair = Pair(random: Random(state: seed))
            while pair.end == nil, pair.now < 20_000 {
                pair.advance()
                #expect(!pair.isAlive || pair.now < pair.certain, "seed \(seed), \(pair.now) ms")
            }
            #expect(pair.end != nil && !pair.isAlive, "seed \(seed)")
            // A command that SIGKILL has ended must not look like a success.
            #expect(pair.end?.code != 0 || pair.hasFinished, "seed \(seed)")
            codes.insert(pair.end?.code ?? -1)
        }
        #expect(codes.isSuperset(of: [0, 121]))
    }
}

/// latchctl and its guard with a command that ignores SIGTERM. Renewals come late, twice, out of
/// order or never, and one of the two processes pauses at times.
private struct Pair {
    var random: Random
    var now = 0
    /// The latest deadline that the cluster has promised.
    var certain = 1_000
    var (isAlive, hasFinished) = (false, false)
    var end: RunEnd?

    private var run = RunCore(rules: rules, waitUntil: nil)
    private var warden: GuardCore?
    private var answers: [(at: Int, deadline: Int)] = []
    private var inputs: [RunCore.Input] = [.holding(grant(until: 1_000))]
    private var orders: [GuardCore.Input] = []
    private var pause = (isOfGuard: false, until: 0)

    init(random: Random) { self.random = random }

    mutating func advance() {
        now += 10
        if now % 330 == 0, now < min(certain, 6_000), random.next(6) > 0 {
            certain = now + 1_000
            for _ in 0...random.next(2) { answers.append((now + random.next(400), certain)) }
        }
        inputs += answers.filter { $0.at <= now }.map { .renewed(moment($0.deadline)) }
        answers.removeAll { [now] in $0.at <= now }
        if now >= pause.until, random.next(100) == 0 {
            pause = (random.next(2) == 0, now + random.next(1_500))
        }
        if isAlive, random.next(300) == 0 {
            (isAlive, hasFinished) = (false, true)
            orders.append(.commandEnded(.exited(0)))
        }
        if random.next(1_000) == 0 { inputs.append(.lost("evicted")) }
        if now >= pause.until || pause.isOfGuard { stepLatchctl() }
        if now >= pause.until || !pause.isOfGuard { stepGuard() }
    }

    private mutating func stepLatchctl() {
        var open = (inputs + [.tick])[...]
        inputs = []
        while let input = open.popFirst() {
            for action in run.handle(input, at: moment(now)) {
                switch action {
                case .start(let grant):
                    warden = GuardCore(timing: rules.budget.timing, deadline: grant.deadline)
                    isAlive = true
                case .order(let order): orders.append(.order(order))
                case .kill:
                    if warden != nil { inputs.append(.guardVanished) }
                    (warden, isAlive) = (nil, false)
                    open.append(.killed(isAnyLeft: false))
                case .finish(let result): end = result
                case .say, .warn, .publish: break
                }
            }
        }
    }

    private mutating func stepGuard() {
        var open = (orders + [.tick])[...]
        orders = []
        while let input = open.popFirst() {
            for action in warden?.handle(input, at: moment(now)) ?? [] {
                switch action {
                case .signalAll(SIGKILL) where isAlive:
                    isAlive = false
                    open.append(.commandEnded(.signaled(SIGKILL)))
                case .lookForLeft: open.append(.left(isAlive))
                case .report(let report): inputs.append(.report(report))
                case .signalAll, .signalGroup, .startJeopardyCommand, .finish: break
                case .signalCommand, .terminateCommand: break
                }
            }
        }
    }
}
