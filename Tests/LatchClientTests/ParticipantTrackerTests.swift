import Testing

@testable import LatchClient

private let start = ContinuousClock.now

/// The moment this many milliseconds after the beginning of a test.
private func at(_ milliseconds: Int) -> ContinuousClock.Instant {
    start + .milliseconds(milliseconds)
}

private let alive = Lifetime.Answer.alive(validFor: .milliseconds(1_000))

/// A tracker for a session that was opened at 0 with a TTL of 1 s. Its deadline is 999, and a
/// grant ends at 949.
private func makeBelief() -> ParticipantTracker {
    ParticipantTracker(lifetime: Lifetime(validFor: .milliseconds(1_000), sentAt: at(0)))
}

@Suite("The certain knowledge of a client")
struct ParticipantTrackerTests {
    @Test("a grant begins once, and ends before its deadline with no answer from anybody")
    func deadline() {
        var tracker = makeBelief()
        #expect(
            tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
                == [.began(token: 7, term: 1)])
        #expect(tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(20)) == [])
        #expect(tracker.holds(7, at: at(948)) && tracker.deadline(of: 7, at: at(948)) == at(999))
        #expect(!tracker.holds(7, at: at(949)) && tracker.deadline(of: 7, at: at(949)) == at(949))
        #expect(tracker.advance(to: at(600)) == [.jeopardy])
        #expect(
            tracker.advance(to: at(949)) == [.ended(.deadlinePassed), .over(.deadlinePassed)])
        #expect(tracker.receive(alive, sentAt: at(900), at: at(1_000)) == [])
        #expect(!tracker.holds(7, at: at(1_001)))
    }

    @Test("a session that is refused for lack of a right ends with that reason, unless renewed")
    func denial() {
        var tracker = makeBelief()
        _ = tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
        tracker.noteRight(isDenied: true, sentAt: at(200))
        var mended = tracker
        _ = mended.receive(alive, sentAt: at(300), at: at(310))
        // The answers to older beats change nothing.
        mended.noteRight(isDenied: true, sentAt: at(250))
        _ = tracker.receive(alive, sentAt: at(100), at: at(310))
        #expect(tracker.advance(to: at(1_099)).last == .over(.failed(LossReason.withdrawal)))
        #expect(mended.advance(to: at(1_299)).last == .over(.deadlinePassed))
    }

    @Test("a confirmation counts from the sending of its request, not from its arrival")
    func sending() {
        var tracker = makeBelief()
        _ = tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
        #expect(tracker.receive(alive, sentAt: at(300), at: at(900)) == [.jeopardy])
        #expect(tracker.lifetime.deadline == at(1_299))
    }

    @Test("the answer of a stalled beat does not move a later deadline")
    func stalledBeat() {
        var lifetime = Lifetime(validFor: .milliseconds(1_000), sentAt: at(0))
        lifetime.receive(alive, sentAt: at(600))
        lifetime.receive(alive, sentAt: at(300))
        #expect(lifetime.deadline == at(1_599))
        #expect(lifetime.confirmedAt == at(600))
    }

    @Test("jeopardy does not shorten a grant, and ends with the next confirmation")
    func jeopardy() {
        var tracker = makeBelief()
        _ = tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
        #expect(tracker.receive(.jeopardy, sentAt: at(300), at: at(350)) == [.jeopardy])
        #expect(tracker.holds(7, at: at(948)))
        // An answer to a beat before the newest confirmation changes nothing.
        #expect(tracker.receive(alive, sentAt: at(400), at: at(450)) == [.confirmed])
        #expect(tracker.receive(.jeopardy, sentAt: at(350), at: at(460)) == [])
    }

    @Test("a late confirmation does not undo a loss, even if nobody has noticed the loss yet")
    func lateAnswer() {
        var tracker = makeBelief()
        _ = tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
        #expect(
            tracker.receive(alive, sentAt: at(900), at: at(1_100))
                == [.ended(.deadlinePassed), .over(.deadlinePassed)])
        #expect(tracker.end == .deadlinePassed)
    }

    @Test("a place in the queue outlives the deadline; a grant then waits for a confirmation")
    func waiting() {
        var tracker = makeBelief()
        #expect(
            tracker.receive(.queued(position: 1), index: 5, at: at(10)) == [.queued(position: 1)])
        #expect(tracker.advance(to: at(2_000)) == [])
        #expect(tracker.receive(.holding(token: 9, term: 2), index: 9, at: at(2_100)) == [])
        #expect(!tracker.holds(9, at: at(2_100)))
        #expect(
            tracker.receive(alive, sentAt: at(2_050), at: at(2_200)) == [.began(token: 9, term: 2)])
    }

    @Test("a token that ended never begins again")
    func spent() {
        var tracker = makeBelief()
        _ = tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
        #expect(tracker.endGrant(at: at(20)) == [.ended(.handedOver)])
        #expect(tracker.receive(.holding(token: 7, term: 1), index: 8, at: at(30)) == [])
        #expect(
            tracker.receive(.queued(position: 1), index: 9, at: at(40)) == [.queued(position: 1)])
        #expect(
            tracker.receive(.holding(token: 11, term: 3), index: 11, at: at(50))
                == [.began(token: 11, term: 3)])
    }

    @Test("a report with an older index changes nothing")
    func oldNews() {
        var tracker = makeBelief()
        _ = tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
        #expect(tracker.receive(.queued(position: 2), index: 5, at: at(20)) == [])
        #expect(tracker.holds(7, at: at(30)))
    }

    @Test("after an operator's hand-over the former holder waits")
    func handedOver() {
        var tracker = makeBelief()
        _ = tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
        #expect(
            tracker.receive(.queued(position: 1), index: 8, at: at(20))
                == [.ended(.handedOver), .queued(position: 1)])
    }

    @Test("an eviction and the end of the session are final")
    func final() {
        var evicted = makeBelief()
        _ = evicted.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
        #expect(
            evicted.receive(.out(.evicted), index: 8, at: at(20))
                == [.ended(.evicted), .over(.evicted)])
        #expect(evicted.receive(.holding(token: 9, term: 2), index: 9, at: at(30)) == [])
        var lost = makeBelief()
        #expect(lost.receive(.lost, sentAt: at(10), at: at(20)) == [.over(.sessionEnded)])
    }
}

