import Testing

@testable import LatchClient

private let start = ContinuousClock.now

private func at(_ milliseconds: Int) -> ContinuousClock.Instant {
    start + .milliseconds(milliseconds)
}

/// A lease with a TTL of 3 s from 0. Its deadline is 2997, and its grants end at 2847.
private struct Story {
    var rules = LeaseRules(
        lifetime: Lifetime(validFor: .seconds(3), sentAt: at(0)), at: at(0))

    mutating func join(
        at time: Int, until limit: Int? = nil, interval: Duration = .zero,
        after unseen: UnseenTerm = UnseenTerm()
    ) throws -> UInt64 {
        var request = try ParticipationRequest(
            "a", namespace: "", participant: "p", ttl: .seconds(3), minimumInterval: interval)
        request.waitsUntil = limit.map(at)
        return rules.join(request, after: unseen, at: at(time))
    }

    /// Makes one Acquire, and returns the notices since the last call.
    @discardableResult
    mutating func ask(
        _ requestID: UInt64, _ answer: MemberRules.Answer, index: UInt64, at time: Int
    ) throws -> [LeaseRules.Notice] {
        let ask = rules.ask(requestID, at: at(time))
        try #require(ask.isWanted)
        rules.receive(answer, index: index, to: ask, at: at(time))
        return rules.takeNotices()
    }

    mutating func hold(at time: Int) throws -> UInt64 {
        let requestID = try join(at: time)
        try ask(requestID, .place(.holding(token: 5, term: 1)), index: 5, at: time)
        return requestID
    }

    mutating func renew(at time: Int) {
        let news = LeaseRules.News(count: 0, index: 0, losses: [])
        rules.receive(.alive(validFor: .seconds(3)), news, sentAt: at(time), at: at(time))
    }

    mutating func lose(_ requestID: UInt64, _ reason: LossReason?, at time: Int) {
        let loss = LeaseRules.Loss(requestID: requestID, token: 5, reason: reason, index: 6)
        rules.receive(.init(count: 1, index: 6, losses: [loss]), at: at(time))
    }

    mutating func changes(until time: Int) -> [ParticipantTracker.Change] {
        rules.advance(to: at(time))
        return rules.takeNotices().flatMap(\.changes)
    }
}

/// `latchbench play` tests the rules that all libraries share.
@Suite("The rules of a lease that only the Swift library has")
struct LeaseRulesTests {
    @Test("a participant for several grants waits again after a hand-over, and is not released")
    func handedOver() throws {
        var story = Story()
        let member = try story.hold(at: 10)
        story.lose(member, .handedOver, at: 20)
        #expect(story.changes(until: 20) == [.ended(.handedOver)] && story.rules.due == [])
        let next = try story.ask(member, .place(.holding(token: 9, term: 2)), index: 9, at: 30)
        #expect(next.flatMap(\.changes) == [.began(token: 9, term: 2)])
    }

    @Test("an abandoned grant keeps its deadline, and is released when a dead program's would be")
    func abandoned() throws {
        var story = Story()
        let member = try story.hold(at: 10)
        story.rules.abandon(member, at: at(20))
        story.renew(at: 1_500)
        #expect(story.changes(until: 2_846) == [] && story.rules.wakeAt == at(2_847))
        #expect(story.changes(until: 2_847) == [.ended(.deadlinePassed), .over(.deadlinePassed)])
        #expect(story.rules.due == [] && !story.rules.isIdle(since: at(2_847)))
        #expect(story.rules.wakeAt == at(3_000))
        story.rules.advance(to: at(3_000))
        #expect(story.rules.due == [member] && story.rules.isIdle(since: at(3_000)))
    }

    @Test("an abandoned waiter is released at once")
    func abandonedWaiter() throws {
        var story = Story()
        let member = try story.join(at: 10)
        try story.ask(member, .place(.queued(position: 2)), index: 4, at: 10)
        story.rules.abandon(member, at: at(20))
        #expect(story.rules.due == [member])
    }

    @Test(
        "a grant that a node confirms is mended, unless it was abandoned meanwhile",
        arguments: [false, true])
    func mending(isAbandoned: Bool) throws {
        var story = Story()
        let member = try story.hold(at: 10)
        story.lose(member, nil, at: 20)
        let ask = story.rules.ask(member, at: at(30))
        if isAbandoned { story.rules.abandon(member, at: at(40)) }
        story.rules.receive(
            .place(.holding(token: 5, term: 1)), index: 8, to: ask, at: at(50))
        #expect(story.rules.members[member]?.tracker.isWithdrawn == isAbandoned)
    }

    @Test("the end of the client ends a grant, and takes no latch from its work")
    func givenUp() throws {
        var story = Story()
        _ = try story.hold(at: 10)
        story.rules.giveUp(.failed("end"), at: at(20))
        #expect(story.changes(until: 2_999) == [.ended(.failed("end")), .over(.failed("end"))])
        #expect(story.rules.due == [])
    }

    @Test(
        "a skip is an unknown outcome if an earlier attempt may have begun the term",
        arguments: [(491, LatchError.Code.outcomeUnknown), (492, .refused)])
    func unseenTerm(age: Int, code: LatchError.Code) throws {
        var story = Story()
        var unseen = UnseenTerm()
        for time in [10, 300] {
            let member = try story.join(at: time, interval: .seconds(60), after: unseen)
            let last = try story.ask(member, .place(.out(.removed)), index: 6, at: time).last?.last
            unseen = try #require(last).report.unseen
        }
        let member = try story.join(at: 500, interval: .seconds(60), after: unseen)
        let notices = try story.ask(
            member, .skipped(sinceLastTerm: .milliseconds(age)), index: 7, at: 500)
        #expect(notices.last?.last?.report.failure?.code == code)
    }

    @Test("a wait with an interval that the client must end does not look like a busy latch")
    func silentInterval() throws {
        var story = Story()
        let member = try story.join(at: 10, until: 500, interval: .seconds(60))
        try story.ask(member, .place(.queued(position: 2)), index: 4, at: 10)
        #expect(story.changes(until: 2_499) == [])
        story.rules.advance(to: at(2_500))
        #expect(story.rules.members[member]?.report.failure?.code == .outcomeUnknown)
    }

    @Test("the limit of a wait outlasts the alarms of many waits that have ended")
    func manyAlarms() throws {
        var story = Story()
        for number in 0..<200 {
            let member = try story.join(at: 10, until: number == 0 ? 900 : 500)
            try story.ask(member, .place(.queued(position: 2)), index: 4, at: 10)
            if number > 0 { try story.ask(member, .busy, index: 5, at: 10) }
        }
        #expect(story.changes(until: 999) == [] && story.rules.wakeAt == at(1_000))
        #expect(story.changes(until: 1_000) == [.over(.resigned)] && story.rules.due == [1])
    }
}
