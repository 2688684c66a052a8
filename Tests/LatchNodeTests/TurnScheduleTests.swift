import NIOCore
import NIOEmbedded
import RaftCore
import Synchronization
import Testing

@testable import LatchNode

@Suite("The schedule of a node's turns")
struct TurnScheduleTests {
    private let loop = EmbeddedEventLoop()
    private let turns = Turns()

    private final class Turns: Sendable {
        let count = Atomic(0)
        func run() { count.wrappingAdd(1, ordering: .relaxed) }
    }

    private var now: Instant { Instant(milliseconds: loop.now.uptimeNanoseconds / 1_000_000) }
    private var count: Int { turns.count.load(ordering: .relaxed) }

    private func wake(_ schedule: inout TurnSchedule, in milliseconds: UInt64) {
        schedule.wake(
            at: now.advanced(byMilliseconds: milliseconds), on: loop, now: now
        ) { [turns] in turns.run() }
    }

    @Test("several requests for a turn queue one, until it has begun")
    func queue() {
        var schedule = TurnSchedule()
        for _ in 0..<3 { schedule.queue(on: loop) { [turns] in turns.run() } }
        loop.run()
        #expect(count == 1)
        schedule.queuedTurnBegan()
        schedule.queue(on: loop) { [turns] in turns.run() }
        loop.run()
        #expect(count == 2)
    }

    @Test("a wake-up stays for a later deadline, and moves for an earlier one")
    func earliestDeadline() {
        var schedule = TurnSchedule()
        wake(&schedule, in: 50)
        wake(&schedule, in: 80)
        loop.advanceTime(by: .milliseconds(49))
        #expect(count == 0)
        loop.advanceTime(by: .milliseconds(1))
        #expect(count == 1)
        wake(&schedule, in: 80)
        wake(&schedule, in: 10)
        loop.advanceTime(by: .milliseconds(10))
        #expect(count == 2)
        loop.advanceTime(by: .milliseconds(100))
        #expect(count == 2)
    }

    @Test("a turn that comes half a second after its wake-up shows a pause of the process")
    func pause() {
        var schedule = TurnSchedule()
        #expect(!schedule.wasPaused(until: now))
        wake(&schedule, in: 50)
        #expect(!schedule.wasPaused(until: now.advanced(byMilliseconds: 550)))
        #expect(schedule.wasPaused(until: now.advanced(byMilliseconds: 551)))
    }

    @Test("a deadline that is long past gets a turn at once, and shows no pause")
    func overdue() {
        var schedule = TurnSchedule()
        loop.advanceTime(by: .seconds(10))
        schedule.wake(at: Instant(milliseconds: 0), on: loop, now: now) { [turns] in turns.run() }
        loop.run()
        #expect(count == 1 && !schedule.wasPaused(until: now))
        #expect(schedule.wasPaused(until: now.advanced(byMilliseconds: 501)))
    }

    @Test("turns in a row begin one rest, unless a peer is heard or the loop is idle in between")
    func rest() {
        var schedule = TurnSchedule()
        func rests(hasInput: Bool = true) -> Bool {
            schedule.beginsRest(after: .milliseconds(6), hasInput: hasInput)
        }
        #expect([rests(), rests(hasInput: false), rests()] == [false, false, false])
        schedule.peerWasHeard()
        #expect([rests(), rests()] == [false, true])
        // The frames of a peer begin turns during the rest. They neither end nor double it.
        schedule.peerWasHeard()
        #expect([rests(), rests(), schedule.isResting] == [false, false, true])
        schedule.endRest()
        schedule.leaveWork()
        #expect([rests(hasInput: false), rests(hasInput: false)] == [false, true])
    }

    @Test("the next slice of long work waits until the sockets were read")
    func slices() throws {
        var schedule = TurnSchedule()
        #expect(schedule.takeNextSlice(after: loop.now) == nil)
        schedule.leaveWork()
        let slice = schedule.takeNextSlice(after: loop.now)
        let next = try #require(slice)
        #expect(!schedule.isSliceDue(at: loop.now))
        #expect(schedule.isSliceDue(at: next))
        #expect(schedule.takeNextSlice(after: next) == nil)
    }
}