@Suite("The grant that a beat shows")
struct BeliefHoldingTests {
    private func holding(_ token: UInt64, _ index: UInt64) -> ParticipantTracker.HeldToken {
        ParticipantTracker.HeldToken(token: token, term: 1, lossReason: .evicted, index: index)
    }

    @Test("a token that the session no longer holds is over, for the reported reason")
    func over() {
        var tracker = makeBelief()
        _ = tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
        #expect(tracker.receive(alive, holding(7, 20), sentAt: at(20), at: at(30)) == [])
        #expect(
            tracker.receive(alive, holding(0, 21), sentAt: at(40), at: at(50)) == [.ended(.evicted)]
        )
        #expect(tracker.end == nil)
        // A late report changes nothing. The Join stream reports the rest.
        #expect(tracker.receive(.holding(token: 7, term: 1), index: 22, at: at(60)) == [])
        #expect(tracker.receive(.out(.evicted), index: 21, at: at(70)) == [.over(.evicted)])
    }

    @Test("a beat with an older index than the newest report changes nothing")
    func old() {
        var tracker = makeBelief()
        _ = tracker.receive(.holding(token: 7, term: 1), index: 9, at: at(10))
        #expect(tracker.receive(alive, holding(0, 8), sentAt: at(20), at: at(30)) == [])
        #expect(tracker.holds(7, at: at(40)))
        _ = tracker.receive(.queued(position: 1), index: 10, at: at(50))
        #expect(tracker.receive(alive, holding(7, 9), sentAt: at(60), at: at(70)) == [])
        #expect(tracker.held == nil)
    }

    @Test("a report of the place counts, even if its index is older than that of the beat")
    func place() {
        var tracker = makeBelief()
        _ = tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
        #expect(
            tracker.receive(alive, holding(0, 12), sentAt: at(20), at: at(30)) == [.ended(.evicted)]
        )
        #expect(
            tracker.receive(.queued(position: 3), index: 9, at: at(40)) == [.queued(position: 3)])
        // The next beat does not undo it.
        #expect(tracker.receive(alive, holding(0, 13), sentAt: at(50), at: at(60)) == [])
    }

    @Test("a grant begins with the beat that shows it, once")
    func begins() {
        var tracker = makeBelief()
        _ = tracker.receive(.queued(position: 1), index: 5, at: at(10))
        #expect(
            tracker.receive(alive, holding(8, 9), sentAt: at(20), at: at(30))
                == [.began(token: 8, term: 1)])
        #expect(tracker.receive(.holding(token: 8, term: 1), index: 8, at: at(40)) == [])
        #expect(tracker.receive(.queued(position: 1), index: 5, at: at(50)) == [])
        #expect(
            tracker.receive(alive, holding(11, 12), sentAt: at(60), at: at(70))
                == [.ended(.handedOver), .began(token: 11, term: 1)])
    }

    @Test("a grant that waits for a confirmation, and is over before it comes, never begins")
    func neverBegins() {
        var tracker = makeBelief()
        _ = tracker.receive(.queued(position: 1), index: 5, at: at(10))
        #expect(tracker.receive(.holding(token: 8, term: 1), index: 8, at: at(1_100)) == [])
        #expect(tracker.receive(alive, holding(0, 9), sentAt: at(1_050), at: at(1_200)) == [])
        #expect(tracker.receive(.holding(token: 8, term: 1), index: 8, at: at(1_210)) == [])
    }

    @Test("a late grant never begins if a newer beat shows that the session holds nothing")
    func grantOfBefore() {
        var tracker = makeBelief()
        _ = tracker.receive(.queued(position: 1), index: 50, at: at(10))
        // The token was granted at index 80, and an operator passed the latch on at 90.
        #expect(tracker.receive(alive, holding(0, 100), sentAt: at(20), at: at(30)) == [])
        #expect(tracker.receive(.holding(token: 8, term: 1), index: 80, at: at(40)) == [])
        #expect(tracker.receive(alive, holding(8, 80), sentAt: at(15), at: at(45)) == [])
        #expect(tracker.held == nil)
        #expect(
            tracker.receive(.queued(position: 2), index: 90, at: at(50)) == [.queued(position: 2)])
        #expect(
            tracker.receive(.holding(token: 12, term: 3), index: 101, at: at(60))
                == [.began(token: 12, term: 3)])
    }

    @Test("no beat brings back a token that was given up")
    func yielded() {
        var tracker = makeBelief()
        _ = tracker.receive(.holding(token: 7, term: 1), index: 7, at: at(10))
        #expect(tracker.endGrant(at: at(20)) == [.ended(.handedOver)])
        #expect(tracker.receive(alive, holding(7, 8), sentAt: at(15), at: at(30)) == [])
        #expect(!tracker.holds(7, at: at(30)))
        #expect(tracker.resign(.resigned, at: at(40)) == [.over(.resigned)])
        #expect(tracker.receive(alive, holding(9, 10), sentAt: at(50), at: at(60)) == [])
    }
}

