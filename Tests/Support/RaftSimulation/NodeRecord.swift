import LatchMachine
import LatchNode
import RaftCore

/// The facts about one process that an outside observer has, from its start to its end.
///
/// All times are milliseconds on the clock of that process.
///
/// `@unchecked Sendable`: only one thread uses a simulation and everything in it.
final class NodeRecord: @unchecked Sendable {
    /// The last entry that it has applied.
    private(set) var applied: UInt64 = 0
    /// The last entry in the snapshot from which it started.
    let firstApplied: UInt64
    private var progress: [(at: UInt64, applied: UInt64)] = []
    /// The number of snapshots that it has installed.
    var installs = 0
    /// The time of its last turn.
    var turnedAt: UInt64 = 0
    /// The number of pauses until that turn.
    var stops = 0
    var wasLeader = false
    /// The index after which a check waits for it to go on.
    var awaitedProgress: UInt64?

    // MARK: Calls

    /// The numbers of calls that have begun and that have ended, for each ``GivenCall/Room``.
    var begun = [Int](repeating: 0, count: GivenCall.Room.allCases.count)
    var ended = [Int](repeating: 0, count: GivenCall.Room.allCases.count)
    var wishes: [GivenWish] = []
    /// The watches of keys that have begun, and not ended.
    var keySinks: [KeySink] = []
    /// Whether it has served a call that needs the current rules.
    var knowsRules = false
    /// The last entry that it had applied when it first knew the current rules.
    private(set) var rulesKnownFrom: UInt64?

    /// One call, from its arrival to its first answer.
    struct Visit {
        let isRenewal: Bool
        let isCommand: Bool
        /// Whether it is a read or a transaction of etcd's API.
        let isKeyed: Bool
        /// The stream that it opens, or the session that it renews with the stream 0.
        let subject: StreamKey?
        let givenAt: UInt64
        var answeredAt: UInt64?
    }

    var visits: [Visit] = []
    /// The positions of the visits without an answer.
    var unanswered: [Int] = []
    /// The number of requests that cancel a stream, and that number at the last turn.
    var cancels: (count: Int, whenTurning: Int) = (0, 0)
    var turns: Int = 0

    // MARK: Causes

    /// The last time at which it had each cause to fail a call. 0 for never.
    struct Causes {
        /// It had no working way to a leader.
        var leaderless: UInt64 = 0
        /// It led, or forwarded commands.
        var handed: UInt64 = 0
        var leftOut: UInt64 = 0
        var stuckDisk: UInt64 = 0
        var fullLog: UInt64 = 0
        var ownCommands: UInt64 = 0
        /// A watch of keys ended. It counts as behind until its turn comes.
        var endedWatch: UInt64 = 0
    }

    var causes: Causes = Causes()
    /// The term in which it was ready after its last turn. Nil if it was not.
    var readyTerm: Term?
    var hadOwnCommands: Bool = false
    /// The time at which it handed on each of its newest withdrawals that is not committed.
    var withdrawals: [UInt64: UInt64] = [:]
    /// Whether the next turn takes a refusal of a leader whose log is full.
    var isLogFull: Bool = false
    /// The newest round of votes in which a server heard a leader, and the number of such rounds in
    /// a row since this one followed a leader.
    var hearsay: (round: UInt64, streak: Int) = (0, 0)
    /// The servers with another digest at each index, if its state has diverged.
    var dissenters: [LogIndex: Set<ServerID>] = [:]
    /// The writes that its disk has not acknowledged.
    var writes: [(id: PersistID, at: UInt64)] = []

    func diskWait(at clock: UInt64) -> UInt64 { clock - (writes.first?.at ?? clock) }

    // MARK: The stop

    /// Whether the order to stop has reached its loop.
    var isStopping = false
    /// The number of its turns before that order was given.
    var turnsBeforeStop: Int = .max
    /// Whether the time for its open calls ran out.
    var wasCutShort = false
    var isShutDown = false

    // MARK: Freshness

