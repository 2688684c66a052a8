import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode

@testable import LatchService

/// A method of the client port, chosen by the first byte of an input. The second byte decides the
/// answer of the cluster. The rest is the request. For a bidirectional method it is a list of
/// messages, each after its length (16 bits).
enum ServiceCall: UInt8, CaseIterable {
    // In the committed cases, numbers below this and from 242 on have other meanings.
    case openSession = 208
    case closeSession, join, leave, handOver, publish, evict, observe, history, checkToken
    case listLatches, getLatch, keepAlive, reflect, delete
    case grantLease, revokeLease, watchLease, acquire, release, acquireInMode, drain

    private var path: String {
        switch self {
        case .openSession: "/latchd.v1.LatchService/OpenSession"
        case .closeSession: "/latchd.v1.LatchService/CloseSession"
        case .join: "/latchd.v1.LatchService/Join"
        case .leave: "/latchd.v1.LatchService/Leave"
        case .handOver: "/latchd.v1.LatchService/HandOver"
        case .publish: "/latchd.v1.LatchService/Publish"
        case .evict: "/latchd.v1.LatchService/Evict"
        case .observe: "/latchd.v1.LatchService/Observe"
        case .history: "/latchd.v1.LatchService/History"
        case .checkToken: "/latchd.v1.LatchService/CheckToken"
        case .listLatches: "/latchd.v1.Cluster/ListLatches"
        case .getLatch: "/latchd.v1.Cluster/GetLatch"
        case .keepAlive: "/latchd.v1.LatchService/KeepAlive"
        case .reflect: "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
        case .delete: "/latchd.v1.LatchService/Delete"
        case .grantLease: "/latchd.v1.LatchService/GrantLease"
        case .revokeLease: "/latchd.v1.LatchService/RevokeLease"
        case .watchLease: "/latchd.v1.LatchService/WatchLease"
        case .acquire: "/latchd.v1.LatchService/Acquire"
        case .acquireInMode: "/latchd.v1.LatchService/AcquireInMode"
        case .drain: "/latchd.v1.LatchService/Drain"
        case .release: "/latchd.v1.LatchService/Release"
        }
    }

    /// Checks that a request within the documented limits reaches the node unchanged, and that the
    /// call ends with the cluster's answer. Any other request must be refused with a reason.
    /// Nothing may be left at the end.
    func run(_ input: [UInt8]) throws(FuzzFinding) {
        var reader = InputReader(input)
        let option = reader.byte()
        let stage = try ServiceStage(path)
        do throws(FuzzFinding) {
            switch self {
            case .keepAlive: try runKeepAlive(stage, option, reader.parts())
            case .reflect: try runReflection(stage, reader.parts())
            case .openSession, .closeSession, .join, .leave, .handOver, .publish, .evict, .delete,
                .observe, .history, .checkToken, .listLatches, .getLatch, .grantLease, .revokeLease,
                .watchLease, .acquire, .release, .acquireInMode, .drain:
                try runOne(stage, ClusterAnswer(option), reader.remaining())
            }
            try stage.end()
        } catch {
            throw FuzzFinding("\(self): \(error)")
        }
    }

    private func runOne(
        _ stage: ServiceStage, _ answer: ClusterAnswer, _ bytes: [UInt8]
    ) throws(FuzzFinding) {
        let request = try read(bytes)
        stage.send(bytes)
        var asked = stage.takeRequests()
        guard let question = request.question else {
            guard asked.map(Question.init) == request.usedUp else {
                throw FuzzFinding("a request past a limit was accepted")
            }
            return try stage.expectRefusal(isMessage: request.isMessage)
        }
        if case .join(_, let sink)? = asked.first, request.follows?(sink.interest) != true {
            throw FuzzFinding("the call follows \(sink.interest)")
        }
        guard stage.call.isOpen, asked.map(Question.init) == [question] else {
            throw FuzzFinding("a request is understood as \(asked), not \(question)")
        }
        if case .command(let record) = question {
            // If no server could read the command again, none could apply it.
            guard (try? LogRecord(decoding: record))?.encoded() == record else {
                throw FuzzFinding("the log cannot hold the command")
            }
        }
        while !asked.isEmpty {
            for request in asked { answer.answer(request) }
            asked = stage.takeRequests()
        }
        try check(stage, answer, request)
    }

