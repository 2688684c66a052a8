import Foundation
import Testing

@testable import CommandGuard

private typealias Term = OwnRequests.Term

private func moment(_ seconds: Int) -> BootTime { BootTime(nanoseconds: 0) + .seconds(seconds) }

private let outage = RunEnd.refused("no answer", isWorthRetrying: true)
private let skip = RunEnd.skipped(sinceLastTerm: .seconds(12))
private let unused = RunCourse.Step.exit(.refused(RunCourse.unusedTerm, isWorthRetrying: false))
private let look = RunCourse.Step.readHistory(after: .zero)
private let lostTerm = Term(holder: "me", session: 5, age: .seconds(12))
private let yesterday = Term(holder: "me", session: 1, age: .seconds(86_400), hasExitStatus: true)

private func rules(interval: Int = 3_600, wait: Int? = 1_800, isRetried: Bool = false) -> RunRules {
    var rules = RunRules(
        budget: RunBudget(ttl: .seconds(10)), wait: wait.map { .seconds($0) }, isRetried: isRetried)
    rules.minimumInterval = .seconds(interval)
    return rules
}

private func course(_ rules: RunRules = rules(), isNameUnique: Bool = true) -> RunCourse {
    let own = OwnRequests(participant: "me", isNameUnique: isNameUnique, since: moment(0))
    return RunCourse(rules: rules, timeout: .seconds(5), own: own)
}

extension RunCourse {
    /// Loses the answer to the first request, and gets `end` for the second one.
    fileprivate func afterLostAnswer(_ end: RunEnd = skip) -> RunCourse {
        var course = self
        let first = course.ended(.init(end: outage, isAnyUnanswered: true), at: moment(5))
        #expect(first == .retry(outage, after: .milliseconds(500)))
        let second = course.ended(.init(end: end), at: moment(13))
        #expect(second == look)
        return course
    }

    fileprivate func reading(_ terms: Term..., isTruncated: Bool = false, at time: Int = 13) -> Step
    {
        var course = self
        return course.read(
            .success(.init(terms: terms, isTruncated: isTruncated)), at: moment(time))
    }
}

@Suite("The attempts of latchctl run, in virtual time")
struct RunCourseTests {
    @Test("a conflict without an earlier request needs no history")
    func plain() {
        for end in [skip, .busy(holder: "b")] {
            var course = course()
            #expect(course.ended(.init(end: end), at: moment(1)) == .exit(end))
            #expect(course.warning(after: end) == nil)
        }
    }

    @Test("after a lost answer latchctl replaces its own term, and accepts that of another")
    func lostAnswer() {
        let course = course().afterLostAnswer()
        #expect(course.reading(yesterday, lostTerm) == .attempt(.takeover))
        #expect(course.reading(Term(holder: "b", session: 6, age: .seconds(3))) == .exit(skip))
        #expect(course.reading(lostTerm, Term(holder: "b", session: 6, age: .zero)) == unused)
        var evicted = lostTerm
        evicted.wasForced = true
        #expect(course.reading(evicted) == unused)
        #expect(course.reading(yesterday, lostTerm, isTruncated: true) == .attempt(.takeover))
        #expect(course.reading(lostTerm, isTruncated: true) == unused)
    }

    @Test("an extra run before an unused term does not cost the job")
    func earlierExtra() {
        let extra = Term(holder: "alice", session: 3, age: .seconds(600), hasExitStatus: true)
        #expect(course().afterLostAnswer().reading(extra, lostTerm) == .attempt(.takeover))
        #expect(course(isNameUnique: false).afterLostAnswer().reading(extra, lostTerm) == unused)
    }

    @Test("a name that the user chose proves nothing, but older and finished terms are not ours")
    func sharedName() {
        let course = course(isNameUnique: false).afterLostAnswer()
        #expect(course.reading(lostTerm) == unused)
        #expect(course.reading(Term(holder: "me", session: 2, age: .seconds(60))) == .exit(skip))
        var finished = lostTerm
        finished.hasExitStatus = true
        #expect(course.reading(finished) == .exit(skip))
    }

