import DequeModule
import LatchMachine
import RaftCore
import Sockets

/// One linearizable read that waits.
struct PendingRead {
    let query: ReadQuery
    let caller: Caller
    let sink: any ReplySink
    let deadline: Instant
    /// For a Get that waits for commands of its session: the moment to give them up.
    var closeGapAt: Instant = .never
    /// The repeated acquisition that this read answers.
    var poll: Submission?
}

/// A list that takes several turns. It searches a copy, so all its rows are of one index.
final class LongList {
    let machine: LatchMachine
    var search: NameSearch

    init(_ search: NameSearch, in machine: LatchMachine) {
        self.search = search
        self.machine = machine
    }
}

/// Linearizable reads in rounds. All reads that wait when a round begins share its read index
/// (thesis §6.4).
///
/// Each read is in exactly one place: `waiting`, an unconfirmed round, a confirmed round,
/// `parked`, `ready` or `lists`.
struct ReadTable {
    private struct Round {
        let number: UInt64
        /// The moment to ask again, if the leader has not answered.
        var retry: Instant
        var reads: [PendingRead]
        /// The highest number of the new observers that need this round's index; nil if there are
        /// none.
        let observers: UInt64?
        /// Nil until the leader has confirmed it.
        var index: LogIndex?
    }

    private var waiting: [PendingRead] = []
    private var waitingObservers: UInt64?
    /// For the observers up to this number, everything that was committed when they came is
    /// applied.
    private(set) var confirmedObservers: UInt64 = 0
    private var rounds: [Round] = []
    /// Gets that came before earlier commands of their session.
    private var parked: [SessionID: [PendingRead]] = [:]
    private var parkedCount: Int = 0
    /// The reads that only wait for their turn. Lists take long, so all others pass them.
    var ready: Deque<PendingRead> = []
    var lists: Deque<PendingRead> = []
    /// The search of the first of `lists`, if it has begun.
    var longList: LongList?
    /// The sessions whose request ids have advanced since the last answers.
    private var advanced: [SessionID] = []
    /// The rounds on behalf of other nodes, which count them by themselves.
    private var foreign: [UInt64: (server: ServerID, number: UInt64)] = [:]
    private var nextNumber: UInt64
    private let maximumRounds = 4
    private let patienceMilliseconds: UInt64

    /// - Parameter firstNumber: A random number for each process. So an answer to an earlier
    ///   process of this server confirms nothing here.
    /// - Parameter patienceMilliseconds: The time for which a round waits for the leader's answer.
    init(firstNumber: UInt64, patienceMilliseconds: UInt64) {
        nextNumber = firstNumber
        self.patienceMilliseconds = patienceMilliseconds
    }

    var count: Int {
        waiting.count + parkedCount
            + rounds.reduce(0) { $0 + $1.reads.count } + ready.count + lists.count
    }
    var isEmpty: Bool {
        waiting.isEmpty && waitingObservers == nil && rounds.isEmpty && parked.isEmpty
            && ready.isEmpty && lists.isEmpty
    }
    var hasParked: Bool { !parked.isEmpty }
    /// Whether a read or an observer waits, and another round may begin.
    var canBegin: Bool {
        (!waiting.isEmpty || waitingObservers != nil) && rounds.count < maximumRounds
    }

    mutating func add(_ read: PendingRead) {
        waiting.append(read)
    }

    /// Notes that the observers up to this number need to know what is committed now.
    mutating func addObservers(upTo number: UInt64) {
        waitingObservers = max(waitingObservers ?? 0, number)
    }

    /// Begins a round for all waiting reads and observers. Returns its number, unique while the
    /// process lives.
    mutating func begin(at now: Instant) -> UInt64 {
        let number: UInt64 = takeNumber()
        rounds.append(
            Round(
                number: number, retry: now.advanced(byMilliseconds: patienceMilliseconds),
                reads: waiting, observers: waitingObservers, index: nil)
        )
        waiting = []
        waitingObservers = nil
        return number
    }

    /// A number that no other round of this process has.
    mutating func takeNumber() -> UInt64 {
        defer { nextNumber &+= 1 }
        return nextNumber
    }

    /// Begins a round on behalf of another node, and returns its number here.
    mutating func begin(_ number: UInt64, of server: ServerID) -> UInt64 {
        let own: UInt64 = takeNumber()
        foreign[own] = (server, number)
        return own
    }

    /// Removes and returns the other node's round with this number; nil if the round is not
    /// another node's.
    mutating func removeForeign(_ number: UInt64) -> (server: ServerID, number: UInt64)? {
        foreign.removeValue(forKey: number)
    }

    /// Notes the leader's answer to a round. A nil index means that the leader could not confirm
    /// it, and the reads wait again. An unknown number is a late answer, which is ignored.
    mutating func resolve(_ number: UInt64, _ index: LogIndex?) {
        guard let position = rounds.firstIndex(where: { $0.number == number && $0.index == nil })
        else { return }
        if let index {
            rounds[position].index = index
        } else {
            restart(position)
        }
    }

    private mutating func restart(_ position: Int) {
        let round = rounds.remove(at: position)
        waiting = round.reads + waiting
        if let number = round.observers { addObservers(upTo: number) }
    }

