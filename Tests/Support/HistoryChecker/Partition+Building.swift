extension Partition {
    /// Splits the history into latches, in the order of their first use. Leaves out shared ones.
    static func split(
        _ history: [ClientOperation], _ leases: Leases, tolerance: UInt64
    ) -> [Partition] {
        var numbers: [String: Int] = [:]
        var builders: [PartitionBuilder] = []
        for (position, operation) in history.enumerated() where !operation.call.namesOnlyLease {
            let latch = operation.call.latch
            guard !leases.shared.contains(latch) else { continue }
            let number = numbers[latch] ?? builders.count
            if number == builders.count {
                numbers[latch] = number
                builders.append(PartitionBuilder(latch: latch, leases, tolerance: tolerance))
            }
            builders[number].add(operation, at: position)
        }
        return builders.map { $0.finished() }
    }
}

/// Collects one latch's operations.
private struct PartitionBuilder {
    /// All attempts of one sequenced command.
    private struct Command {
        let move: Move
        let requestID: UInt64
        /// The time at which the first attempt was sent.
        var invoked: UInt64
        /// The time of the first answer.
        var returned: UInt64?
        var reply: Reply?
        var index: UInt64 = 0
        var position: Int
        /// Whether the outcome of an attempt is unknown.
        var isOpen = false
    }

    private struct CommandKey: Hashable {
        let session: Int?
        let requestID: UInt64
        /// Distinguishes commands that are not sequenced.
        let position: Int?
    }

    /// The things that have a session's number in the partition.
    private enum Owner: Hashable {
        case session(UInt64)
        case lease(UInt64)
        case acquisition(Leases.Key)
    }

    private var partition: Partition
    private let leases: Leases
    private let tolerance: UInt64
    private var sessionNumbers: [Owner: Int] = [:]
    private var participantNumbers: [String: Int] = [:]
    private var valueNumbers = ["": 0]
    private var commandNumbers: [CommandKey: Int] = [:]
    private var commands: [Command] = []
    private var timeouts: [Int: UInt64] = [:]

    init(latch: String, _ leases: Leases, tolerance: UInt64) {
        self.leases = leases
        partition = Partition(latch: latch)
        self.tolerance = tolerance
    }

    mutating func add(_ operation: ClientOperation, at position: Int) {
        switch operation.call {
        case .openSession(_, let timeout):
            if case .opened(let id) = operation.outcome {
                open(session(id), timeout, operation, position)
            }
        case .keepAlive(_, let id):
            keepAlive(session(id), operation, position)
        case .closeSession(_, let id):
            close(session(id), operation, position)
        case .deleteLatch:
            delete(operation, position)
        case .join(_, let id, _, let participant):
            command(.join(member(participant, id)), operation, position)
        case .leave(_, let id, _, let participant):
            command(.leave(member(participant, id)), operation, position)
        case .handOver(_, let id, _, let token, let target):
            let holder = id.map { session($0) }
            command(
                .handOver(session: holder, token: token, to: number(target)), operation, position)
        case .publish(_, let id, _, let token, let value):
            let move = Move.publish(session: session(id), token: token, value: number(of: value))
            command(move, operation, position)
        case .evict(_, let participant, let id, let token):
            evict(participant, id, token, operation, position)
        case .read(_, let id):
            read(id.map { session($0) }, operation, position)
        case .frame(_, let id, _, _):
            frame(session(id), operation, position)
        case .acquire(_, let id, let request, _, _, _, _):
            let key = Leases.Key(lease: id, request: request)
            if let facts = leases.acquisitions[key], facts.attempts.first == position { add(facts) }
        case .handOverUnderLease(_, let id, let token, let target):
            let move = Move.handOver(session: lease(id), token: token, to: number(target))
            command(move, operation, position)
        case .publishUnderLease(_, let id, let token, let value):
            let move = Move.publish(session: lease(id), token: token, value: number(of: value))
            command(move, operation, position)
        case .grantLease, .renewLease, .revokeLease, .release, .keyed, .drain, .pause, .resume:
            break
        }
    }

    // MARK: Calls