    @Test("a latch that an own request still holds is not busy")
    func ownHolder() {
        let course = course(rules(interval: 0)).afterLostAnswer(.busy(holder: "me"))
        var open = lostTerm
        open.isOpen = true
        #expect(course.reading(open) == .readHistory(after: .milliseconds(250)))
        #expect(course.reading(lostTerm, at: 14) == .attempt(.takeover))
        let refused = RunEnd.refused(RunCourse.unusedTerm, isWorthRetrying: true)
        #expect(course.reading(open, at: 18) == .retry(refused, after: .milliseconds(500)))
    }

    @Test("without the history a skip is an outage, with a warning")
    func unreadable() {
        var course = course(rules(wait: 10)).afterLostAnswer()
        let refused = Refused(reason: "no answer", isWorthRetrying: true)
        #expect(course.read(.failure(refused), at: moment(18)) == .exit(outage))
        #expect(course.warning(after: outage)?.contains("may skip it for 1h") == true)
    }

    @Test("a grant at the end of --wait is used", arguments: [0, 3_600])
    func endOfWait(interval: Int) {
        var course = course(rules(interval: interval, wait: 10), isNameUnique: false)
        #expect(course.ended(.init(end: .notInTime, sessions: [5]), at: moment(13)) == look)
        #expect(course.reading(yesterday) == .exit(.notInTime))
        #expect(
            course.read(.success(.init(terms: [lostTerm])), at: moment(13)) == .attempt(.takeover))
        #expect(course.waitUntil(at: moment(13)) == moment(28))
    }

    @Test("a --wait without any answer is no conflict: latchctl tries once more")
    func noAnswer() {
        var course = course(rules(wait: 1))
        #expect(course.ended(.init(end: .notInTime, isAnyUnanswered: true), at: moment(1)) == look)
        #expect(course.read(.success(.init(terms: [])), at: moment(1)) == .attempt(.lastTry))
        var silent = course
        guard case .exit(.refused) = silent.ended(.init(end: .notInTime), at: moment(16)) else {
            Issue.record("an outage looks like a busy latch")
            return
        }
        #expect(course.ended(.init(end: .busy(holder: "b")), at: moment(2)) == look)
        #expect(course.reading() == .exit(.notInTime))
    }

    @Test("--retry waits for the interval only after a command that has started")
    func retried() {
        for didStart in [false, true] {
            var course = course(rules(wait: nil, isRetried: true))
            let lost = RunCourse.Outcome(
                end: .lost(""), sessions: [5], wasGranted: true, didStart: didStart)
            #expect(
                course.ended(lost, at: moment(1)) == .retry(.lost(""), after: .milliseconds(100)))
            let step = course.ended(.init(end: skip), at: moment(13))
            #expect(step == (didStart ? .retry(skip, after: .seconds(3_588)) : look))
        }
    }

    @Test("grants that always come too late end as an unavailable cluster")
    func alwaysLate() {
        var course = course()
        var terms: [Term] = []
        for session in 1...UInt64(RunCourse.mostTakeovers + 1) {
            let late = RunCourse.Outcome(end: .lost(""), sessions: [session], wasGranted: true)
            #expect(course.ended(late, at: moment(1)) == look)
            terms.append(Term(holder: "me", session: session, age: .zero, hasExitStatus: true))
            let step = course.read(.success(.init(terms: terms)), at: moment(1))
            #expect(step == (session > RunCourse.mostTakeovers ? unused : .attempt(.takeover)))
        }
    }

    @Test("without an interval, a grant that came too late is followed by the rest of the wait")
    func lateWithoutInterval() {
        var course = course(rules(interval: 0, wait: 10))
        let late = RunCourse.Outcome(end: .lost(""), sessions: [5], wasGranted: true)
        #expect(course.ended(late, at: moment(1)) == look)
        #expect(course.reading(lostTerm, at: 1) == .retry(.lost(""), after: .zero))
        #expect(course.reading(lostTerm, at: 13) == .attempt(.takeover))
    }

    @Test("under random faults a job runs once an interval, and no skip hides an unused term")
    func random() {
        var (takeovers, failures) = (0, 0)
        for seed in UInt64(1)...3_000 {
            var night = Night(random: Random(state: seed))
            night.run()
            #expect(night.runs <= 1, "seed \(seed): the job ran twice")
            #expect(night.machines.allSatisfy { $0.end != nil }, "seed \(seed): no end")
            for (number, machine) in night.machines.enumerated() where !machine.course.hasRun {
                guard let end = machine.end, [120, 123, 124].contains(end.code) else {
                    if machine.end?.code == 122 { failures += 1 }
                    continue
                }
                #expect(!night.terms.contains { $0.machine == number }, "seed \(seed): \(end)")
                #expect(!night.terms.isEmpty, "seed \(seed): a conflict on a free latch")
            }
            takeovers += night.runsInTakeovers
        }
        #expect(takeovers > 100 && failures > 100, "\(takeovers), \(failures)")
    }
}