    /// Makes unconfirmed rounds wait again, because the leader changed or the link to it broke.
    mutating func restartUnconfirmed() {
        for position in rounds.indices.reversed() where rounds[position].index == nil {
            restart(position)
        }
    }

    /// The rounds to ask for again. They keep their numbers, because the first answer may only be
    /// slow.
    mutating func takeOverdue(at now: Instant) -> [UInt64] {
        rounds.indices.compactMap { position in
            guard rounds[position].index == nil, rounds[position].retry <= now else { return nil }
            rounds[position].retry = now.advanced(byMilliseconds: patienceMilliseconds)
            return rounds[position].number
        }
    }

    /// The earliest moment at which a read or a round has waited too long.
    var nextDeadline: Instant {
        guard !(parked.isEmpty && waiting.isEmpty && rounds.isEmpty) else { return .never }
        var next = parked.values.joined().map { min($0.deadline, $0.closeGapAt) }
        next += waiting.prefix(1).map(\.deadline)
        for round in rounds {
            next += round.reads.prefix(1).map(\.deadline)
            if round.index == nil { next.append(round.retry) }
        }
        return next.min() ?? .never
    }

    /// Notes that request ids of this session were decided. Its parked reads may go on.
    mutating func sessionAdvanced(_ session: SessionID) {
        if !parked.isEmpty { advanced.append(session) }
    }

    /// Notes that a snapshot replaced the machine. All parked reads may go on.
    mutating func machineRestored() { advanced += parked.keys.sorted() }

    /// Removes and returns the reads whose index is applied, and the parked reads that may go on.
    mutating func takeAnswerable(lastApplied: LogIndex) -> [PendingRead] {
        var answerable = advanced.flatMap { parked.removeValue(forKey: $0) ?? [] }
        parkedCount -= answerable.count
        advanced.removeAll(keepingCapacity: true)
        while let first = rounds.first, let index = first.index, index <= lastApplied {
            answerable += first.reads
            confirmedObservers = max(confirmedObservers, first.observers ?? 0)
            rounds.removeFirst()
        }
        return answerable
    }

    /// Makes a read wait for earlier commands of `session`. If it waits again, it keeps its moment.
    mutating func park(_ read: PendingRead, for session: SessionID, closeGapAt: Instant) {
        var read = read
        read.closeGapAt = min(read.closeGapAt, closeGapAt)
        parked[session, default: []].append(read)
        parkedCount += 1
    }

    /// The sessions with such a parked read, ascending. Every turn asks, so only these are sorted.
    private func sessions(withParked matches: (PendingRead) -> Bool) -> [SessionID] {
        parked.compactMap { $0.value.contains(where: matches) ? $0.key : nil }.sorted()
    }

    /// The highest request id of each session that a read has awaited for too long, ascending by
    /// session. It is overdue again after `retry`, because the first attempt may be lost.
    mutating func overdue(
        at now: Instant, retryAfterMilliseconds retry: UInt64
    ) -> [(session: SessionID, requestID: UInt64)] {
        sessions(withParked: { $0.closeGapAt <= now }).compactMap { session in
            var highest: UInt64?
            for (place, read) in (parked[session] ?? []).enumerated() where read.closeGapAt <= now {
                guard case .get(_, _, let requestID) = read.query else { continue }
                highest = max(highest ?? 0, requestID)
                parked[session]?[place].closeGapAt = now.advanced(byMilliseconds: retry)
            }
            return highest.map { (session, $0) }
        }
    }

    /// Removes and returns the reads that wait for a leader and whose callers can ask another node.
    mutating func removeMovable() -> [PendingRead] {
        let movable = waiting.filter(\.sink.canAskElsewhere)
        if !movable.isEmpty { waiting.removeAll(where: \.sink.canAskElsewhere) }
        return movable
    }

    /// Removes and returns the reads whose deadline has passed. `wasParked` tells whether a read
    /// waited for its session's commands.
    mutating func removeExpired(at now: Instant) -> [(read: PendingRead, wasParked: Bool)] {
        var expired: [(read: PendingRead, wasParked: Bool)] = []
        func sweep(_ reads: inout [PendingRead], parked: Bool) {
            guard reads.contains(where: { $0.deadline <= now }) else { return }
            expired += reads.filter { $0.deadline <= now }.map { ($0, parked) }
            reads.removeAll { $0.deadline <= now }
        }
        sweep(&waiting, parked: false)
        for session in sessions(withParked: { $0.deadline <= now }) {
            var reads = parked[session] ?? []
            parkedCount -= reads.count
            sweep(&reads, parked: true)
            parkedCount += reads.count
            parked[session] = reads.isEmpty ? nil : reads
        }
        for position in rounds.indices { sweep(&rounds[position].reads, parked: false) }
        if parked.isEmpty { advanced = [] }
        rounds.removeAll { $0.reads.isEmpty && $0.observers == nil }
        return expired
    }

    mutating func removeAll() -> [PendingRead] {
        var all: [PendingRead] = Array(ready) + lists
        all += parked.keys.sorted().flatMap { parked[$0] ?? [] }
        all += rounds.flatMap(\.reads) + waiting
        (ready, lists, longList) = ([], [], nil)
        waiting = []
        waitingObservers = nil
        rounds = []
        (parked, parkedCount) = ([:], 0)
        return all
    }
}
