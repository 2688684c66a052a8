import LatchCoding

/// The first byte of an encoded command. The numbers never change, because logs on disk contain
/// them. ``KeyCommand/Code`` has those from 30 to 59.
enum CommandCode: UInt8 {
    case leaderElected = 1
    case openSession = 2
    case renew = 3
    case closeSession = 4
    case delete = 5
    case sequenced = 6
    case closeGap = 7
    case expire = 8
    case handOverByOperator = 9
    case evict = 10
    case restore = 11
    case changeRules = 12
    case by = 13
    case brief = 14
    case grantLease = 15
    case acquire = 16
    case release = 17
    case withdraw = 18
    case acquireWithExtras = 19
    case releaseWithStatus = 20
    case inSlot = 21
    case firstLeaderElected = 22
    case inPortions = 23
    case sweep = 24
    case acquireInMode = 25
    case drain = 26
    case revisedAcquire = 27
    case revisedDrain = 28
    case job = 29
    case abandon = 60
    case atLevel5 = 61
    case crash = 62
}

/// Receives the fields of a command in their order: for its bytes, or for a digest.
protocol FieldSink {
    mutating func write(_ number: UInt8)
    mutating func write(_ number: UInt16)
    mutating func write(_ number: UInt32)
    mutating func write(_ number: UInt64)
    mutating func write(_ flag: Bool)
    mutating func write(_ text: String)
    mutating func writeBlob(_ blob: [UInt8])
}

extension ByteWriter: FieldSink {}

extension Command {
    /// The command as bytes: its code, then its fields in the order of declaration. Integers are
    /// big-endian. Every command has exactly one encoding.
    package func encoded() -> [UInt8] { CommandEnvelope(self).encoded() }

    func write(to sink: inout some FieldSink) {
        switch self {
        case .leaderElected(let grace, let idPrefix):
            sink.write((idPrefix == 0 ? CommandCode.leaderElected : .firstLeaderElected).rawValue)
            sink.write(grace)
            if idPrefix != 0 { sink.write(idPrefix) }
        case .openSession(let name, let timeout):
            sink.write(CommandCode.openSession.rawValue)
            sink.write(name)
            sink.write(timeout)
        case .renew(let renewals):
            sink.write(CommandCode.renew.rawValue)
            sink.write(UInt32(renewals.count))
            for renewal in renewals { sink.write(renewal) }
        case .closeSession(_, let lease, true):
            sink.write(CommandCode.crash.rawValue)
            sink.write(lease)
        case .closeSession(let name, let session, false):
            sink.write(CommandCode.closeSession.rawValue)
            sink.write(name)
            sink.write(session)
        case .delete(let names, let evenIfHeld):
            sink.write(CommandCode.delete.rawValue)
            sink.write(UInt32(names.count))
            for name in names { sink.write(name) }
            sink.write(evenIfHeld)
        case .sequenced(let name, let session, let requestID, let command):
            sink.write(CommandCode.sequenced.rawValue)
            sink.write(name, session, requestID, command)
        case .closeGap(let session, let requestID):
            sink.write(CommandCode.closeGap.rawValue)
            sink.write(session)
            sink.write(requestID)
        case .expire(let expiries):
            sink.write(CommandCode.expire.rawValue)
            sink.write(UInt32(expiries.count))
            for expiry in expiries {
                sink.write(expiry.session)
                sink.write(expiry.deadlineMilliseconds)
            }
        case .handOverByOperator(let name, let token, let participant):
            sink.write(CommandCode.handOverByOperator.rawValue)
            sink.write(name)
            sink.write(token)
            sink.write(participant)
        case .evict(let name, let participant, let session, let token):
            sink.write(CommandCode.evict.rawValue)
            sink.write(name)
            sink.write(participant)
            sink.write(session)
            sink.write(token)
        case .restore(let incarnation):
            sink.write(CommandCode.restore.rawValue)
            sink.write(incarnation)
        case .changeRules(let revision, let added, let removed):
            sink.write(CommandCode.changeRules.rawValue)
            sink.write(revision)
            sink.write(added)
            sink.write(removed)
        case .brief(let name, let session, let requestID, let command):
            sink.write(CommandCode.brief.rawValue)
            sink.write(name, session, requestID, command)
        case .grantLease(let timeout):
            sink.write(CommandCode.grantLease.rawValue)
            sink.write(timeout)
        case .acquire(let request):
            let released: CommandCode = request.isPlain ? .acquire : .acquireWithExtras
            let code = request.hasMode ? .acquireInMode : released
            sink.write((request.isRevised ? .revisedAcquire : code).rawValue)
            sink.write(request.latch)
            sink.write(request.key)
            sink.write(request.participant)
            sink.write(request.value)
            sink.write(request.waitMilliseconds)
            guard code != .acquire else { break }
            sink.write(UInt16(clamping: request.slots))
            sink.write(request.intervalMilliseconds)
            if code == .acquireInMode { sink.write(request.mode, also: request.also) }
        case .job(let name, let order):
            sink.write(CommandCode.job.rawValue)
            sink.write(name)
            sink.write(order)
        case .drain(let order):
            sink.write((order.isRevised ? CommandCode.revisedDrain : .drain).rawValue)
            sink.write(order)
        case .release(let key, let exitStatus, true):
            sink.write(CommandCode.abandon.rawValue)
            sink.write(key)
            sink.write(exitStatus != nil)
            if let exitStatus { sink.write(exitStatus) }
        case .release(let key, let exitStatus, false):
            sink.write((exitStatus == nil ? CommandCode.release : .releaseWithStatus).rawValue)
            sink.write(key)
            if let exitStatus { sink.write(exitStatus) }
        case .sweep:
            sink.write(CommandCode.sweep.rawValue)
        case .keyed(let command):
            command.write(to: &sink)
        case .withdraw(let lease, let requestIDs):
            sink.write(CommandCode.withdraw.rawValue)
            sink.write(lease)
            sink.write(UInt32(requestIDs.count))
            for requestID in requestIDs { sink.write(requestID) }
        }
    }

