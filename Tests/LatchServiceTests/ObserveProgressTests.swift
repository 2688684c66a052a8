import LatchAPI
import LatchMachine
import Testing

@testable import LatchService

@Suite("The terms that Observe reports")
struct ObserveProgressTests {
    private var views = MachineViews()

    /// A session joins and leaves again, `count` times. Each time makes one whole term.
    private mutating func pass(_ count: Int) {
        let session = views.open()
        for number in 0..<count {
            views.join(session, "p\(number)")
            views.apply(.leave(views.name, session, requestID: 0, participant: "p\(number)"))
        }
    }

    @Test("Without a token Observe reports only later changes, and the end of an open term")
    mutating func fromNowOn() {
        pass(3)
        let session = views.open()
        views.join(session, "open")
        var progress = ObserveProgress(afterToken: 0, afterIndex: 0)
        let first = progress.advance(to: views.view)
        #expect(first.terms.isEmpty && !first.isReset)
        views.apply(.leave(views.name, session, requestID: 0, participant: "open"))
        views.join(session, "next")
        let second = progress.advance(to: views.view)
        #expect(second.terms.map(\.holder) == ["open", "next"])
        #expect(second.terms[0].hasEnded && !second.terms[1].hasEnded)
        #expect(progress.advance(to: views.view).terms.isEmpty)
    }

