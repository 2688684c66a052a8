import LatchMachine
import RaftCore

// The expectations and pauses of a drill.
extension MachineDrill {
    var usesJobs: Bool { model.index >= jobsFrom && entriesAtLevelOne <= 0 }

    mutating func jobCommand() -> Command {
        let name = usesKeys && generator.happens(permille: 400) ? latchOfKeys() : name()
        if generator.happens(permille: 400) { drawn.caller = "admin" }
        let isPaused = model.jobs[name]?.pause != nil
        let resumes = model.isAtLevel5 ? 7 : 9
        switch generator.below(10) {
        case 0: return .job(name, .expect(nil))
        case 1..<3:
            let new = Expectation(
                successEvery: limit(), maxHeld: limit(), maxVacant: limit(),
                maxFailures: model.isAtLevel5 ? generator.pick([nil, 0, 2]) : nil)
            return .job(name, .expect(new))
        case 3..<(isPaused ? resumes : 5): return .job(name, .resume)
        default:  // default: open set (a draw)
            let reason = generator.pick(["", "move"])
            let person = model.isAtLevel5 ? generator.pick(["ada", "bo", ""]) : "ada"
            return .job(name, .pause(reason: reason, by: person, milliseconds: limit()))
        }
    }

    /// Lines waiters of one kind up behind a pause, so that its end has much to do.
    mutating func commandInPause() -> Command? {
        let name = Self.names[0]
        guard !themes.isEmpty, let latch = model.latches[name], latch.pause != nil,
            let id = model.sessions.filter({ $1.isLease }).keys.max(),
            generator.happens(permille: 400)
        else { return nil }
        let reads = themes.contains(.readers) && latch.slotCount == 1
        if reads, let first = latch.queue.first, !first.mode.isShared {
            return .evict(name, participant: first.name, session: first.id, fencingToken: 0)
        }
        var mode = Mode(isShared: reads, hearsDrain: true)
        if !reads, themes.contains(.priorities) {
            (mode.priority, mode.preemptMilliseconds) = (generator.pick([1, 2, 3]), 30)
        }
        let request = Acquisition(
            name, lease: id, requestID: newestRequestID(of: id) + 1,
            participant: "q", slots: latch.slotCount, mode: mode,
            also: reads && themes.contains(.groups) ? generator.pick([[], [Self.names[1]]]) : [])
        return Command.acquire(request).revised
    }

    mutating func isExtra(with interval: UInt64) -> Bool {
        model.isAtLevel5 && generator.happens(permille: interval == 0 ? 300 : 30)
    }

    private mutating func limit() -> UInt64 {
        let longest: UInt64 = 400 * 86_400_000
        return generator.pick(seldom() ? [longest, longest + 1] : [0, 0, 1, 15, 50])
    }
}