    init(code raw: UInt8, from reader: inout ByteReader) throws(DecodingFailure) {
        if let code = KeyCommand.Code(rawValue: raw) {
            self = .keyed(try KeyCommand(code, from: &reader))
            return
        }
        let code = CommandCode(rawValue: raw)
        switch code {
        case nil, .by, .inSlot, .inPortions, .atLevel5:
            throw .invalid(field: "command code", reason: "\(raw) is no command")
        case .leaderElected:
            self = .leaderElected(graceMilliseconds: try reader.read(UInt64.self, "grace"))
        case .firstLeaderElected:
            let grace = try reader.read(UInt64.self, "grace")
            let idPrefix = try reader.read(UInt16.self, "id prefix")
            guard idPrefix != 0 else { throw .invalid(field: "id prefix", reason: "it is 0") }
            self = .leaderElected(graceMilliseconds: grace, idPrefix: idPrefix)
        case .openSession:
            self = .openSession(
                try PrimitiveName(from: &reader),
                timeoutMilliseconds: try reader.read(UInt64.self, "timeout"))
        case .renew:
            // The smallest renewal has two empty texts, two ids and a count.
            self = .renew(
                try reader.readArray("renewals", minimumBytesEach: 28, Renewal.init(from:)))
        case .closeSession:
            self = .closeSession(
                try PrimitiveName(from: &reader), try reader.read(UInt64.self, "session"))
        case .crash:
            self = .revokeLease(try reader.read(UInt64.self, "lease"), isCrash: true)
        case .delete:
            // Two empty texts take 8 bytes.
            self = .delete(
                try reader.readArray("names", minimumBytesEach: 8, PrimitiveName.init(from:)),
                evenIfHeld: try reader.readBool("even if held"))
        case .sequenced, .brief:
            let command = Command.sequenced(
                try PrimitiveName(from: &reader), try reader.read(UInt64.self, "session"),
                requestID: try reader.read(UInt64.self, "request id"),
                try SessionCommand(
                    code: try reader.read(UInt8.self, "session command"),
                    number: try reader.read(UInt64.self, "number"),
                    text: try reader.readName("text")))
            self = code == .brief ? command.briefly : command
        case .closeGap:
            self = .closeGap(
                try reader.read(UInt64.self, "session"),
                requestID: try reader.read(UInt64.self, "request id"))
        case .expire:
            self = .expire(
                try reader.readArray("expiries", minimumBytesEach: 16, Expiry.init(from:)))
        case .handOverByOperator:
            self = .handOverByOperator(
                try PrimitiveName(from: &reader),
                fencingToken: try reader.read(UInt64.self, "token"),
                to: try reader.readName("participant"))
        case .evict:
            self = .evict(
                try PrimitiveName(from: &reader), participant: try reader.readName("participant"),
                session: try reader.read(UInt64.self, "session"),
                fencingToken: try reader.read(UInt64.self, "token"))
        case .restore:
            self = .restore(incarnation: try reader.read(UInt16.self, "incarnation"))
        case .changeRules:
            self = .changeRules(
                of: try reader.read(UInt64.self, "revision"), adding: try reader.readRules(),
                removing: try reader.readRules())
        case .grantLease:
            self = .grantLease(timeoutMilliseconds: try reader.read(UInt64.self, "timeout"))
        case .acquire, .acquireWithExtras, .acquireInMode:
            self = .acquire(
                try Acquisition(
                    from: &reader, hasExtras: code != .acquire, hasMode: code == .acquireInMode))
            guard level < 4 else { throw .invalid(field: "mode", reason: "it has another code") }
        case .revisedAcquire:
            self = .acquire(try Acquisition(from: &reader, hasExtras: true, hasMode: true)).revised
        case .revisedDrain:
            self = .drain(try DrainOrder(from: &reader)).revised
        case .job:
            self = .job(try PrimitiveName(from: &reader), try reader.readJobOrder())
        case .drain:
            self = .drain(try DrainOrder(from: &reader))
        case .abandon:
            self = .release(
                try ParticipantKey(from: &reader),
                exitStatus: try reader.readBool("has exit status")
                    ? try reader.read(UInt8.self, "exit status") : nil, isAbandoned: true)
        case .release, .releaseWithStatus:
            self = .release(
                try ParticipantKey(from: &reader),
                exitStatus: code == .release ? nil : try reader.read(UInt8.self, "exit status"))
        case .sweep:
            self = .sweep
        case .withdraw:
            self = .withdraw(
                try reader.read(UInt64.self, "lease"),
                requestIDs: try reader.readArray("request ids", minimumBytesEach: 8) {
                    reader throws(DecodingFailure) in try reader.read(UInt64.self, "request id")
                })
        }
    }

