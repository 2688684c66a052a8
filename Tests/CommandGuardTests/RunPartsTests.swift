import Foundation
import LatchClient
import Testing

@testable import CommandGuard

@Suite("The parts of latchctl run")
struct RunPartsTests {
    @Test("the moments of a budget are in order, and leave renewals half of the TTL")
    func budget() {
        for ttl in [200, 500, 1_000, 10_000, 60_000, 86_400_000] {
            let budget = RunBudget(ttl: .milliseconds(ttl))
            #expect(budget.objection == nil, "\(ttl)")
            #expect(budget.untilJeopardy <= budget.untilTerm, "\(ttl)")
            #expect(budget.untilTerm <= budget.untilKill && budget.untilKill < budget.life)
            #expect(budget.life < budget.ttl)
        }
        let ten = RunBudget(ttl: .seconds(10))
        #expect(ten.untilTerm == .microseconds(6_980_010))
        #expect(ten.untilKill == .microseconds(9_480_010))
        #expect(RunBudget(ttl: .milliseconds(100)).objection?.contains("at least 200ms") == true)
    }

    @Test(
        "every accepted kill grace leaves time for a second attempt to renew",
        arguments: [200, 333, 1_000, 5_000, 10_000, 60_000, 86_400_000] as [Int64])
    func secondTry(ttl: Int64) {
        let ttl = Duration.milliseconds(ttl)
        // Send the renewals as the client of `latchctl run` does.
        let schedule = KeepAliveSchedule(ttl: ttl, longestAttempt: LatchSettings().attemptTimeout)
        var book = BeatBook()
        let start = ContinuousClock.now
        book.add(1, schedule: schedule, confirmedAt: start)
        _ = book.takeDue(on: 1, at: start + schedule.period)
        let second = (book.nextTry ?? start + ttl) - start

        let longest = RunBudget(ttl: ttl, killGrace: RunBudget(ttl: ttl).longestKillGrace)
        #expect(longest.objection == nil)
        #expect(longest.untilTerm - second >= ttl / 10, "\(longest.untilTerm), \(second)")
        #expect(longest.untilJeopardy <= longest.untilTerm)
    }

    @Test("from a TTL of 3 s on, a renewal has 1.4 s until SIGTERM")
    func shortTTL() {
        for count in stride(from: 3_000, through: 10_000, by: 100) {
            let ttl: Duration = .milliseconds(count)
            let period: Duration = KeepAliveSchedule(ttl: ttl, longestAttempt: ttl).period
            #expect(RunBudget(ttl: ttl).untilTerm - period > .milliseconds(1_400), "\(ttl)")
        }
    }

    @Test("by default a renewal has 14 tries that leave 100 ms until SIGTERM")
    func tries() {
        let budget = RunBudget(ttl: .seconds(10))
        var schedule = KeepAliveSchedule(ttl: budget.ttl, longestAttempt: .seconds(2))
        schedule.work = budget.untilTerm
        var (book, count) = (BeatBook(), UInt64(0))
        let start = ContinuousClock.now
        book.add(1, schedule: schedule, confirmedAt: start)
        let limit = start + budget.untilTerm - .milliseconds(100)
        while let next = book.nextTry ?? book.nextDue, next <= limit {
            count += 1
            _ = book.takeAll(on: count, at: next)
        }
        #expect(count == 14)
    }

    @Test("a kill grace that is too long is refused with the grace and with the TTL that fit")
    func graces() throws {
        let refused = RunBudget(ttl: .seconds(10), killGrace: .milliseconds(3_159))
        let reason = try #require(refused.objection)
        #expect(reason.contains("at most 3148ms with a TTL of 10s"), "\(reason)")
        let ttl = try #require(RunBudget.shortestTTL(for: refused.killGrace))
        #expect(reason.contains("at least \(TimeSpan(ttl)) for"), "\(reason)")
        for grace in [0, 60, 1_000, 3_159, 30_000, 600_000] as [Int64] {
            let grace = Duration.milliseconds(grace)
            let shortest = try #require(RunBudget.shortestTTL(for: grace))
            #expect(RunBudget(ttl: shortest, killGrace: grace).objection == nil)
            let shorter = RunBudget(ttl: shortest - .milliseconds(1), killGrace: grace)
            #expect(shorter.objection != nil, "\(grace)")
        }
        #expect(RunBudget.shortestTTL(for: .seconds(86_400)) == nil)
    }

    @Test("a waiter is told who stands before it")
    func waiting() {
        #expect(waitingText(position: 2, holder: "x") == "waiting, behind x")
        #expect(waitingText(position: 4, holder: "x") == "waiting, behind x and 2 others")
        #expect(waitingText(position: 2, holder: nil) == "waiting, behind 1 participant")
    }

