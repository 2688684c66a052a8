/// The tries of one renewal. A late try gets further ones beside it, and the first confirmation
/// wins. Pure: time is an argument.
struct Race: Sendable {
    typealias Instant = ContinuousClock.Instant

    private static let mostCredit: Int = 32

    /// The sending of each try that has no answer.
    private(set) var open: [UInt64: Instant] = [:]
    /// A try beside another costs one, and a win earns one. That throttles a lasting slowness.
    /// A renewal that needs only one try restores all.
    private var credit: Int = Race.mostCredit
    private var roundTrip: Duration = .zero
    private var tries: Int = 0
    private var last: Instant?

    var isRunning: Bool { tries > 0 }

    mutating func sent(_ number: UInt64, at now: Instant) {
        if !open.isEmpty { credit = max(credit - 1, 0) }
        tries += 1
        (open[number], last) = (now, now)
    }

    mutating func failed(_ number: UInt64) {
        open[number] = nil
    }

    /// Ends the race, unless the try belongs to an earlier one.
    mutating func confirmed(_ number: UInt64, at now: Instant) {
        guard let sentAt = open[number] else { return }
        roundTrip = max(now - sentAt, (roundTrip + (now - sentAt)) / 2)
        credit = tries == 1 ? Self.mostCredit : min(credit + 1, Self.mostCredit)
        (open, tries, last) = ([:], 0, nil)
    }

    /// Returns the moment of the next try. Nil between races. The tries get denser towards `end`,
    /// when the work must stop. So a cluster that is only slow gets few of them.
    func due(_ schedule: KeepAliveSchedule, end: Instant) -> Instant? {
        guard let last else { return nil }
        let (soonest, latest): (Duration, Duration) =
            (schedule.lateness.lowerBound, schedule.lateness.upperBound)
        let late: Duration = min(max(roundTrip * 2, soonest), latest)
        if tries == 1 { return open.isEmpty ? last : last + late }
        let share: Duration = max((end - last) / 5, schedule.ttl / 100)
        let gap: Duration = credit > 0 && last < end ? min(share, latest) : latest
        return last + (open.isEmpty ? min(gap, late) : gap)
    }
}

/// Spaces out the further tries of one process, by the lag of its timers. NIO reads no socket while
/// tasks are ready, so a starved process would only make handshakes, and never see its answers.
struct Turns: Sendable {
    private var next: Race.Instant?

    /// Returns nil if a try may be sent, and else the time to wait.
    /// - Parameters:
    ///   - lag: How late the try's last timer has fired.
    ///   - overdue: The time since the try was first due.
    mutating func take(lag: Duration, overdue: Duration, ttl: Duration, at now: Race.Instant)
        -> Duration?
    {
        let longest: Duration = min(ttl / 100, .milliseconds(100))
        // The wait grows with the lag, because many short ones would be work too.
        if let next, now < next { return min(overdue, longest * 5) }
        next = now + min(lag * 4, longest)
        return nil
    }
}
