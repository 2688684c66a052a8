import Foundation
import Testing

@testable import CommandGuard

/// A guard in virtual time. Times are milliseconds from 0.
private struct Trial {
    static let timing = GuardTiming(
        killGrace: .milliseconds(250), margin: .milliseconds(100), jeopardyLead: .milliseconds(500))

    var core: GuardCore
    /// All actions of the guard, with their times.
    var log: [(at: Int, action: GuardCore.Action)] = []

    init(deadline: Int = 1_000, maxTime: Int? = nil, isMixed: Bool = false) {
        var timing = Self.timing
        timing.sparesChildren = isMixed
        timing.maxTime = maxTime.map { .milliseconds($0) }
        core = GuardCore(timing: timing, deadline: Self.moment(deadline))
    }

    static func moment(_ milliseconds: Int) -> BootTime {
        BootTime(nanoseconds: Int64(milliseconds) * 1_000_000)
    }

    @discardableResult
    mutating func handle(_ input: GuardCore.Input, at time: Int) -> [GuardCore.Action] {
        let actions = core.handle(input, at: Self.moment(time))
        log += actions.map { (time, $0) }
        return actions
    }

    /// Lets time pass. The guard wakes up when it wants to, and some process is always left.
    mutating func pass(from start: Int, to end: Int) {
        var now = start
        while true {
            let wake = core.wake(after: Self.moment(now))
            now = max(now + 1, Int(wake.nanoseconds / 1_000_000))
            guard now <= end else { return }
            let actions = handle(.tick, at: now)
            if actions.contains(.lookForLeft) { handle(.left(true), at: now) }
        }
    }

    func times(of action: GuardCore.Action) -> [Int] {
        log.filter { $0.action == action }.map(\.at)
    }
}

@Suite("The guard's decisions, in virtual time")
struct GuardCoreTests {
    @Test("--max-time counts from the start, and no drain prolongs it", arguments: 0...2)
    func maxTime(steps: Int) {
        var trial = Trial(deadline: 10_000, maxTime: 2_000)
        trial.handle(.commandStarted, at: 100)
        let inputs: [GuardCore.Input] = [
            .order(.drain(Trial.moment(9_000))), .commandEnded(.exited(0)),
        ]
        for input in inputs.prefix(steps) { trial.handle(input, at: 200) }
        trial.pass(from: 200, to: 3_000)
        #expect(trial.times(of: .report(.ending(.overtime))) == [2_100])
        #expect(trial.times(of: .signalAll(SIGTERM)).last == 2_100)
        #expect(trial.times(of: .signalAll(SIGKILL)).first == 2_350)
    }