    @Test("orders and reports pass through the pipes unchanged")
    func wire() {
        let orders: [GuardOrder] = [
            .deadline(BootTime(nanoseconds: 123)), .end, .signal(SIGUSR1),
            .drain(BootTime(nanoseconds: 45)), .moveDrain(BootTime(nanoseconds: 46)),
        ]
        for order in orders { #expect(GuardOrder(line: order.line) == order) }
        let reports: [GuardReport] = [
            .started(7), .failed(.timer, errno: 2), .late, .blind(errno: 24), .jeopardy,
            .ending(.deadline), .ending(.told), .ending(.orphaned), .ending(.finished),
            .exited(.exited(3)), .exited(.signaled(9)), .gone,
        ]
        for report in reports { #expect(GuardReport(line: report.line) == report) }
        for line in ["", "deadline", "deadline x", "signal", "nonsense 1", "failed x 2", "gone 1"] {
            #expect(GuardOrder(line: line) == nil && GuardReport(line: line) == nil)
        }
        var buffer = LineBuffer()
        #expect(buffer.append("dead".utf8).isEmpty)
        #expect(buffer.append("line 1\nend\nsig".utf8) == ["deadline 1", "end"])
    }

    @Test("a guard reads its command line as latchctl wrote it")
    func setup() throws {
        let setup = GuardSetup(timing: RunBudget(ttl: .seconds(7)).timing, deadline: .now, will: 7)
        let read = try #require(GuardSetup(argument: setup.argument))
        #expect(read.timing == setup.timing && read.deadline == setup.deadline && read.will == 7)
        #expect(GuardSetup(argument: String(setup.argument.dropFirst(4))) == nil)
    }

    @Test("a will that is too long for its pipe has no part of a ticket")
    func will() throws {
        let ends = try GuardLink.pipe()
        defer { for end in [ends.read, ends.write] { close(end) } }
        for end in [ends.read, ends.write] { _ = fcntl(end, F_SETFL, O_NONBLOCK) }
        var will = Will(endpoints: "a:1", tls: "")
        will.tickets = (0..<9_000).map { "\($0).ticket" }
        will.put(into: ends.write)
        let tickets = try #require(Will.take(from: ends.read)).tickets
        #expect((100..<9_000).contains(tickets.count) && will.tickets.starts(with: tickets))
        #expect(Will.take(from: ends.read) == nil)
    }

    @Test("a holder sleeps until its next renewal is due, and a waiter or a late holder does not")
    func pause() {
        let (budget, short) = (RunBudget(ttl: .seconds(12)), RunBudget(ttl: .seconds(4)))
        #expect(budget.pause(left: budget.life) == .milliseconds(4_250))
        #expect(short.pause(left: short.life) == .milliseconds(600))
        for left in [nil, Duration.seconds(7)] {
            #expect(budget.pause(left: left) == .milliseconds(250))
        }
    }

    @Test("the fields of /proc/PID/stat are found for any process name")
    func processTable() throws {
        func fields(threads: Int) -> String {
            (4...22).map { $0 == 22 ? "777" : $0 == 20 ? "\(threads)" : "\($0)" }
                .joined(separator: " ")
        }
        let rest = fields(threads: 1)
        let line = Array("42 (a) Z (b) R \(rest) 0\n".utf8)
        let entry = try #require(Descendants.parse(line[...]))
        #expect(entry.pid == 42 && entry.parent == 4 && entry.group == 5 && entry.isAlive)
        #expect(entry.startTime == 777)
        let dead = Array("42 (x) Z \(rest)".utf8)
        #expect(Descendants.parse(dead[...])?.isAlive == false)
        // The first thread of this process has ended, but another one runs.
        let headless = Array("42 (x) Z \(fields(threads: 2))".utf8)
        #expect(Descendants.parse(headless[...])?.isAlive == true)
        #expect(Descendants.parse(Array("nonsense".utf8)[...]) == nil)
        #expect(Descendants.parse([]) == nil)
    }

    @Test(
        "the reports of a guard end with its link, even if the guard keeps its end of the pipe open",
        .timeLimit(.minutes(5)))
    func endOfReports() async throws {
        let ends = try GuardLink.pipe()
        defer { close(ends.write) }
        let (reports, output) = GuardLink.read(ends.read)
        GuardReport.started(7).write(to: ends.write)
        var heard: [GuardReport] = []
        for await report in reports {
            heard.append(report)
            output.finish()
        }
        #expect(heard == [.started(7)])
    }

    @Test(
        "the last report of a guard arrives even if the guard ends at the same moment",
        .timeLimit(.minutes(5)))
    func lastReport() async throws {
        for _ in 0..<20 {
            let ends = try GuardLink.pipe()
            GuardReport.started(7).write(to: ends.write)
            close(ends.write)
            let reports = GuardLink.read(ends.read).reports
            var heard: [GuardReport] = []
            for await report in reports { heard.append(report) }
            #expect(heard == [.started(7)])
        }
    }
}