    /// The lowest commit index in the leaders' messages of this turn.
    var reported: UInt64?
    private var reports: [(committed: UInt64, at: UInt64)] = []
    /// Until this time, messages may have waited in its sockets during a long pause.
    private var deafUntil: UInt64 = 0
    /// The last time at which it heard of a commit index that it has applied since.
    private(set) var freshAt: UInt64?
    /// The newest term and the highest commit index in the leaders' messages of this turn.
    var newestReport: (term: Term, committed: LogIndex) = (.zero, .zero)
    /// The last time at which it must have known that it is up to date.
    var currentAt: UInt64 = 0

    // MARK: Raft

    var timers = RaftTimers()
    var leading: LeaderClock?
    /// The last turn after which it knew a leader.
    var knewLeaderAt: UInt64 = 0
    /// The newest write of a term or a vote.
    var voteWrite: PersistID?
    var isVoteUnderWay: Bool { writes.contains { $0.id == voteWrite } }
    /// The stored term at its start, until it leads or takes AppendEntries.
    var forgottenTerm: Term?
    /// The highest position of a promise that it has certainly taken, and the same at each vote.
    var position: LogPosition = .zero
    var positions: [Term: LogPosition] = [:]
    /// The term of the last AppendEntries that reached it.
    var appendTerm: Term?
    /// Whether its log may have lacked a promised renewal at its last election.
    var mayOweGrace: Bool = false
    /// Whether it certainly knew that, and has appended no command since.
    var owesGrace: Bool = false
    private var uncommitted: [(first: LogIndex, last: LogIndex, at: UInt64, turnBefore: UInt64)] =
        []
    /// The longest time from the arrival of an entry to the commit of its index.
    private(set) var slowestCommit: UInt64 = 0

    /// The most that an overdue commit adds to an election timeout, and the end of such a timeout.
    private(set) var allowance: (milliseconds: UInt64, until: UInt64) = (0, 0)

    /// A node may count a wait from the turn before the entry, as for a change of members.
    func longestCommitWait(at clock: UInt64) -> UInt64 {
        max(slowestCommit, clock - (uncommitted.first?.turnBefore ?? clock))
    }

    func noteStall(at clock: UInt64, timeout: UInt64) {
        let waited: UInt64 = clock - (uncommitted.first?.at ?? clock)
        let more: UInt64 = min(waited - min(waited, timeout), 5_000)
        if clock > allowance.until { allowance = (0, 0) }
        guard more > 0 else { return }
        allowance = (
            max(more, allowance.milliseconds), max(clock + more + timeout, allowance.until)
        )
    }

    func noteLog(appended entries: [Entry], committed: LogIndex, at clock: UInt64) {
        if let first = entries.first, let last = entries.last {
            uncommitted.append((first.index, last.index, clock, turnedAt))
        }
        guard let oldest = uncommitted.first(where: { $0.first <= committed }) else { return }
        slowestCommit = max(slowestCommit, clock - oldest.at)
        uncommitted.removeAll { $0.last <= committed }
    }

    init(applied: UInt64 = 0) { (self.applied, firstApplied) = (applied, applied) }

    /// Notes the end of a turn. Reports count only once an entry of the current term is applied.
    func noteTurn(at clock: UInt64, applied: UInt64, isInTerm: @autoclosure () -> Bool) {
        if applied > self.applied { progress.append((clock, self.applied)) }
        self.applied = applied
        if clock > (timers.wakeUp ?? turnedAt + 1_000) + 500 {
            (reports, deafUntil) = ([], clock + 100)
        }
        if let committed = reported.take(), clock >= deafUntil {
            reports.append((committed, clock))
        }
        guard let last = reports.lastIndex(where: { $0.committed <= applied }), isInTerm() else {
            return
        }
        (freshAt, rulesKnownFrom) = (reports[last].at, rulesKnownFrom ?? applied)
        reports.removeFirst(last + 1)
    }

    /// The last entry that turns before this time have applied.
    func applied(before clock: UInt64) -> UInt64 {
        progress.first { $0.at >= clock }?.applied ?? applied
    }
}