    @Test("--max-time is the reason only if it came first, and it delays no SIGKILL")
    func firstReason() {
        for (limit, reason) in [(600, GuardReason.overtime), (700, .deadline)] {
            var trial = Trial(maxTime: limit)
            trial.handle(.commandStarted, at: 0)
            let actions = trial.handle(.tick, at: 900)
            #expect(
                actions.contains(.report(.ending(reason))) && actions.last == .signalAll(SIGKILL))
        }
        for earlier in [GuardCore.Input.order(.end), .commandEnded(.exited(0))] {
            var trial = Trial(maxTime: 100)
            trial.handle(.commandStarted, at: 0)
            trial.handle(earlier, at: 99)
            trial.pass(from: 99, to: 1_000)
            #expect(trial.times(of: .report(.ending(.overtime))).isEmpty)
        }
    }

    @Test("a drain sends one SIGTERM, and does not kill a command that needs longer")
    func drain() {
        var trial = Trial(deadline: 10_000)
        trial.handle(.order(.drain(Trial.moment(2_000))), at: 10)
        trial.handle(.order(.drain(Trial.moment(2_000))), at: 20)
        trial.pass(from: 20, to: 9_000)
        #expect(trial.log.map(\.action) == [.signalAll(SIGTERM)])
    }

    @Test("a moved deadline applies to the children, and sends no signal", arguments: [900, 5_000])
    func movedDrain(first: Int) {
        var trial = Trial(deadline: 10_000)
        trial.handle(.order(.drain(Trial.moment(first))), at: 10)
        trial.handle(.commandEnded(.exited(0)), at: 20)
        trial.handle(.order(.moveDrain(Trial.moment(2_000))), at: 30)
        trial.pass(from: 30, to: 2_000)
        #expect(trial.times(of: .signalAll(SIGTERM)) == [10, 1_650])
        #expect(trial.times(of: .signalAll(SIGKILL)).first == 1_900)
    }

    @Test("a later drain sends another SIGTERM, and its time applies to the children")
    func laterDrain() {
        var trial = Trial(deadline: 10_000)
        trial.handle(.order(.drain(Trial.moment(500))), at: 10)
        trial.handle(.order(.drain(Trial.moment(2_000))), at: 600)
        trial.handle(.commandEnded(.exited(0)), at: 610)
        trial.pass(from: 610, to: 2_000)
        #expect(trial.times(of: .signalAll(SIGTERM)).prefix(2) == [10, 600])
        #expect(trial.times(of: .signalAll(SIGKILL)).first == 1_900)
    }

    @Test("the children of a drained command get the time of the drain, and never more")
    func drainedChildren() {
        for (deadline, term, kill) in [(10_000, 1_650, 1_900), (1_000, 650, 900)] {
            var trial = Trial(deadline: deadline)
            trial.handle(.order(.drain(Trial.moment(2_000))), at: 10)
            trial.handle(.commandEnded(.signaled(SIGTERM)), at: 20)
            #expect(trial.handle(.left(true), at: 20).isEmpty)
            trial.pass(from: 20, to: 2_000)
            #expect(trial.times(of: .signalAll(SIGTERM)) == [10, term])
            #expect(trial.times(of: .signalAll(SIGKILL)).first == kill)
        }
    }

    @Test(
        "leftover processes are killed before the end of a drain that is shorter than the grace"
    )
    func shortDrain() {
        let order = GuardCore.Input.order(.drain(Trial.moment(200)))
        for inputs in [[order, .commandEnded(.exited(0))], [.commandEnded(.exited(0)), order]] {
            var trial = Trial(deadline: 10_000)
            for input in inputs { trial.handle(input, at: 10) }
            trial.pass(from: 10, to: 300)
            #expect(trial.times(of: .signalAll(SIGKILL)).first == 100)
        }
    }

    @Test("a loss ends the children of a drained command at once")
    func lossInDrain() {
        var trial = Trial(deadline: 10_000)
        trial.handle(.order(.drain(Trial.moment(5_000))), at: 10)
        trial.handle(.commandEnded(.exited(0)), at: 20)
        #expect(trial.handle(.order(.end), at: 30).contains(.signalAll(SIGTERM)))
        trial.pass(from: 30, to: 1_000)
        #expect(trial.times(of: .signalAll(SIGKILL)).first == 280)
    }

    @Test("without a renewal jeopardy, SIGTERM and SIGKILL come at their moments")
    func silence() {
        var trial = Trial()
        trial.pass(from: 0, to: 1_050)
        #expect(trial.times(of: .report(.jeopardy)) == [500])
        #expect(trial.times(of: .startJeopardyCommand) == [500])
        #expect(trial.times(of: .signalAll(SIGTERM)) == [650])
        #expect(trial.core.latestKill == Trial.moment(900))
        #expect(trial.times(of: .signalAll(SIGKILL)).first == 900)
    }

    @Test("the guard repeats SIGKILL until no process is left, and then ends")
    func untilNothingIsLeft() {
        var trial = Trial()
        trial.pass(from: 0, to: 905)
        // Before the command itself has ended, the guard does not look for other processes.
        #expect(trial.times(of: .lookForLeft).isEmpty)
        trial.handle(.commandEnded(.signaled(9)), at: 906)
        trial.handle(.left(true), at: 906)
        #expect(trial.times(of: .finish).isEmpty)
        trial.pass(from: 906, to: 940)
        #expect(trial.times(of: .signalAll(SIGKILL)).count >= 3)
        trial.handle(.left(false), at: 941)
        #expect(trial.times(of: .report(.gone)) == [941])
        #expect(trial.times(of: .finish) == [941])
        #expect(trial.handle(.tick, at: 2_000).isEmpty)
    }

    @Test("a renewal delays every step, and allows a new warning")
    func renewals() {
        var trial = Trial()
        trial.pass(from: 0, to: 550)
        trial.handle(.order(.deadline(Trial.moment(1_500))), at: 560)
        trial.pass(from: 560, to: 1_100)
        #expect(trial.times(of: .report(.jeopardy)) == [500, 1_000])
        #expect(trial.times(of: .signalAll(SIGTERM)).isEmpty)
        trial.pass(from: 1_100, to: 1_200)
        #expect(trial.times(of: .signalAll(SIGTERM)) == [1_150])
    }

    @Test("an older deadline changes nothing, and a later one does not stop the end of a command")
    func deadlinesOnlyGrow() {
        var trial = Trial()
        trial.handle(.order(.deadline(Trial.moment(400))), at: 10)
        trial.pass(from: 10, to: 660)
        #expect(trial.times(of: .signalAll(SIGTERM)) == [650])
        trial.handle(.order(.deadline(Trial.moment(5_000))), at: 700)
        trial.pass(from: 700, to: 910)
        #expect(trial.times(of: .signalAll(SIGKILL)).first == 900)
    }

    @Test(
        "after an order to end, or without latchctl, SIGTERM comes at once and SIGKILL after the grace",
        arguments: [GuardCore.Input.order(.end), .orphaned])
    func ended(input: GuardCore.Input) {
        var trial = Trial(deadline: 10_000)
        trial.handle(input, at: 100)
        #expect(trial.times(of: .signalAll(SIGTERM)) == [100])
        // The search for processes to signal ends with the grace, not with the deadline.
        #expect(trial.core.latestKill == Trial.moment(350))
        trial.pass(from: 100, to: 400)
        #expect(trial.times(of: .signalAll(SIGKILL)).first == 350)
        trial.handle(input, at: 401)
        #expect(trial.times(of: .signalAll(SIGTERM)) == [100])
    }

    @Test("shortly before the deadline SIGKILL does not wait for the grace")
    func endedLate() {
        var trial = Trial()
        trial.handle(.order(.end), at: 640)
        trial.pass(from: 640, to: 1_000)
        #expect(trial.times(of: .signalAll(SIGKILL)).first == 890)
        var late = Trial()
        late.handle(.order(.deadline(Trial.moment(1_100))), at: 1)
        late.handle(.orphaned, at: 745)
        late.pass(from: 745, to: 1_100)
        #expect(late.times(of: .signalAll(SIGKILL)).first == 995)
    }

    @Test("a guard that woke late ends everything at once")
    func suspended() {
        var trial = Trial()
        let actions = trial.handle(.tick, at: 60_000)
        #expect(actions.contains(.signalAll(SIGTERM)))
        #expect(actions.contains(.signalAll(SIGKILL)))
    }

    @Test("if a command ends by itself and leaves no process, the guard reports that at once")
    func finished() {
        var trial = Trial()
        #expect(
            trial.handle(.commandEnded(.exited(3)), at: 10)
                == [.report(.exited(.exited(3))), .lookForLeft])
        #expect(trial.handle(.left(false), at: 10) == [.report(.gone), .finish])
    }

    @Test("processes that a command leaves behind get SIGTERM, and SIGKILL after the grace")
    func leftBehind() {
        var trial = Trial(deadline: 10_000)
        trial.handle(.commandEnded(.exited(0)), at: 100)
        trial.handle(.left(true), at: 100)
        var logger = trial
        #expect(logger.handle(.left(false), at: 110) == [.report(.gone), .finish])
        trial.pass(from: 100, to: 900)
        #expect(trial.times(of: .report(.ending(.finished))) == [600])
        #expect(trial.times(of: .signalAll(SIGTERM)) == [600])
        #expect(trial.times(of: .signalAll(SIGKILL)).first == 850)
    }

    @Test("the wait for a logger delays no loss and no limit, and no leftover ends in silence")
    func shortSettling() {
        let cases: [(Trial, GuardCore.Input, Int)] = [
            (Trial(), .order(.end), 110), (Trial(), .orphaned, 110), (Trial(), .tick, 5_000),
            (Trial(deadline: 500), .tick, 150), (Trial(maxTime: 200), .tick, 200),
        ]
        for (start, input, time) in cases {
            var trial = start
            trial.handle(.commandStarted, at: 0)
            trial.handle(.commandEnded(.exited(0)), at: 100)
            trial.handle(.left(true), at: 100)
            let actions: [GuardCore.Action] = Array(trial.handle(input, at: time).prefix(2))
            #expect(actions == [.report(.ending(.finished)), .signalAll(SIGTERM)])
        }
    }

    @Test("a command was told to end, unless it has outlived the signal by a minute")
    func told() {
        let cases: [(Int32?, Int, Bool)] = [
            (SIGHUP, 59_999, true), (SIGHUP, 60_000, false), (SIGQUIT, 1, true), (SIGINT, 1, true),
            (SIGUSR1, 1, false), (SIGWINCH, 1, false), (nil, 200, true),
        ]
        for (number, end, isTold) in cases {
            var trial = Trial(deadline: 100_000)
            if let number {
                trial.core.noteSignal(number, at: Trial.moment(0))
            } else {
                trial.handle(.order(.drain(Trial.moment(100))), at: 0)
            }
            let actions = trial.handle(.commandEnded(.exited(0)), at: end)
            #expect(actions.contains(.report(.told)) == isTold)
        }
    }

    @Test("--kill-mode mixed spares the children until the command ends or the latch is lost")
    func mixed() {
        var trial = Trial(deadline: 10_000, isMixed: true)
        #expect(trial.handle(.order(.signal(SIGTERM)), at: 1) == [.signalCommand(SIGTERM)])
        #expect(trial.handle(.order(.drain(Trial.moment(2_000))), at: 10) == [.terminateCommand])
        let cases: [(GuardCore.Input, Int)] = [
            (.order(.end), 270), (.orphaned, 270), (.commandEnded(.exited(0)), 1_900),
        ]
        for (input, kill) in cases {
            var next = trial
            next.handle(input, at: 20)
            next.pass(from: 20, to: 2_000)
            #expect(next.times(of: .signalAll(SIGTERM)).first == 20)
            #expect(next.times(of: .signalAll(SIGKILL)).first == kill)
        }
    }

    @Test("the guard passes signals on to the group unchanged, even while it ends the command")
    func passedOn() {
        var trial = Trial()
        #expect(trial.handle(.order(.signal(SIGUSR1)), at: 10) == [.signalGroup(SIGUSR1)])
        trial.handle(.order(.end), at: 20)
        #expect(trial.handle(.order(.signal(SIGINT)), at: 30) == [.signalGroup(SIGINT)])
    }

    @Test("a command does not start once SIGTERM would be due")
    func tooLate() {
        let core = Trial().core
        #expect(core.latestStart == Trial.moment(650))
    }

    @Test(
        "for any order of inputs, every tick after deadline - margin sends SIGKILL"
    )
    func invariant() {
        for seed in UInt64(1)...2_000 {
            var random = Random(state: seed)
            var trial = Trial(isMixed: seed % 2 == 0)
            var now = 0
            var hasEnded = false
            var deadline = 1_000
            while now < 4_000 {
                now += random.next(40)
                var isOver = false
                let input: GuardCore.Input
                switch random.next(12) {
                case 0, 1, 2:
                    // A renewal never comes after the moment at which the command must end.
                    guard now < deadline - 350 else { fallthrough }
                    deadline = max(deadline, now + 400 + random.next(600))
                    input = .order(.deadline(Trial.moment(deadline)))
                case 3: input = .order(.signal(SIGHUP))
                case 4 where random.next(20) == 0: input = .order(.end)
                case 5 where random.next(20) == 0: input = .orphaned
                case 6 where !hasEnded && random.next(20) == 0:
                    hasEnded = true
                    input = .commandEnded(.exited(0))
                default: input = .tick
                }
                var actions = trial.handle(input, at: now)
                if actions.contains(.lookForLeft) {
                    actions += trial.handle(.left(true), at: now)
                }
                isOver = actions.contains(.finish)
                #expect(!isOver, "seed \(seed)")
                if now >= deadline - 100, input != .order(.deadline(Trial.moment(deadline))) {
                    let tick = trial.handle(.tick, at: now)
                    #expect(tick.contains(.signalAll(SIGKILL)), "seed \(seed), \(now) ms")
                }
            }
        }
    }
}

/// A small generator. The same seed gives the same run.
struct Random {
    var state: UInt64

    mutating func next(_ bound: Int) -> Int {
        state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        return Int((state >> 33) % UInt64(bound))
    }
}
