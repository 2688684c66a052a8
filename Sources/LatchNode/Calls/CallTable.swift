import DequeModule
import LatchMachine
import RaftCore

/// The receiver of a command's answer.
enum Waiter {
    case reply(any ReplySink)
    /// The client follows its participant from the answer on.
    case participant(any PlaceSink)
    case subscriber(any SubscriberSink)
    /// The keep-alives of one entry, with the callers of each.
    case renewals(RenewalBuffer.Batch)
    /// No caller: the node itself sent the command.
    case nobody
    /// The node itself. The entry shows which calls were lost with a link.
    case probe

    var canAskElsewhere: Bool {
        switch self {
        case .reply(let sink): sink.canAskElsewhere
        case .participant(let sink): sink.canAskElsewhere
        case .subscriber, .renewals, .nobody, .probe: false
        }
    }
}

/// One command from its acceptance to its answer.
final class PendingCall {
    enum State: Equatable {
        /// No leader has it, as far as this node knows.
        case waiting
        /// It was sent to the leader of this term, and may be in its log.
        case inFlight(Term)
    }

    let number: UInt64
    let encodedCommand: [UInt8]
    let level: UInt8
    /// Whether the call passes those of clients that wait.
    let isUrgent: Bool
    var waiter: Waiter
    /// The session and request id of a sequenced command. The answer to an early command comes
    /// under them.
    let request: (session: SessionID, id: UInt64)?
    let deadline: Instant
    var state: State = .waiting
    /// The probe that was sent after this call's link broke. If the probe is applied first, the
    /// call was lost.
    var probe: UInt64?

    init(
        _ number: UInt64, _ envelope: CommandEnvelope, level: UInt8, _ waiter: Waiter,
        _ deadline: Instant
    ) {
        (self.number, self.level, self.waiter, self.deadline) = (number, level, waiter, deadline)
        (encodedCommand, isUrgent) = (envelope.encoded(), envelope.command.isUrgent)
        request = envelope.command.sequence.flatMap { $0.id > 0 ? $0 : nil }
    }
}

/// Calls by their numbers, which count up. Each call soon ends, so few places are empty.
private struct NumberedCalls {
    private var places: Deque<PendingCall?> = []
    private var first: UInt64 = 0
    private(set) var count: Int = 0

    /// Oldest first.
    var all: [PendingCall] { places.compactMap { $0 } }

    subscript(number: UInt64) -> PendingCall? {
        number &- first < places.count ? places[Int(number &- first)] : nil
    }

    mutating func append(_ call: PendingCall) {
        if places.isEmpty { first = call.number }
        while places.count < call.number &- first { places.append(nil) }
        places.append(call)
        count += 1
    }

    mutating func remove(_ number: UInt64) -> PendingCall? {
        guard let call = self[number] else { return nil }
        places[Int(number &- first)] = nil
        count -= 1
        while !places.isEmpty, places[0] == nil {
            places.removeFirst()
            first &+= 1
        }
        return call
    }
}

/// The commands that wait for an answer on this node, by number.
///
/// Invariant: every accepted call is in `calls` until it is answered, and is answered exactly once.
struct CallTable {
    private var calls: NumberedCalls = NumberedCalls()
    /// The numbers of calls in state `waiting`, oldest first. Some may already be answered.
    private var waiting: Deque<UInt64> = []
    /// The same for calls that pass those.
    private var urgent: Deque<UInt64> = []
    private var inFlight = 0
    private(set) var bytesInFlight: Int = 0
    /// The bytes of the urgent commands, sent or not.
    private(set) var urgentBytes: Int = 0
    private let level: @Sendable (CommandEnvelope) -> UInt8
    /// In order of deadline. Some may already be answered.
    private var deadlines: Deque<(deadline: Instant, number: UInt64)> = []
    private var nextNumber: UInt64
    /// The calls whose command is applied but waits for earlier ones.
    var early = EarlyCalls()
    var unfinished = UnfinishedCalls()
    /// The keep-alives that wait for others.
    var renewals: RenewalBuffer
    /// Whether only urgent calls follow, because the clients' loop is behind with the answers.
    var isHeldBack: Bool = false
    private let window: Int
    private let windowBytes: Int
    private let stalePlaces: Int