    // MARK: - What a request asks, by the documentation

    /// The request that a call makes to the node.
    enum Question: Equatable {
        /// An encoded log record, since texts may be equal although their bytes differ.
        case command([UInt8])
        case view(PrimitiveName)
        case localView(PrimitiveName)
        case list(namespace: [UInt8]?, prefix: [UInt8], after: PrimitiveName?, limit: Int)
        case observe(PrimitiveName, minimumIndex: UInt64)
        case watch(LeaseID)
        /// No call of this port makes this request for its first message.
        case other

        init(_ command: Command, slot: Int = 0) {
            self = .command(
                LogRecord(
                    origin: 0, number: 0, logTimeMilliseconds: 0,
                    envelope: CommandEnvelope(command, slot: slot)
                ).encoded())
        }

        init(_ request: NodeRequest) {
            self =
                switch request {
                case .command(let command, let slot, _): Question(command, slot: slot)
                case .join(let command, _): Question(command)
                case .read(.view(let name), _), .read(.history(let name), _): .view(name)
                case .read(.list(let namespace, let prefix, let after, let limit), _):
                    .list(
                        namespace: namespace.map { Array($0.utf8) }, prefix: Array(prefix.utf8),
                        after: after, limit: limit)
                case .read(.lease(let lease, _), _): .watch(lease)
                case .localView(let name, _): .localView(name)
                case .observe(let name, let index, _):
                    .observe(name, minimumIndex: index)
                case .read, .renew, .subscribe, .status, .cancel, .localCopy, .changeMembers,
                    .keyed:
                    .other
                }
        }
    }

    /// A request as the documentation describes it.
    struct Request {
        /// Whether the bytes are a valid message of the method.
        var isMessage = false
        /// Nil if the request must be refused.
        var question: Question?
        /// The request to the node after a refusal. It uses up the request id, so that the
        /// session's next request need not wait.
        var usedUp: [Question] = []
        /// The position or token that the client knows or asks for.
        var token: UInt64 = 0
        var timeout: UInt64 = 0
        var pageSize = 0
        /// The lease and the request id. The id is 0 unless the call is an Acquire.
        var key = ParticipantKey(session: 0)
        var knownLosses: UInt64 = 0
        var omitsState = false
        var needsLatch = true
        /// Whether the node is asked to follow the right participant.
        var follows: ((Interest) -> Bool)?

        /// Sets the command. Nil if the request lacks a part of it.
        mutating func ask(_ command: Command?) { question = command.map { Question($0.briefly) } }

        /// Sets a command for the grant of a slot. A session has only slot 0.
        mutating func ask(_ command: Command, in slot: UInt32, hasSession: Bool) {
            guard slot < (hasSession ? 1 : 1_000) else { return }
            question = Question(command.briefly, slot: Int(slot))
        }

        mutating func number(
            _ session: (name: PrimitiveName, id: SessionID)?, _ requestID: UInt64
        ) {
            guard let session, requestID > 0 else { return }
            usedUp = [Question(.useUp(requestID, of: session.id, on: session.name))]
        }
    }

    /// Whether a text is within the limit of 1,024 bytes.
    static func fits(_ text: String, from least: Int = 1) -> Bool {
        (least...1_024).contains(text.utf8.count)
    }

    /// The TTL is brought into the range from 10 ms to 24 h. 0 means 30 s.
    static func timeout(_ milliseconds: UInt64) -> UInt64 {
        milliseconds == 0 ? 30_000 : min(max(milliseconds, 10), 86_400_000)
    }

    static func name(_ latch: Latchd_V1_LatchName, _ isPresent: Bool) -> PrimitiveName? {
        guard isPresent, fits(latch.name), fits(latch.namespace, from: 0) else { return nil }
        return PrimitiveName(namespace: latch.namespace, name: latch.name)
    }