    private mutating func open(
        _ session: Int, _ timeout: UInt64, _ operation: ClientOperation, _ position: Int
    ) {
        partition.sessions[session].isOpenedHere = true
        timeouts[session] = timeout
        renew(session, operation.invoked)
        append(.open(session), operation, position)
    }

    private mutating func keepAlive(
        _ session: Int, _ operation: ClientOperation, _ position: Int
    ) {
        if case .alive = operation.outcome {
            renew(session, operation.invoked)
            append(.alive(session), operation, position)
        } else {
            noteEnd(session, operation, position)
        }
    }

    private mutating func close(_ session: Int, _ operation: ClientOperation, _ position: Int) {
        switch operation.outcome {
        case .closed, .done:
            append(.close(session), operation, position)
            over(session, operation)
        case nil:
            partition.sessions[session].unplacedCloseFrom = min(
                partition.sessions[session].unplacedCloseFrom, operation.invoked)
        case .unknownSession: noteEnd(session, operation, position)
        case .opened, .alive, .state, .denied, .refused, .streamOpened, .streamClosed,
            .acquired, .renewed:
            break
        }
    }

    private mutating func delete(_ operation: ClientOperation, _ position: Int) {
        switch operation.outcome {
        case .closed:
            append(.delete, operation, position)
            partition.deletes.append(
                Partition.Delete(
                    invoked: operation.invoked, returned: operation.returned ?? .max))
        case nil:
            partition.deletes.append(
                Partition.Delete(invoked: operation.invoked, returned: .max))
        case .unknownSession, .opened, .alive, .state, .done, .denied, .refused, .streamOpened,
            .streamClosed, .acquired, .renewed:
            break
        }
    }

    private mutating func evict(
        _ participant: String, _ id: UInt64?, _ token: UInt64?, _ operation: ClientOperation,
        _ position: Int
    ) {
        var guarded: Int?
        if let id {
            let named = leases.acquisitions(of: participant, in: partition.latch)
            if let known = named.first(where: { $0.id == id }) {
                guarded = acquisition(known.key)
            } else if !leases.sessions.contains(id),
                let likely = named.first(where: { $0.id == nil })
            {
                // No answer has told the id of this participant. A denial then says nothing.
                if case .denied = operation.outcome { return }
                guarded = acquisition(likely.key)
            } else {
                guarded = session(id)
            }
        }
        let move = Move.evict(participant: number(participant), session: guarded, token: token)
        command(move, operation, position)
    }

    private mutating func command(
        _ move: Move, _ operation: ClientOperation, _ position: Int
    ) {
        let requestID = operation.call.requestID ?? 0
        let key = CommandKey(
            session: move.session, requestID: requestID,
            position: requestID == 0 ? position : nil)
        let number = commandNumbers[key] ?? commands.count
        if number == commands.count {
            commandNumbers[key] = number
            commands.append(
                Command(
                    move: move, requestID: requestID, invoked: operation.invoked,
                    position: position))
        }
        if move.joining == nil || operation.outcome == .done { partition.hasMoves = true }
        switch operation.outcome {
        case .state(let view): answer(number, .view(translate(view)), operation, position)
        case .done: answer(number, .done, operation, position)
        case .denied(let denial): answer(number, .denied(denial), operation, position)
        case .unknownSession:
            if let session = move.session { noteEnd(session, operation, position) }
            return
        case .refused(let reason): if reason != "already-acknowledged" { return }
        case nil, .opened, .alive, .closed, .streamOpened, .streamClosed, .acquired, .renewed:
            break
        }
        // A refused attempt cannot be the one that took effect.
        commands[number].invoked =
            commands[number].isOpen
            ? min(commands[number].invoked, operation.invoked) : operation.invoked
        commands[number].isOpen = true
    }

    private mutating func answer(
        _ number: Int, _ reply: Reply, _ operation: ClientOperation, _ position: Int
    ) {
        if let session = commands[number].move.session { seenAlive(session, operation.invoked) }
        let returned = operation.returned ?? .max
        guard returned < commands[number].returned ?? .max else { return }
        commands[number].returned = returned
        commands[number].reply = reply
        commands[number].index = operation.index ?? 0
        commands[number].position = position
    }