    /// - Parameter firstNumber: A random number for each process. So an entry from an earlier
    ///   process of this server never answers a call of this one.
    init(
        firstNumber: UInt64, thresholds: Thresholds = Thresholds(),
        level: @escaping @Sendable (CommandEnvelope) -> UInt8 = { $0.level }
    ) {
        (window, stalePlaces) = (thresholds.callsInFlight, thresholds.stalePlaces)
        windowBytes = thresholds.bytesInFlight
        renewals = RenewalBuffer(thresholds)
        self.level = level
        nextNumber = firstNumber
    }

    /// The number of calls whose command is not applied yet.
    var count: Int { calls.count }
    var isEmpty: Bool { count == 0 && early.isEmpty && unfinished.isEmpty }

    var hasOwnCommands: Bool {
        calls.all.contains { call in
            if case .probe = call.waiter { return true }
            return if case .nobody = call.waiter { true } else { false }
        }
    }
    /// Whether a call can be sent now.
    var hasWaiting: Bool { !urgent.isEmpty || !waiting.isEmpty && !isWindowFull }
    var isWindowFull: Bool { inFlight >= window || bytesInFlight >= windowBytes || isHeldBack }

    /// The deadline of the oldest call that waits for others in flight; nil if there is none.
    func deadlineOfOldestBlocked() -> Instant? {
        guard inFlight >= window / 2 || bytesInFlight > windowBytes / 2 || isHeldBack
        else { return nil }
        return waiting.first.flatMap { calls[$0]?.deadline }
    }

    /// A number that no other command of this process has.
    mutating func takeNumber() -> UInt64 {
        defer { nextNumber &+= 1 }
        return nextNumber
    }

    /// Adds a call and returns its number.
    @discardableResult
    mutating func add(_ command: Command, waiter: Waiter, deadline: Instant) -> UInt64 {
        add(CommandEnvelope(command), waiter: waiter, deadline: deadline)
    }

    @discardableResult
    mutating func add(_ envelope: CommandEnvelope, waiter: Waiter, deadline: Instant) -> UInt64 {
        let number = takeNumber()
        let call = PendingCall(number, envelope, level: level(envelope), waiter, deadline)
        calls.append(call)
        enqueue(call)
        if call.isUrgent { urgentBytes += call.encodedCommand.count }
        // Nearly always the newest call is the last one. Only calls that had to wait for the rules
        // have less time left.
        var place = deadlines.count
        while place > 0, deadlines[place - 1].deadline > deadline { place -= 1 }
        deadlines.insert((deadline, number), at: place)
        return number
    }

    private mutating func enqueue(_ call: PendingCall) {
        if call.isUrgent { urgent.append(call.number) } else { waiting.append(call.number) }
    }

    /// Passes waiting calls to `body`, urgent ones and old ones first, and marks them as sent to
    /// the leader of `term`. Stops at `limit` calls or about `bytes` of commands.
    mutating func takeWaiting(
        limit: Int, bytes: Int, term: Term, _ body: (PendingCall) -> Void
    ) {
        var (taken, size) = (0, 0)
        while taken < limit, size < bytes,
            let number = urgent.popFirst() ?? (isWindowFull ? nil : waiting.popFirst())
        {
            guard let call = calls[number], call.state == .waiting else { continue }
            (call.state, call.probe) = (.inFlight(term), nil)
            inFlight += 1
            bytesInFlight += call.encodedCommand.count
            body(call)
            taken += 1
            size += call.encodedCommand.count
        }
    }

    func contains(_ number: UInt64) -> Bool { calls[number] != nil }

    subscript(number: UInt64) -> PendingCall? { calls[number] }

    /// Oldest first.
    var all: [PendingCall] { calls.all }

    mutating func remove(_ number: UInt64) -> PendingCall? {
        guard let call = calls.remove(number) else { return nil }
        if call.state != .waiting { land(call) }
        if call.isUrgent { urgentBytes -= call.encodedCommand.count }
        return call
    }

    private mutating func land(_ call: PendingCall) {
        inFlight -= 1
        bytesInFlight -= call.encodedCommand.count
    }

    /// Removes the call if it was sent to the leader of `term`.
    mutating func remove(_ number: UInt64, handedIn term: Term) -> PendingCall? {
        calls[number]?.state == .inFlight(term) ? remove(number) : nil
    }

    /// Makes a call wait again, because the leader of `term` did not append it. Ignores a call that
    /// was sent to the leader of another term since then.
    mutating func requeue(_ number: UInt64, handedIn term: Term) {
        guard let call = calls[number], call.state == .inFlight(term) else { return }
        call.state = .waiting
        land(call)
        enqueue(call)
    }