@Suite("The schedule of renewals")
struct BeatBookTests {
    private func schedule(_ milliseconds: Int) -> KeepAliveSchedule {
        KeepAliveSchedule(ttl: .milliseconds(milliseconds), longestAttempt: .seconds(2))
    }

    @Test("one beat renews all sessions that are due soon, each every third of its TTL")
    func together() throws {
        var book = BeatBook()
        book.add(1, schedule: schedule(6_000), confirmedAt: at(0))
        book.add(2, schedule: schedule(6_000), confirmedAt: at(200))
        book.add(3, schedule: schedule(60_000), confirmedAt: at(0))
        #expect(book.nextDue == at(2_000))
        let none = book.takeDue(on: 1, at: at(1_999))
        #expect(none == [])
        let taken = book.takeDue(on: 1, at: at(2_000)).first
        let beat = try #require(taken)
        #expect(beat.sessions == [1, 2])
        #expect(beat.sentAt == at(2_000))
        #expect(book.nextDue == at(4_000))
    }

    @Test("a further stream renews all sessions, and no session waits for a stream that has lost")
    func overtaken() {
        var book = BeatBook()
        book.add(1, schedule: schedule(6_000), confirmedAt: at(0))
        book.add(2, schedule: schedule(60_000), confirmedAt: at(0))
        let first = book.takeDue(on: 1, at: at(2_000))[0]
        #expect(book.nextTry == at(2_300))
        let second = book.takeAll(on: 2, at: at(2_300))
        book.add(3, schedule: schedule(6_000), confirmedAt: at(320))
        let third = book.takeDue(on: 1, at: at(2_320))[0]
        #expect(([first] + second + [third]).map(\.sessions) == [[1], [1], [2], [3]])
        let verdicts = (second + [first]).map {
            book.answer($0, decided: Set($0.sessions), at: at(2_340))
        }
        #expect(verdicts == [.won, .won, .late] && book.nextTry == nil)
        let again = book.takeDue(on: 2, at: at(2_340))
        #expect(again.map(\.sessions) == [[3]] && book.nextDue == at(4_300))
    }