    private mutating func read(_ session: Int?, _ operation: ClientOperation, _ position: Int) {
        switch operation.outcome {
        case .state(let view):
            if let session { seenAlive(session, operation.invoked) }
            append(.read(session, translate(view)), operation, position)
        case .unknownSession:
            if let session { noteEnd(session, operation, position) }
        case nil, .opened, .alive, .closed, .done, .denied, .refused, .streamOpened,
            .streamClosed, .acquired, .renewed:
            break
        }
    }

    private mutating func frame(_ session: Int, _ operation: ClientOperation, _ position: Int) {
        switch operation.outcome {
        case .state(let view):
            append(.frame(translate(view)), operation, position)
        case .streamOpened: seenAlive(session, operation.invoked)
        case .unknownSession: noteEnd(session, operation, position)
        case nil, .opened, .alive, .closed, .done, .denied, .refused, .streamClosed, .acquired,
            .renewed:
            break
        }
    }

    // MARK: Leases

    /// Adds all attempts of an acquisition as one join, and their responses as reads of its place.
    private mutating func add(_ facts: Leases.Acquisition) {
        let session = acquisition(facts.key)
        let member = LatchModel.Member(
            participant: number(facts.participant), session: session,
            lease: lease(facts.key.lease), value: number(of: facts.value), isTry: facts.isTry)
        partition.hasMoves = true
        partition.sessions[session].timeoutFrom = facts.timeoutFrom
        var join = Command(
            move: .join(member), requestID: 0, invoked: facts.sent, position: facts.attempts[0],
            isOpen: true)
        for position in facts.attempts {
            let operation = leases.history[position]
            guard case .acquired(let answer) = operation.outcome else { continue }
            var reply: Reply?
            switch answer {
            case .holding(_, let term, let token, _):
                append(.standing(session, .holding(term: term, token: token)), operation, position)
                reply = .done
            case .queued(_, let place, let holder):
                let standing = Standing.queued(position: place, holder: holder.map { number($0) })
                append(.standing(session, standing), operation, position)
                reply = .done
            case .busy(let holder) where facts.isTry && facts.id == nil:
                reply = .busy(holder: holder.map { number($0) })
            case .busy, .out, .skipped:
                append(.standing(session, .gone), operation, position)
            }
            if answer.session == nil {
                over(session, operation)
            } else {
                seenAlive(session, operation.invoked)
            }
            guard let reply, let returned = operation.returned, returned < join.returned ?? .max
            else { continue }
            (join.reply, join.returned, join.position) = (reply, returned, position)
            join.index = operation.index.map { facts.entry ?? $0 } ?? 0
        }
        commands.append(join)
        // The model does not follow a participant that came and went without a trace.
        let isTraceless = join.reply == nil && partition.sessions[session].overBy < .max
        partition.sessions[session].unplacedCloseFrom = min(
            facts.limitFrom, isTraceless ? leases.removalFrom(facts) : .max,
            isTraceless ? facts.timeoutFrom ?? .max : .max)
        for position in facts.releases { close(session, leases.history[position], position) }
        follow(facts.key.lease, with: session)
    }

    /// Lets a session end when its lease can, and ends it at the first answer that says so.
    private mutating func follow(_ id: UInt64, with session: Int) {
        let facts = leases.leases[id] ?? Leases.Lease()
        partition.sessions[session].expiresFrom = facts.endFrom
        guard let position = facts.over else { return }
        let operation = leases.history[position]
        guard operation.invoked <= partition.sessions[session].overBy else { return }
        append(.unknown(session), operation, position)
        over(session, operation)
    }

    // MARK: Facts

    private mutating func noteEnd(
        _ session: Int, _ operation: ClientOperation, _ position: Int
    ) {
        guard case .unknownSession = operation.outcome else { return }
        append(.unknown(session), operation, position)
        over(session, operation)
    }

    private mutating func over(_ session: Int, _ operation: ClientOperation) {
        partition.sessions[session].overBy = min(
            partition.sessions[session].overBy, operation.returned ?? .max)
    }

