import LatchMachine
import RaftCore

/// The commands that a leader proposes by itself, and the log time that it stamps into entries.
///
/// These commands belong to a term. If the term ends or they are refused, the leader forgets them,
/// and proposes them again if they are still needed.
struct LeaderDuties {
    enum Duty {
        case leaderElected, expiry, sweep, logTime
    }

    /// The longest time between two stamps of log time while the machine needs them. A failover
    /// adds the time since the last stamp to the life of each session and to each interval.
    private static let stampIntervalMilliseconds: UInt64 = 1_000

    var clock: LogClock
    /// The first command of each term, which starts the grace.
    var firstCommand: Command
    /// The proposed commands that are not applied yet, by number.
    private var underWay: [UInt64: Duty] = [:]
    /// The term whose grace is in the log; nil before the first.
    private var graceTerm: Term?
    /// The moment at which this node last stamped entries as leader.
    private var lastStamp = Instant(milliseconds: 0)

    init(_ clock: LogClock, firstCommand: Command) {
        self.clock = clock
        self.firstCommand = firstCommand
    }

    func isProposed(_ duty: Duty) -> Bool { underWay.values.contains(duty) }

    /// Whether the first command of `term` is proposed or applied.
    func hasBegun(_ term: Term) -> Bool { graceTerm == term || isProposed(.leaderElected) }

    /// The commands that the leader of `term` must propose now. One of them expires sessions and
    /// forgets unused latches, and one does a portion of long work. No session expires before the
    /// grace of this term's election is in the log.
    ///
    /// - Parameter mayExpire: False shortly after a refusal, because the log is full.
    func commandsDue(
        in term: Term, at now: Instant, logTimeMilliseconds logTime: UInt64,
        for machine: inout LatchMachine, mayExpire: Bool
    ) -> [(duty: Duty, command: Command)] {
        guard graceTerm == term else {
            return isProposed(.leaderElected) ? [] : [(.leaderElected, firstCommand)]
        }
        var due: [(duty: Duty, command: Command)] = []
        if let next = machine.nextExpiryMilliseconds, next < logTime, !isProposed(.expiry),
            mayExpire
        {
            let expired = machine.expiredSessions(at: logTime)
            if !expired.isEmpty || machine.hasOverdueWork(at: logTime) {
                due.append((.expiry, .expire(expired)))
            }
        }
        if machine.needsSweep, maySweep(in: term), mayExpire { due.append((.sweep, .sweep)) }
        if machine.needsLogTime, !isProposed(.logTime),
            now.milliseconds(since: lastStamp) >= Self.stampIntervalMilliseconds
        {
            due.append((.logTime, .renew([])))
        }
        return due
    }

    /// The moment at which the leader of `term` may propose the expiry that has work after
    /// `logTime`.
    func moment(ofExpiryAfter logTime: UInt64, in term: Term) -> Instant? {
        graceTerm == term && !isProposed(.expiry) ? clock.instant(of: logTime + 1) : nil
    }

    /// One portion is in the log at a time, so that the commands of clients come in between.
    func maySweep(in term: Term) -> Bool { graceTerm == term && !isProposed(.sweep) }

    mutating func stamped(at now: Instant) {
        if clock.isRunning { lastStamp = now }
    }

    mutating func proposed(_ duty: Duty, number: UInt64) { underWay[number] = duty }

    /// Notes that the leader of `term` applied the command with this number. Returns false if it is
    /// a client's.
    mutating func applied(_ number: UInt64, in term: Term) -> Bool {
        guard !underWay.isEmpty, let duty = underWay.removeValue(forKey: number) else {
            return false
        }
        if duty == .leaderElected { graceTerm = term }
        return true
    }

    /// Forgets a command that was refused. Returns nil if it is a client's.
    mutating func refused(_ number: UInt64) -> Duty? { underWay.removeValue(forKey: number) }

    mutating func termEnded() { underWay = [:] }
}
