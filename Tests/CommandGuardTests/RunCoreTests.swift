import Foundation
import Testing

@testable import CommandGuard

private func moment(_ milliseconds: Int) -> BootTime {
    BootTime(nanoseconds: Int64(milliseconds) * 1_000_000)
}

private func grant(_ token: UInt64 = 7, until deadline: Int = 1_000) -> RunGrant {
    RunGrant(fencingToken: token, term: 1, deadline: moment(deadline))
}

private let budget = RunBudget(ttl: .seconds(1))

@Suite("The decisions of latchctl run, in virtual time")
struct RunCoreTests {
    private func running(_ rules: RunRules = RunRules(budget: budget)) -> RunCore {
        var core = RunCore(rules: rules, waitUntil: nil)
        _ = core.handle(.holding(grant()), at: moment(0))
        _ = core.handle(.report(.started(42)), at: moment(10))
        return core
    }

    @Test("the command starts with the grant, not before")
    func start() {
        var core = RunCore(rules: RunRules(budget: budget), waitUntil: nil)
        let queued = core.handle(.queued(position: 2, holder: "a"), at: moment(0))
        #expect(queued == [.say("waiting, behind a")])
        #expect(core.handle(.tick, at: moment(100_000)).isEmpty)
        #expect(
            core.handle(.holding(grant()), at: moment(5)) == [.publish(grant()), .start(grant())])
    }

    @Test("a guard that cannot read /proc causes a warning, and no release")
    func blindGuard() {
        var core = running()
        let warning = RunCore.blindness(RunFailure("the guard cannot read /proc", errno: EMFILE))
        #expect(core.handle(.report(.blind(errno: EMFILE)), at: moment(20)) == [.warn(warning)])
        #expect(warning.contains("ulimit -n"))
    }

    private let notice = RunCore.Input.draining("b asks", until: moment(30_000))

    @Test("after --max-time the result is 118, whatever else happens, and nothing is repeated")
    func overtime() {
        var rules = RunRules(budget: budget, isRetried: true)
        rules.conflictCode = 0
        for input in [.tick, notice, .lost("evicted"), .signal(SIGTERM)] {
            var core = running(rules)
            for step in [.report(.ending(.overtime)), input, .report(.exited(.exited(0)))] {
                _ = core.handle(step, at: moment(20))
            }
            #expect(core.handle(.report(.gone), at: moment(30)) == [.finish(.overtime)])
        }
        #expect(rules.code(after: .overtime, isCutShort: true) == 118)
        #expect(rules.pause(after: .overtime, waited: .zero) == nil)
    }

    @Test("a drained command keeps the latch until it has ended; latchctl then exits with 119")
    func drained() {
        var core = running()
        #expect(core.handle(notice, at: moment(20)).first == .order(.drain(moment(30_000))))
        #expect(core.handle(notice, at: moment(30)).isEmpty)
        let renewal = core.handle(.renewed(moment(1_400)), at: moment(400))
        #expect(renewal.first == .order(.deadline(moment(1_400))))
        #expect(core.handle(.report(.exited(.exited(3))), at: moment(500)).isEmpty)
        let moved = core.handle(.draining("", until: moment(900)), at: moment(505))
        #expect(moved == [.order(.moveDrain(moment(900)))])
        let end = RunEnd.drained(.exited(3))
        #expect(core.handle(.report(.gone), at: moment(510)) == [.finish(end)])
        var rules = RunRules(budget: budget)
        rules.conflictCode = 0
        #expect(rules.code(after: end, isCutShort: true) == 119 && end.status == 3)
        #expect(rules.pause(after: end, waited: .zero) == nil)
        #expect(RunRules(budget: budget, isRetried: true).pause(after: end, waited: .zero) != nil)
    }

    @Test("a drain that runs out is a loss, also for the processes that the command has left")
    func drainRunsOut() {
        var core = running()
        _ = core.handle(notice, at: moment(20))
        _ = core.handle(.report(.exited(.signaled(SIGTERM))), at: moment(30))
        #expect(core.handle(.lost("forced"), at: moment(40)).first == .order(.end))
        #expect(core.handle(.report(.gone), at: moment(50)) == [.finish(.lost("forced"))])
    }

    @Test("a drain repeats no command that has ended by itself or that the user has stopped")
    func drainComesSecond() {
        let stop = RunCore.Input.signal(SIGTERM)
        let exit = RunCore.Input.report(.exited(.exited(0)))
        for inputs in [[exit, notice], [stop, notice, exit], [notice, stop, exit]] {
            var core = running()
            for input in inputs { _ = core.handle(input, at: moment(20)) }
            #expect(core.handle(.report(.gone), at: moment(30)) == [.finish(.ended(.exited(0)))])
        }
    }

    @Test("after a drained eviction --retry leaves the others time to come")
    func drainedEviction() {
        var core = running()
        _ = core.handle(.draining("", until: moment(900), isEviction: true), at: moment(20))
        _ = core.handle(.report(.exited(.exited(0))), at: moment(30))
        let end = RunEnd.drained(.exited(0), isEviction: true)
        #expect(core.handle(.report(.gone), at: moment(40)) == [.finish(end)])
        let rules = RunRules(budget: budget, isRetried: true)
        #expect(rules.pause(after: end, waited: .zero) == .milliseconds(2_500))
    }

    @Test("a command that outlives the time of a called-off drain ends by itself")
    func calledOff() {
        let first = RunCore.Input.draining("b asks", until: moment(100))
        let (own, drained) = (RunEnd.ended(.exited(0)), RunEnd.drained(.exited(0)))
        let cases: [([RunCore.Input], exit: Int, signals: Int, RunEnd)] = [
            ([first, .drainCalledOff], 99, 1, drained), ([first, .drainCalledOff], 100, 1, own),
            ([first], 100, 1, drained), ([first, .drainCalledOff, notice], 100, 2, drained),
            ([first, notice], 100, 1, drained),
        ]
        for (inputs, exit, signals, end) in cases {
            var core = running()
            let actions = inputs.flatMap { core.handle($0, at: moment(20)) }
            #expect(
                actions.count { if case .order(.drain) = $0 { true } else { false } } == signals)
            _ = core.handle(.report(.exited(.exited(0))), at: moment(exit))
            #expect(core.handle(.report(.gone), at: moment(200)) == [.finish(end)])
        }
    }

    @Test("--retry queues again whenever latchctl has ended the command")
    func retried() {
        let rules = RunRules(budget: budget, isRetried: true)
        let exit = RunCore.Input.report(.exited(.exited(0)))
        let death: [RunCore.Input] = [.guardVanished, .killed(isAnyLeft: false)]
        let cases: [([RunCore.Input], Bool)] = [
            ([.draining("", until: moment(100)), .drainCalledOff, exit, .report(.gone)], true),
            (death, true), ([exit] + death, false), ([.signal(SIGTERM)] + death, false),
        ]
        for (inputs, isRepeated) in cases {
            var core = running(rules)
            let actions = inputs.flatMap { core.handle($0, at: moment(200)) }
            guard case .finish(let end) = actions.last else {
                Issue.record("\(actions)")
                continue
            }
            #expect((rules.pause(after: end, waited: .zero) != nil) == isRepeated, "\(inputs)")
        }
    }

    @Test("a signal is passed on unless the command's group got it too")
    func relayed() {
        // One letter for each 50 ms: latchctl, the guard or the keeper gets the signal, or the job
        // is continued.
        let long = String(repeating: ".", count: 120)
        let cases = [
            ("l", 1), ("ll", 2), ("gl", 0), ("lgl", 0), ("g........l", 0), ("gl......l", 1),
            ("gl..gl", 0), ("gkl", 1), ("kgl", 1), ("k....gl", 0),
            ("g\(long)l", 1), ("g\(long)cl", 0), ("gl\(long)cl", 1), ("gk\(long)cl", 1),
        ]
        for (story, count) in cases {
            var (relay, passed) = (SignalRelay(), [Int32]())
            for (place, letter) in (story + "...").enumerated() {
                let now = moment(50 * place)
                if letter == "l" { relay.latchctlGot(SIGTERM, at: now) }
                if letter == "g" { relay.guardGot(SIGTERM, at: now) }
                if letter == "c" { relay.jobContinued(at: now) }
                if letter == "k" { relay.keeperGot(SIGTERM, at: now) }
                passed += relay.takeDue(at: now)
            }
            #expect(passed.count == count && relay.wake == nil, "\(story)")
        }
    }

    @Test("a grant that already drains starts no command")
    func drainBeforeStart() {
        var core = RunCore(rules: RunRules(budget: budget), waitUntil: nil)
        #expect(core.handle(notice, at: moment(0)) == [.finish(.drained(nil))])
        #expect(core.handle(.holding(grant()), at: moment(0)).isEmpty)
        #expect(core.wasGranted && !core.didStart)
    }

    @Test("renewals go to the guard first, then to the file")
    func renewal() {
        var core = running()
        let later = grant(until: 1_400)
        #expect(
            core.handle(.renewed(moment(1_400)), at: moment(400))
                == [.order(.deadline(moment(1_400))), .publish(later)])
        #expect(core.handle(.renewed(moment(1_300)), at: moment(410)).isEmpty)
    }

    @Test("latchctl ends with the exit code of the command, or with 128 + n after a signal")
    func ended() {
        var core = running()
        _ = core.handle(.report(.exited(.exited(3))), at: moment(20))
        #expect(core.handle(.report(.gone), at: moment(20)) == [.finish(.ended(.exited(3)))])
        #expect(RunEnd.ended(.exited(3)).code == 3)
        #expect(RunEnd.ended(.signaled(15)).code == 143)
    }

    @Test("a command that was told to end is not run again when the latch is lost meanwhile")
    func stoppedThenLost() {
        var core = running(RunRules(budget: budget, isRetried: true))
        #expect(core.handle(.signal(SIGTERM), at: moment(20)) == [.order(.signal(SIGTERM))])
        _ = core.handle(.lost("gone"), at: moment(30))
        let end = core.handle(.report(.gone), at: moment(40))
        #expect(end == [.finish(.interrupted(SIGTERM))])
    }

    @Test(
        "a signal that a command may survive, such as HUP, is no request to end it",
        arguments: [SIGHUP, SIGQUIT, SIGUSR1])
    func survivedThenLost(number: Int32) {
        var core = running(RunRules(budget: budget, isRetried: true))
        #expect(core.handle(.signal(number), at: moment(20)) == [.order(.signal(number))])
        _ = core.handle(.lost("gone"), at: moment(500))
        #expect(core.handle(.report(.gone), at: moment(510)) == [.finish(.lost("gone"))])
    }

    @Test(
        "every loss of the latch ends the command, and is reported as a loss",
        arguments: [
            RunCore.Input.lost("gone"), .queued(position: 3, holder: "b"),
            .holding(RunGrant(fencingToken: 8, term: 2, deadline: moment(1_000))),
        ])
    func lost(input: RunCore.Input) {
        var core = running()
        // The order to the guard comes before the message to the user.
        #expect(core.handle(input, at: moment(300)).first == .order(.end))
        // The order comes only once.
        #expect(!core.handle(input, at: moment(301)).contains(.order(.end)))
        #expect(core.handle(.renewed(moment(9_000)), at: moment(302)).isEmpty)
        _ = core.handle(.report(.exited(.exited(0))), at: moment(310))
        let end = core.handle(.report(.gone), at: moment(320))
        guard case .finish(.lost) = end.first else {
            Issue.record("\(end)")
            return
        }
        #expect(RunEnd.lost("").code == RunExit.lost)
    }

    @Test("a command that ends soon after a signal keeps its code, but has no success")
    func told() {
        var core = running()
        #expect(GuardReport(line: GuardReport.told.line) == .told)
        _ = core.handle(.report(.told), at: moment(20))
        #expect(core.handle(.report(.exited(.exited(0))), at: moment(20)).count == 1)
        #expect(core.handle(.report(.gone), at: moment(20)) == [.finish(.ended(.exited(0)))])
        #expect(core.wasInterrupted && core.wasStopped)
    }

    @Test("leftover processes are named despite --quiet, unless the command was stopped")
    func leftovers() {
        let report = GuardReport.leftBehind("up load (7)")
        let text = "the command left processes behind; ending them: up load (7)"
        #expect(GuardReport(line: report.line) == report)
        var core = running()
        #expect(core.handle(.report(report), at: moment(20)) == [.warn(text)])
        _ = core.handle(.signal(SIGTERM), at: moment(20))
        #expect(core.handle(.report(report), at: moment(20)) == [.say(text)])
    }

    @Test("a holder whose right was withdrawn names that as the reason of its loss")
    func withdrawnRight() {
        var core = running()
        _ = core.handle(.lacksRight(true), at: moment(300))
        _ = core.handle(.report(.ending(.deadline)), at: moment(700))
        #expect(
            core.handle(.report(.gone), at: moment(710))
                == [.finish(.lost("the right to hold the latch was withdrawn"))])
    }

    @Test("a command that ended before the loss counts as ended by itself")
    func endedBeforeLoss() {
        var core = running()
        _ = core.handle(.report(.exited(.exited(0))), at: moment(300))
        #expect(core.handle(.lost("gone"), at: moment(301)) == [.order(.end)])
        #expect(core.handle(.report(.gone), at: moment(302)) == [.finish(.ended(.exited(0)))])
    }

    @Test("latchctl acts in place of an idle guard, half of the margin before the deadline")
    func backstop() {
        var core = running()
        #expect(core.handle(.tick, at: moment(949)).isEmpty)
        #expect(core.handle(.tick, at: moment(950)) == [.kill])
        // The guard may still have reported something, so wait for the end of its reports.
        #expect(core.handle(.killed(isAnyLeft: false), at: moment(951)).isEmpty)
        #expect(core.handle(.guardVanished, at: moment(952)) == [.kill])
        guard case .finish(.lost) = core.handle(.killed(isAnyLeft: false), at: moment(952)).first
        else {
            Issue.record("not lost")
            return
        }
    }

    @Test("if latchctl was stopped past the deadline, the reports of the guard count")
    func reportsBeforeBackstop() {
        var core = running(RunRules(budget: budget, isRetried: true))
        #expect(core.handle(.tick, at: moment(5_000)) == [.kill])
        _ = core.handle(.report(.exited(.exited(0))), at: moment(5_001))
        #expect(core.handle(.killed(isAnyLeft: false), at: moment(5_001)).isEmpty)
        #expect(core.handle(.report(.gone), at: moment(5_002)) == [.finish(.ended(.exited(0)))])
        // This SIGKILL may have come from latchctl itself.
        var killed = running()
        _ = killed.handle(.tick, at: moment(5_000))
        _ = killed.handle(.report(.exited(.signaled(SIGKILL))), at: moment(5_001))
        guard case .finish(.lost) = killed.handle(.report(.gone), at: moment(5_002)).first else {
            Issue.record("not lost")
            return
        }
    }

    @Test("processes that do not end are reported once at the deadline, and never count as gone")
    func overdue() {
        var core = running()
        for time in stride(from: 950, to: 990, by: 10) {
            #expect(core.handle(.tick, at: moment(time)) == [.kill])
            #expect(core.handle(.killed(isAnyLeft: true), at: moment(time)).isEmpty)
        }
        #expect(core.handle(.guardVanished, at: moment(995)) == [.kill])
        let late = core.handle(.killed(isAnyLeft: true), at: moment(1_000))
        guard case .warn(let text) = late.first else {
            Issue.record("\(late)")
            return
        }
        #expect(text.contains("left at the deadline"))
        #expect(core.handle(.killed(isAnyLeft: true), at: moment(60_000)).isEmpty)
        #expect(core.handle(.tick, at: moment(60_000)) == [.kill])
    }

    @Test("if the guard is killed, latchctl kills all its processes and fails")
    func vanished() {
        var core = running()
        #expect(core.handle(.guardVanished, at: moment(20)) == [.kill])
        // Repeat this until no process is left.
        #expect(core.handle(.killed(isAnyLeft: true), at: moment(20)).isEmpty)
        #expect(core.handle(.tick, at: moment(20)) == [.kill])
        guard
            case .finish(.failed(let reason)) = core.handle(
                .killed(isAnyLeft: false), at: moment(21)
            ).first
        else {
            Issue.record("not failed")
            return
        }
        #expect(reason.contains("was killed"))
        #expect(RunEnd.failed("").code == RunExit.failure)
    }

    @Test(
        "if the guard or the command cannot start, the message says what failed, why, and what to do"
    )
    func notStarted() {
        var core = RunCore(rules: RunRules(budget: budget), waitUntil: nil)
        _ = core.handle(.holding(grant()), at: moment(0))
        #expect(core.handle(.notStarted("why"), at: moment(1)) == [.finish(.failed("why"))])

        var lacking = RunCore(rules: RunRules(budget: budget), waitUntil: nil)
        _ = lacking.handle(.holding(grant()), at: moment(0))
        #expect(
            lacking.handle(.report(.failed(.command, errno: EAGAIN)), at: moment(1)).isEmpty)
        guard case .finish(let end) = lacking.handle(.report(.gone), at: moment(1)).first,
            case .failed(let reason) = end
        else {
            Issue.record("not failed")
            return
        }
        for word in ["fork", "Resource temporarily unavailable", "ulimit -u"] {
            #expect(reason.contains(word), "\(reason)")
        }
        #expect(end.code == RunExit.failure)

        var early = RunCore(rules: RunRules(budget: budget), waitUntil: nil)
        _ = early.handle(.holding(grant()), at: moment(0))
        #expect(early.handle(.guardVanished, at: moment(1)) == [.kill])
        guard
            case .finish(.failed(let words)) = early.handle(
                .killed(isAnyLeft: false), at: moment(1)
            ).first
        else {
            Issue.record("not failed")
            return
        }
        #expect(words.contains("before it had started the command"))
    }

    @Test("a start after the deadline is a loss, whatever the exit code is")
    func late() {
        var core = running()
        _ = core.handle(.report(.late), at: moment(700))
        _ = core.handle(.report(.exited(.exited(RunExit.lost))), at: moment(700))
        guard case .finish(.lost) = core.handle(.report(.gone), at: moment(700)).first else {
            Issue.record("not lost")
            return
        }
    }

    @Test("signals go to the command; before it runs, signals that end a process end the wait")
    func signals() {
        var core = running()
        #expect(core.handle(.signal(SIGTERM), at: moment(20)) == [.order(.signal(SIGTERM))])
        var waiting = RunCore(rules: RunRules(budget: budget), waitUntil: nil)
        #expect(waiting.handle(.signal(SIGUSR1), at: moment(1)).isEmpty)
        #expect(
            waiting.handle(.signal(SIGTERM), at: moment(2)) == [.finish(.interrupted(SIGTERM))])
        #expect(RunEnd.interrupted(SIGTERM).code == 143)
    }

    @Test("a signal that comes right after the start of its handling is heard")
    func earlySignal() async {
        await #expect(processExitsWith: .exitCode(7)) {
            RunSignals.handle(SIGTERM) { _exit(7) }
            kill(getpid(), SIGTERM)
            try await Task.sleep(for: .seconds(60))
        }
    }

    @Test("--wait and --if-free end a wait with codes of their own")
    func notGot() {
        var core = RunCore(rules: RunRules(budget: budget), waitUntil: moment(50))
        #expect(core.handle(.tick, at: moment(49)).isEmpty)
        #expect(core.handle(.tick, at: moment(50)) == [.finish(.notInTime)])
        let rules = RunRules(budget: budget, isOnlyIfFree: true)
        var free = RunCore(rules: rules, waitUntil: nil)
        #expect(
            free.handle(.queued(position: 2, holder: "a"), at: moment(0))
                == [.finish(.busy(holder: "a"))])
        #expect(RunEnd.notInTime.code == 124 && RunEnd.busy(holder: "a").code == 123)
    }

    @Test("--retry repeats some results, and ends after the others")
    func pauses() {
        let plain = RunRules(budget: budget)
        let retried = RunRules(budget: budget, isRetried: true)
        let patient = RunRules(budget: budget, wait: .seconds(5))
        let unreachable = RunEnd.refused("", isWorthRetrying: true)
        #expect(plain.pause(after: .lost(""), waited: .zero) == nil)
        #expect(retried.pause(after: .lost(""), waited: .zero) != nil)
        #expect(plain.pause(after: unreachable, waited: .zero) == nil)
        #expect(retried.pause(after: unreachable, waited: .seconds(9_999)) != nil)
        #expect(patient.pause(after: unreachable, waited: .seconds(4)) != nil)
        #expect(patient.pause(after: unreachable, waited: .seconds(5)) == nil)
        for end in [RunEnd.ended(.exited(1)), .busy(holder: nil), .notInTime, .interrupted(2)] {
            #expect(retried.pause(after: end, waited: .zero) == nil)
        }
        let refused = RunEnd.refused("", isWorthRetrying: false)
        #expect(retried.pause(after: refused, waited: .zero) == nil)
    }
}