    @Test("With slots Observe reports each beginning and end once, in whatever order terms end")
    mutating func slots() throws {
        views.apply(.grantLease(timeoutMilliseconds: 60_000))
        let (lease, name) = (views.machine.lastApplied, views.name)
        func acquire(_ number: UInt64) -> Command {
            .acquire(
                Acquisition(
                    name, lease: lease, requestID: number, participant: "p\(number)", slots: 3))
        }
        func news(_ progress: inout ObserveProgress, _ view: LatchView?) -> [String] {
            let (terms, isReset) = progress.advance(to: view)
            #expect(!isReset)
            return terms.map { "\($0.holder) in \($0.slot)" + ($0.hasEnded ? " ended" : "") }
        }
        views.apply(acquire(1))
        var progress = ObserveProgress(afterToken: 0, afterIndex: 0)
        #expect(news(&progress, views.view) == [])
        for number in 2...4 as ClosedRange<UInt64> { views.apply(acquire(number)) }
        #expect(news(&progress, views.view) == ["p2 in 1", "p3 in 2"])
        let seen = try #require(views.view)
        views.apply(.release(ParticipantKey(lease: lease, requestID: 2)))
        #expect(news(&progress, views.view) == ["p2 in 1 ended", "p4 in 1"])
        views.apply(.release(ParticipantKey(lease: lease, requestID: 1)))
        #expect(news(&progress, views.view) == ["p1 in 0 ended"])
        #expect(news(&progress, views.view) == [])
        for index in [0, seen.index] {
            var resumed = ObserveProgress(
                afterToken: try #require(seen.ledger.last).fencingToken, afterIndex: index)
            #expect(news(&resumed, views.view) == ["p1 in 0 ended", "p2 in 1 ended", "p4 in 1"])
        }
    }

    @Test("With a token Observe reports every later term, even to a slow reader")
    mutating func resume() throws {
        pass(5)
        let token = try #require(views.view?.ledger[1].fencingToken)
        let index = try #require(views.view?.ledger[1].ended?.index)
        var progress = ObserveProgress(afterToken: token, afterIndex: index)
        let told = progress.advance(to: views.view)
        #expect(told.terms.map(\.holder) == ["p2", "p3", "p4"])
        #expect(!told.isReset)
    }

    @Test("A reader that saw the latch before its first holder misses no term")
    mutating func resumeWithoutToken() throws {
        let before = views.open()
        let index = try #require(views.view?.index)
        pass(2)
        var progress = ObserveProgress(afterToken: 0, afterIndex: index)
        let told = progress.advance(to: views.view)
        #expect(told.terms.map(\.holder) == ["p0", "p1"])
        #expect(!told.isReset)
        var later = ObserveProgress(
            afterToken: 0, afterIndex: try #require(told.terms.first?.ended.index))
        #expect(later.advance(to: views.view).terms.map(\.holder) == ["p1"])
        #expect(before > 0)
    }

    @Test("A reader that left during an open term learns the end of that term")
    mutating func openTerm() throws {
        let session = views.open()
        views.join(session, "a")
        let view = try #require(views.view)
        views.apply(.leave(views.name, session, requestID: 0, participant: "a"))
        var progress = ObserveProgress(
            afterToken: view.state.fencingToken, afterIndex: view.index)
        #expect(progress.advance(to: views.view).terms.map(\.hasEnded) == [true])
        var later = ObserveProgress(
            afterToken: view.state.fencingToken, afterIndex: view.index + 1)
        #expect(later.advance(to: views.view).terms.isEmpty)
    }

    @Test("Terms that are no longer kept cause a reset, and history says truncated")
    mutating func reset() throws {
        pass(2)
        let token = try #require(views.view?.ledger.last?.fencingToken)
        var progress = ObserveProgress(afterToken: token, afterIndex: 0)
        _ = progress.advance(to: views.view)
        pass(65)
        #expect(views.view?.ledgers.lackTerms(after: token) == true)
        let told = progress.advance(to: views.view)
        #expect(told.isReset)
        #expect(told.terms.count == 64)
        let next = try #require(views.view?.ledger.first?.fencingToken)
        #expect(views.view?.ledgers.lackTerms(after: next) == false)
        #expect(!progress.advance(to: views.view).isReset)
    }

    @Test("A reader that requests its open term again, by the token before it, has missed nothing")
    mutating func openTermAgain() throws {
        let session = views.open()
        views.join(session, "a")
        let view = try #require(views.view)
        let before = view.state.fencingToken - 1
        let fresh = ObserveProgress(afterToken: before, afterIndex: view.index)
        // The term is the oldest one that the ledger has: first of a new latch, and later of the
        // newest 64 terms.
        var progress = fresh
        let again = progress.advance(to: views.view)
        #expect(again.terms.map(\.holder) == ["a"])
        #expect(!again.isReset)
        views.apply(.leave(views.name, session, requestID: 0, participant: "a"))
        pass(63)
        #expect(views.view?.ledger.first?.fencingToken == view.state.fencingToken)
        #expect(views.view?.ledgers.lackTerms(after: before) == false)
        progress = fresh
        let late = progress.advance(to: views.view)
        #expect(late.terms.count == 64)
        #expect(!late.isReset)
        pass(1)
        #expect(views.view?.ledgers.lackTerms(after: before) == true)
        progress = fresh
        #expect(progress.advance(to: views.view).isReset)
    }

    @Test("A latch that was deleted and created again resets the readers of the old one")
    mutating func deleted() {
        pass(2)
        var progress = ObserveProgress(afterToken: 0, afterIndex: 0)
        _ = progress.advance(to: views.view)
        views.apply(.delete([views.name]))
        #expect(progress.advance(to: views.view).terms.isEmpty)
        pass(1)
        let told = progress.advance(to: views.view)
        #expect(told.isReset)
        #expect(told.terms.count == 1)
    }

    @Test("An observer that came before the first term gets that term without a reset")
    mutating func early() {
        expectNoReset()
    }

    @Test("Nor is there a reset if the cluster has forgotten an earlier latch of that name")
    mutating func forgotten() {
        pass(3)
        views.forget()
        expectNoReset()
        #expect(views.view?.ledger.first?.term == 4)
    }

    private mutating func expectNoReset() {
        var progress = ObserveProgress(afterToken: 0, afterIndex: 0)
        #expect(progress.advance(to: nil).terms.isEmpty)
        pass(1)
        let told = progress.advance(to: views.view)
        #expect(!told.isReset)
        #expect(told.terms.count == 1)
    }
}