    @Test("a lease whose renewals wait for a disk holds up no shorter one")
    func stalledLongLease() throws {
        var book = BeatBook()
        book.add(1, schedule: schedule(600_000), confirmedAt: at(0))
        book.add(2, schedule: schedule(5_000), confirmedAt: at(198_000))
        #expect(book.takeDue(on: 1, at: at(200_000)).map(\.sessions) == [[1, 2]])
        var confirmedAt = at(198_000)
        for stream in 2...100 as ClosedRange<UInt64> {
            let now = try #require(book.nextTry)
            let beats = book.takeAll(on: stream, at: now)
            #expect(beats.map(\.sessions) == [[2], [1]] && now < confirmedAt + .seconds(4))
            let verdict = book.answer(beats[0], decided: [2], at: now + .milliseconds(100))
            #expect(verdict == .won)
            confirmedAt = now
        }
    }

    @Test("a beat behind a confirmed one can be late too, and an undecided session comes again")
    func pipelined() {
        var book = BeatBook()
        for (key, time) in [(1, 0), (2, 0), (3, 260)] {
            book.add(UInt64(key), schedule: schedule(6_000), confirmedAt: at(time))
        }
        let first = book.takeDue(on: 1, at: at(2_000))[0]
        let second = book.takeDue(on: 1, at: at(2_260))[0]
        let verdict = book.answer(first, decided: [1], at: at(2_280))
        #expect(verdict == .won && book.nextTry == at(2_820))
        #expect(book.nextDue == at(2_880))
        // The answer to an old beat must not pass for that of a new one.
        book.removeAll()
        book.add(4, schedule: schedule(6_000), confirmedAt: at(0))
        let later = book.takeDue(on: 1, at: at(3_600))[0]
        #expect(later.sequence > second.sequence)
    }

    @Test("more than a thousand sessions take several requests")
    func many() {
        var book = BeatBook()
        for key in 1...2_500 {
            book.add(UInt64(key), schedule: schedule(6_000), confirmedAt: at(0))
        }
        let sizes = book.takeDue(on: 1, at: at(2_000)).map(\.sessions.count)
        #expect(sizes == [1_000, 1_000, 500])
    }
}

@Suite("Joining again")
struct RejoinTests {
    @Test("the pauses grow, and start again after a long stay; after an eviction the pause is long")
    func pauses() {
        var schedule = RejoinSchedule(policy: .default)
        var pauses: [Duration] = []
        for _ in 0..<4 {
            if let pause = schedule.pause(after: .sessionEnded, random: 0) { pauses.append(pause) }
        }
        #expect(pauses == [50, 100, 200, 400].map { .milliseconds($0) })
        schedule.noteStay(.seconds(60))
        #expect(schedule.pause(after: .sessionEnded, random: 0) == .milliseconds(50))
        #expect(schedule.pause(after: .evicted, random: 0) == .milliseconds(2_500))
        var never = RejoinSchedule(policy: .never)
        #expect(never.pause(after: .evicted, random: 0) == nil)
    }
}

@Suite("The position of an observer")
struct ObserverPlaceTests {
    private typealias Entry = (token: UInt64, hasEnded: Bool, term: UInt64)

    @Test("an open term is requested again, and reported again only when it has ended")
    func openTerm() {
        var place = ObserverPlace(afterToken: 0)
        let first = place.receive(
            index: 9, terms: [Entry](), current: (token: 8, isHeld: true))
        #expect(first == [])
        #expect(place.afterToken == 7)
        let again = place.receive(
            index: 9, terms: [(8, false, 1)] as [Entry], current: (8, true))
        #expect(again == [])
        let ended = place.receive(
            index: 12, terms: [(8, true, 1), (12, false, 2)] as [Entry], current: (12, true))
        #expect(ended == [1, 2])
        #expect(place.afterToken == 8)
        let old = place.receive(
            index: 10, terms: [(8, true, 1)] as [Entry], current: (8, false))
        #expect(old == nil)
    }
}