    /// Makes lost calls wait again, after an entry of `term` was applied. Terms only grow along the
    /// log (§5.3). So a command that went to an earlier leader and is not applied by now never will
    /// be.
    mutating func requeueLost(before term: Term) {
        for number in calls.all.map(\.number) {
            guard case .inFlight(let handed) = calls[number]?.state, handed < term
            else { continue }
            requeue(number, handedIn: handed)
        }
    }

    /// Sends a probe, because the link to the leader of `term` is new.
    ///
    /// Commands from the old link are in the log or lost. To send them again could apply them
    /// twice, so an entry without effect goes first. The leader reads nothing more from the old
    /// link. So the probe follows every command that arrived over it.
    mutating func probe(_ term: Term, deadline: Instant) {
        // The new probe takes over from earlier ones. Otherwise a flapping link would pile them up.
        for call in calls.all.filter({ $0.state == .inFlight(term) }) {
            if case .probe = call.waiter { _ = remove(call.number) }
        }
        let doubtful = calls.all.filter { $0.state == .inFlight(term) }.map(\.number)
        guard !doubtful.isEmpty else { return }
        let probe = add(.renew([]), waiter: .probe, deadline: deadline)
        for number in doubtful { calls[number]?.probe = probe }
    }

    /// Makes lost calls wait again, after the entry of `probe` was applied. A call that the probe
    /// was sent for and that is not applied by now never will be.
    mutating func requeueLost(before probe: UInt64) {
        for number in calls.all.map(\.number) {
            guard let call = calls[number], call.probe == probe,
                case .inFlight(let term) = call.state
            else { continue }
            requeue(number, handedIn: term)
        }
    }

    /// The earliest moment at which a call has waited too long.
    var nextDeadline: Instant {
        let oldest: Instant = deadlines.first?.deadline ?? .never
        if early.isEmpty, unfinished.isEmpty { return oldest }
        return min(oldest, early.nextDeadline, unfinished.nextDeadline)
    }

    /// Removes and returns the calls whose deadline has passed.
    mutating func removeExpired(at now: Instant) -> [PendingCall] {
        var expired: [PendingCall] = []
        while let first = deadlines.first, first.deadline <= now || calls[first.number] == nil {
            deadlines.removeFirst()
            if let call = remove(first.number) { expired.append(call) }
        }
        // Drop the numbers of answered calls.
        while let first = waiting.first, calls[first] == nil { waiting.removeFirst() }
        if waiting.count + urgent.count > 2 * calls.count + stalePlaces {
            let alive = calls
            waiting.removeAll { alive[$0]?.state != .waiting }
            urgent.removeAll { alive[$0]?.state != .waiting }
        }
        return expired
    }

    /// Removes and returns the calls that no leader has and whose callers can ask another node.
    mutating func removeMovable() -> [PendingCall] {
        let found = calls.all.filter { $0.state == .waiting && $0.waiter.canAskElsewhere }
        for call in found { _ = remove(call.number) }
        return found
    }

    /// Removes and returns the calls that were sent to a leader. A snapshot has replaced the
    /// entries that would answer them.
    mutating func removeInFlight() -> [PendingCall] {
        let found = calls.all.filter { $0.state != .waiting }
        for call in found { _ = remove(call.number) }
        return found
    }

    mutating func removeAll() -> [PendingCall] {
        let all = calls.all
        calls = NumberedCalls()
        (waiting, urgent, inFlight, bytesInFlight, urgentBytes) = ([], [], 0, 0, 0)
        deadlines = []
        return all
    }
}

extension Command {
    /// Renewals keep holders alive. A withdrawal must not fall behind the renewal that found it.
    fileprivate var isUrgent: Bool {
        switch self {
        case .renew, .withdraw: true
        case .keyed(.renew): true
        case .leaderElected, .openSession, .closeSession, .delete, .sequenced, .closeGap, .expire,
            .handOverByOperator, .evict, .restore, .changeRules, .brief, .grantLease, .acquire,
            .release, .keyed, .sweep, .drain, .job:
            false
        }
    }

    /// The session whose request ids the command advances, and the id that it is numbered with
    /// (AQ1–AQ4). The id is 0 if it has none.
    var sequence: (session: SessionID, id: UInt64)? {
        if case .closeGap(let session, _) = self { return (session, 0) }
        if case .sequenced(_, let session, let id, _) = self { return (session, id) }
        if case .brief(_, let session, let id, _) = self { return (session, id) }
        return nil
    }
}