    /// Whether the command names a grant by its token, and has no request id.
    var namesGrant: Bool {
        if case .brief(_, _, 0, let command) = self { return command.isOfHolder }
        if case .handOverByOperator = self { return true }
        return false
    }
}

extension SessionCommand {
    /// The command as it is stored. Unused parts are 0 or empty.
    var parts: (code: UInt8, number: UInt64, text: String) {
        switch self {
        case .join(let participant): (1, 0, participant.text)
        case .leave(let participant): (2, 0, participant.text)
        case .handOver(let token, let participant): (3, token, participant.text)
        case .publish(let token, let value): (4, token, value.text)
        case .openStream(let index): (5, index, "")
        }
    }

    init(code: UInt8, number: UInt64, text: String) throws(DecodingFailure) {
        switch code {
        case 1: self = .join(ExactText(text))
        case 2: self = .leave(ExactText(text))
        case 3: self = .handOver(token: number, to: ExactText(text))
        case 4: self = .publish(token: number, value: ExactText(text))
        case 5: self = .openStream(index: number)
        case let other:
            throw .invalid(field: "session command", reason: "\(other) is not known")
        }
        guard parts == (code, number, text) else {
            throw .invalid(field: "session command", reason: "it has a part that it does not use")
        }
    }
}

extension FieldSink {
    mutating func write(_ name: PrimitiveName) {
        write(name.namespace)
        write(name.name)
    }

    mutating func write(_ key: ParticipantKey) {
        write(key.owner)
        write(key.requestID)
    }

    fileprivate mutating func write(
        _ name: PrimitiveName, _ session: SessionID, _ requestID: UInt64, _ command: SessionCommand
    ) {
        write(name)
        write(session)
        write(requestID)
        let parts = command.parts
        write(parts.code)
        write(parts.number)
        write(parts.text)
    }

    mutating func write(_ mode: Mode) {
        write(mode.isShared)
        write(UInt32(bitPattern: mode.priority))
        write(mode.preempts)
        if let time = mode.preemptMilliseconds { write(time) }
        let flags: UInt8 = (mode.keepsGrant ? 2 : 0) | (mode.isExtra ? 4 : 0)
        if flags == 0 { write(mode.hearsDrain) } else { write(flags | (mode.hearsDrain ? 1 : 0)) }
    }

    fileprivate mutating func write(_ mode: Mode, also names: [PrimitiveName]) {
        write(mode)
        write(UInt32(names.count))
        for name in names { write(name) }
    }

    fileprivate mutating func write(_ order: DrainOrder) {
        write(order.latch)
        write(order.fencingToken)
        write(UInt16(clamping: order.slot))
        write(order.successor != nil)
        if let successor = order.successor { write(successor) }
        write(order.milliseconds)
    }

    fileprivate mutating func write(_ renewal: Renewal) {
        write(renewal.primitive)
        write(renewal.session)
        write(renewal.acknowledgedRequestID)
        write(UInt32(renewal.streams.count))
        for stream in renewal.streams {
            write(stream.stream)
            write(stream.responseID)
        }
    }
}