    static func session(
        _ session: Latchd_V1_Session, _ isPresent: Bool
    ) -> (name: PrimitiveName, id: SessionID)? {
        guard isPresent, session.id != 0 else { return nil }
        return name(session.latch, session.hasLatch).map { ($0, session.id) }
    }

    private func read(_ bytes: [UInt8]) throws(FuzzFinding) -> Request {
        var read = Request()
        switch self {
        case .openSession: try Self.readOpenSession(bytes, &read)
        case .closeSession:
            guard let request = try message(Latchd_V1_CloseSessionRequest.self, bytes) else {
                break
            }
            read.isMessage = true
            let session = Self.session(request.session, request.hasSession)
            read.ask(session.map { .closeSession($0.name, $0.id) })
        case .join: try Self.readJoin(bytes, &read)
        case .leave:
            guard let request = try message(Latchd_V1_LeaveRequest.self, bytes) else { break }
            read.isMessage = true
            read.omitsState = request.omitState
            let session = Self.session(request.session, request.hasSession)
            read.number(session, request.requestID)
            guard let session, Self.fits(request.participant) else { break }
            read.ask(
                .leave(
                    session.name, session.id, requestID: request.requestID,
                    participant: request.participant))
        case .handOver: try Self.readHandOver(bytes, &read)
        case .publish: try Self.readPublish(bytes, &read)
        case .evict:
            guard let request = try message(Latchd_V1_EvictRequest.self, bytes) else { break }
            read.isMessage = true
            let name = Self.name(request.latch, request.hasLatch)
            guard let name, Self.fits(request.participant) else { break }
            read.ask(
                .evict(
                    name, participant: request.participant, session: request.sessionID,
                    fencingToken: request.fencingToken))
        case .delete:
            guard let request = try message(Latchd_V1_DeleteRequest.self, bytes) else { break }
            read.isMessage = true
            let names = request.latches.compactMap { Self.name($0, true) }
            guard (1...100).contains(names.count), names.count == request.latches.count
            else { break }
            read.ask(.delete(names, evenIfHeld: request.evenIfHeld))
        case .observe, .history, .checkToken, .listLatches, .getLatch:
            try readQuestion(bytes, &read)
        case .grantLease, .revokeLease, .watchLease, .acquire, .release, .acquireInMode, .drain:
            try readLeaseRequest(bytes, &read)
        case .keepAlive, .reflect: break
        }
        return read
    }

    private static func readOpenSession(
        _ bytes: [UInt8], _ read: inout Request
    ) throws(FuzzFinding) {
        guard let request = try message(Latchd_V1_OpenSessionRequest.self, bytes) else { return }
        read.isMessage = true
        read.timeout = timeout(request.ttlMs)
        let name = name(request.latch, request.hasLatch)
        read.ask(name.map { .openSession($0, timeoutMilliseconds: read.timeout) })
    }

    private static func readJoin(_ bytes: [UInt8], _ read: inout Request) throws(FuzzFinding) {
        guard let request = try message(Latchd_V1_JoinRequest.self, bytes) else { return }
        read.isMessage = true
        let session = session(request.session, request.hasSession)
        read.number(session, request.requestID)
        guard let session, fits(request.participant) else { return }
        read.ask(
            .join(
                session.name, session.id, requestID: request.requestID,
                participant: request.participant))
        read.follows = {
            $0.latch == session.name && $0.key == ParticipantKey(session: session.id)
                && $0.participant == request.participant && $0.isOnce == request.noWait
        }
    }

    private static func readPublish(_ bytes: [UInt8], _ read: inout Request) throws(FuzzFinding) {
        guard let request = try message(Latchd_V1_PublishRequest.self, bytes) else { return }
        read.isMessage = true
        var party = session(request.session, request.hasSession)
        read.number(party, request.requestID)
        if request.leaseID != 0 {
            guard !request.hasSession, request.requestID == 0 else { return }
            party = name(request.latch, request.hasLatch).map { ($0, request.leaseID) }
        }
        guard let party, request.fencingToken != 0, fits(request.value, from: 0) else { return }
        read.ask(
            .publish(
                party.name, party.id, requestID: request.requestID,
                fencingToken: request.fencingToken, value: request.value),
            in: request.slot, hasSession: request.hasSession)
    }