/// Three machines with one nightly job, and a latch with the server's rules for an interval.
private struct Night {
    struct Machine {
        var course: RunCourse
        var step = RunCourse.Step.attempt(.usual)
        var end: RunEnd?
    }

    var random: Random
    var machines: [Machine] = []
    var terms: [(machine: Int, began: Int, ends: Int, hasExitStatus: Bool)] = []
    var (runs, runsInTakeovers, now) = (0, 0, 0)

    init(random: Random) { self.random = random }

    mutating func run() {
        let isShared = random.next(3) == 0
        machines = (0..<3).map { number in
            let wait = [nil, 8, 600][random.next(3)]
            let own = OwnRequests(
                participant: isShared ? "all" : "m\(number)", isNameUnique: !isShared,
                since: moment(0))
            let rules = rules(interval: 80_000, wait: wait, isRetried: random.next(4) == 0)
            return Machine(course: RunCourse(rules: rules, timeout: .seconds(5), own: own))
        }
        while now < 5_000, machines.contains(where: { $0.end == nil }) {
            now += random.next(3)
            advance(random.next(3))
        }
    }

    private var history: OwnRequests.History {
        .init(
            terms: terms.enumerated().map { place, term in
                Term(
                    holder: machines[term.machine].course.own.participant,
                    session: UInt64(place + 1), age: .seconds(now - term.began),
                    isOpen: now < term.ends, hasExitStatus: term.hasExitStatus && now >= term.ends)
            })
    }

    private mutating func advance(_ number: Int) {
        switch machines[number].step {
        case .attempt(let request):
            let outcome = attempt(request, number)
            machines[number].step = machines[number].course.ended(outcome, at: moment(now))
        // After a command that was cut short, the next run belongs to the next interval.
        case .retry(.skipped, _): machines[number].end = .lost("")
        case .retry: machines[number].step = .attempt(.usual)
        case .readHistory:
            let answer: Result<OwnRequests.History, Refused> =
                random.next(5) == 0
                ? .failure(Refused(reason: "", isWorthRetrying: true)) : .success(history)
            machines[number].step = machines[number].course.read(answer, at: moment(now))
        case .exit(let end): machines[number].end = end
        }
    }

    private mutating func attempt(_ request: RunCourse.Request, _ number: Int) -> RunCourse.Outcome
    {
        let unanswered = RunCourse.Outcome(
            end: random.next(3) == 0 ? .notInTime : outage, isAnyUnanswered: true)
        let fault = random.next(8)
        if fault == 0 { return unanswered }
        if let last = terms.last, request != .takeover || now < last.ends {
            return fault == 1
                ? unanswered : .init(end: request == .takeover ? .busy(holder: nil) : skip)
        }
        terms.append((number, now, now + random.next(12), false))
        if fault <= 2 { return unanswered }
        let session = UInt64(terms.count)
        if fault == 3 { return .init(end: .lost(""), sessions: [session], wasGranted: true) }
        if fault == 4 { return .init(end: .notInTime, sessions: [session]) }
        if request == .takeover {
            let verdict = machines[number].course.own.judge(
                history, interval: .seconds(80_000), holding: session, at: moment(now))
            guard verdict == .mayRun else {
                return .init(end: .refused("", isWorthRetrying: false), sessions: [session])
            }
            runsInTakeovers += 1
        }
        runs += 1
        terms[terms.count - 1].hasExitStatus = fault != 5
        return .init(
            end: fault == 5 ? .lost("") : .ended(.exited(0)), sessions: [session], wasGranted: true,
            didStart: true)
    }
}