    private mutating func seenAlive(_ session: Int, _ invoked: UInt64) {
        partition.sessions[session].aliveFrom = max(
            partition.sessions[session].aliveFrom, invoked)
    }

    /// Notes an accepted call. The session's timeout counts from its sending or later.
    private mutating func renew(_ session: Int, _ invoked: UInt64) {
        seenAlive(session, invoked)
        partition.sessions[session].expiresFrom = max(
            partition.sessions[session].expiresFrom ?? 0, invoked)
    }

    private mutating func append(
        _ action: Partition.Action, _ operation: ClientOperation, _ position: Int
    ) {
        partition.steps.append(
            Partition.Step(
                action: action, invoked: operation.invoked, returned: operation.returned ?? .max,
                index: operation.index ?? 0, requestID: 0, position: position))
    }

    // MARK: Numbers

    private mutating func session(_ id: UInt64) -> Int {
        number(of: .session(id), Partition.SessionFacts(id: id))
    }

    private mutating func acquisition(_ key: Leases.Key) -> Int {
        let id = leases.acquisitions[key]?.id ?? 0
        let facts = Partition.SessionFacts(id: id, isOpenedHere: true, isOfLease: true)
        return number(of: .acquisition(key), facts)
    }

    private mutating func lease(_ id: UInt64) -> Int {
        if let number = sessionNumbers[.lease(id)] { return number }
        let facts = Partition.SessionFacts(id: id, isOpenedHere: true, isOfLease: true)
        let number = number(of: .lease(id), facts)
        follow(id, with: number)
        return number
    }

    private mutating func number(of owner: Owner, _ facts: Partition.SessionFacts) -> Int {
        if let number = sessionNumbers[owner] { return number }
        sessionNumbers[owner] = partition.sessions.count
        partition.sessions.append(facts)
        return partition.sessions.count - 1
    }

    private mutating func number(_ participant: String) -> Int {
        if let number = participantNumbers[participant] { return number }
        participantNumbers[participant] = partition.participants.count
        partition.participants.append(participant)
        return partition.participants.count - 1
    }

    private mutating func number(of value: String) -> Int {
        if let number = valueNumbers[value] { return number }
        valueNumbers[value] = valueNumbers.count
        return valueNumbers.count - 1
    }

    private mutating func member(_ participant: String, _ id: UInt64) -> LatchModel.Member {
        LatchModel.Member(participant: number(participant), session: session(id))
    }

    private mutating func translate(_ view: LatchView) -> PartitionView {
        PartitionView(
            term: view.term, token: view.token,
            participants: view.participants.map { number($0) },
            value: view.value.map { number(of: $0) })
    }

    // MARK: End

    func finished() -> Partition {
        var partition = partition
        for command in commands where command.isOpen {
            let overBy = command.move.session.map { partition.sessions[$0].overBy } ?? .max
            if let reply = command.reply, let returned = command.returned {
                partition.steps.append(
                    Partition.Step(
                        action: .command(command.move, reply), invoked: command.invoked,
                        returned: returned, index: command.index, requestID: command.requestID,
                        position: command.position))
            } else if command.invoked <= overBy {
                partition.unknowns.append(
                    Partition.UnknownCommand(
                        move: command.move, requestID: command.requestID,
                        invoked: command.invoked))
            }
        }
        partition.sortUnknowns()
        for session in partition.sessions.indices where !partition.sessions[session].isOfLease {
            guard let renewed = partition.sessions[session].expiresFrom else { continue }
            partition.sessions[session].expiresFrom = timeouts[session].map {
                renewed.later(byMilliseconds: $0, tolerance: tolerance)
            }
        }
        return partition
    }
}

extension UInt64 {
    /// Returns the earliest time at which a timeout that began at this time can be over.
    func later(byMilliseconds timeout: UInt64, tolerance: UInt64) -> UInt64 {
        let (length, isLong) = timeout.multipliedReportingOverflow(by: 1_000_000)
        guard !isLong else { return .max }
        let (time, isLate) = addingReportingOverflow(length - Swift.min(length, tolerance))
        return isLate ? .max : time
    }
}