    private static func readHandOver(_ bytes: [UInt8], _ read: inout Request) throws(FuzzFinding) {
        guard let request = try message(Latchd_V1_HandOverRequest.self, bytes) else { return }
        read.isMessage = true
        let name = name(request.latch, request.hasLatch)
        var party: (name: PrimitiveName, id: SessionID)?
        if request.hasSession {
            party = session(request.session, true)
            read.number(party, request.requestID)
            if request.hasLatch && name != party?.name || request.leaseID != 0 { party = nil }
        } else if request.requestID == 0 {
            party = name.map { ($0, request.leaseID) }
        }
        guard let party, request.fencingToken != 0, fits(request.to) else { return }
        read.ask(
            party.id == 0
                ? .handOverByOperator(
                    party.name, fencingToken: request.fencingToken, to: request.to)
                : .handOver(
                    party.name, party.id, requestID: request.requestID,
                    fencingToken: request.fencingToken, to: request.to),
            in: request.slot, hasSession: request.hasSession)
    }

    private func readQuestion(_ bytes: [UInt8], _ read: inout Request) throws(FuzzFinding) {
        switch self {
        case .observe:
            guard let request = try message(Latchd_V1_ObserveRequest.self, bytes) else { return }
            read.isMessage = true
            read.token = request.afterToken
            let every = request.heartbeatMs
            let accepted = try? LatchRequest.heartbeat(every)
            let interval = every == 0 ? 5_000 : (100...60_000).contains(every) ? every : nil
            guard accepted == interval.map(Int64.init) else {
                throw FuzzFinding("heartbeat_ms \(every) is taken as \(accepted ?? -1)")
            }
            guard interval != nil, let name = Self.name(request.latch, request.hasLatch)
            else { return }
            read.question = .observe(name, minimumIndex: request.afterIndex)
        case .history:
            guard let request = try message(Latchd_V1_HistoryRequest.self, bytes) else { return }
            read.isMessage = true
            read.token = request.afterToken
            read.needsLatch = !request.evenIfMissing
            read.question = Self.name(request.latch, request.hasLatch).map { .view($0) }
        case .checkToken:
            guard let request = try message(Latchd_V1_CheckTokenRequest.self, bytes) else { return }
            read.isMessage = true
            // The latch of the answers has no other slot than 0.
            read.token = request.slot == 0 ? request.fencingToken : 0
            guard request.slot < 1_000 else { return }
            read.question = Self.name(request.latch, request.hasLatch).map { .view($0) }
        case .listLatches:
            guard let request = try message(Latchd_V1_ListLatchesRequest.self, bytes)
            else { return }
            read.isMessage = true
            let after = PrimitiveName(pageToken: request.pageToken)
            guard Self.fits(request.namespace, from: 0), Self.fits(request.prefix, from: 0),
                request.pageToken.isEmpty || after != nil
            else { return }
            read.pageSize = request.pageSize == 0 ? 100 : Int(min(request.pageSize, 1_000))
            read.question = .list(
                namespace: request.hasNamespace ? Array(request.namespace.utf8) : nil,
                prefix: Array(request.prefix.utf8), after: after, limit: read.pageSize + 1)
        case .getLatch:
            guard let request = try message(Latchd_V1_GetLatchRequest.self, bytes) else { return }
            read.isMessage = true
            guard Self.fits(request.namespace, from: 0), Self.fits(request.name, from: 0)
            else { return }
            let name = PrimitiveName(namespace: request.namespace, name: request.name)
            read.question = request.stale ? .localView(name) : .view(name)
        case .openSession, .closeSession, .join, .leave, .handOver, .publish, .evict, .keepAlive,
            .reflect, .delete, .grantLease, .revokeLease, .watchLease, .acquire, .release,
            .acquireInMode, .drain:
            break
        }
    }
}

extension InputReader {
    /// Splits the rest into at most 64 parts, each after its length (16 bits).
    fileprivate mutating func parts() -> [[UInt8]] {
        var parts: [[UInt8]] = []
        while !isEmpty, parts.count < 64 { parts.append(bytes(Int(number(UInt16.self)))) }
        return parts
    }
}
