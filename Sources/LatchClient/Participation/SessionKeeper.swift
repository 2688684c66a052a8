import GRPCCore
import LatchAPI
import SwiftProtobuf
import Synchronization

/// Renews all leases and sessions of a client over one stream to one node. If the node fails, it
/// goes to another one. A late answer of the first node still counts.
final class SessionKeeper: Sendable {
    /// A lease or a session. The keeper treats both alike, and calls both sessions.
    enum Renewed: Sendable {
        case lease(SharedLease)
        case session(JoinedSession)
    }

    private struct State {
        var book = BeatBook()
        var sessions: [UInt64: Renewed] = [:]
        var lastKey: UInt64 = 0
        var running: Task<Void, Never>?
        var endpoint: Endpoint?
        /// The number of the current stream.
        var stream: UInt64 = 0
        /// Nil while the current stream is open.
        var end: End?
        /// Whether an answer on the current stream said that the cluster could not decide.
        var isWeak = false
        /// Whether an answer was a decision since the current stream began.
        var wasUseful = false
        /// The sending of the newest beat on the current stream, or else its beginning.
        var sentAt: ContinuousClock.Instant = .now
        /// The nodes whose stream has failed, each with that moment of its first such stream.
        var suspects: [Endpoint: ContinuousClock.Instant] = [:]
        /// The sequence of the newest beat that a node has confirmed.
        var confirmed: UInt64 = 0
    }

    private let calls: Calls
    private let state = Mutex(State())
    private let alarm = Alarm()

    init(calls: Calls) {
        self.calls = calls
        calls.cluster.attach(self)
    }

    /// The node that receives the beats now. Other streams should prefer it.
    var endpoint: Endpoint? { state.withLock { $0.endpoint } }

    var joinedSessions: [JoinedSession] {
        state.withLock {
            $0.sessions.values.compactMap { if case .session(let one) = $0 { one } else { nil } }
        }
    }

    /// Renews a session until ``remove(_:)`` is called with the returned key.
    func add(_ session: Renewed) -> UInt64 {
        let (schedule, confirmedAt) =
            switch session {
            case .lease(let lease): (lease.schedule, lease.lifetime.confirmedAt)
            case .session(let session): (session.schedule, session.tracker.lifetime.confirmedAt)
            }
        let key = state.withLock { state in
            state.lastKey += 1
            state.book.add(state.lastKey, schedule: schedule, confirmedAt: confirmedAt)
            state.sessions[state.lastKey] = session
            state.running = state.running ?? LibraryThread.renewals.start { await self.run() }
            return state.lastKey
        }
        alarm.ring()
        return key
    }

    /// Stops the renewal of a session.
    func remove(_ key: UInt64) {
        state.withLock { state in
            state.book.remove(key)
            state.sessions[key] = nil
        }
        alarm.ring()
    }

    /// Waits for the end of the stream, if nothing is left to renew. A connection that is closed
    /// with unread bytes ends with a reset.
    func waitIfEnding(atMost limit: Duration) async {
        let (running, sessions) = state.withLock { ($0.running, Array($0.sessions.values)) }
        let isEnding = sessions.allSatisfy {
            if case .lease(let lease) = $0 { lease.isClosed } else { false }
        }
        if isEnding { await running?.wait(atMost: limit) }
    }

    /// Looks at once whether the sessions may go on.
    func wake() { alarm.ring() }

    /// Ends all sessions as if the cluster no longer knew them.
    func loseAll() {
        for session in takeAll() {
            switch session {
            case .lease(let lease): lease.noteEnd()
            case .session(let session):
                session.tracker.update { $0.receive(.lost, sentAt: $1, at: $1) }
            }
        }
        alarm.ring()
    }

    // MARK: Running

    /// Sends beats over one stream after the other, as long as there are sessions.
    private func run() async {
        var failures = 0
        while true {
            let endpoint = state.withLock { state -> Endpoint? in
                guard !state.sessions.isEmpty else {
                    (state.running, state.endpoint, state.suspects) = (nil, nil, [:])
                    calls.noteRenewal(took: .zero)
                    return nil
                }
                (state.isWeak, state.wasUseful, state.end) = (false, false, nil)
                state.sentAt = .now
                state.endpoint = calls.order()[0]
                return state.endpoint
            }
            guard let endpoint else { return }
            let end = await sendBeats(at: endpoint)
            let wasUseful: Bool = state.withLock { state in
                // The streams that leave this node must not prefer it again.
                state.endpoint = nil
                return state.wasUseful
            }
            switch end {
            case .idle: continue
            case .hopeless(let error): abandonAll(error)
            case .failed:
                calls.recordOutcome(of: endpoint, failed: true)
                failures = wasUseful ? 1 : failures + 1
                await pause(after: failures)
            }
        }
    }

    /// Pauses after all nodes have failed once. Before that, the next node is tried at once.
    private func pause(after failures: Int) async {
        let count = calls.order().count
        guard failures >= count else { return }
        let backoff = state.withLock { $0.book.backoff }
        let pause = backoff.pause(afterRound: failures / count, random: .random(in: 0..<1))
        try? await rest(for: pause)
    }

    private func takeAll() -> [Renewed] {
        state.withLock { state in
            defer {
                state.sessions = [:]
                state.book.removeAll()
            }
            return Array(state.sessions.values)
        }
    }

    /// Ends all sessions without a message to the servers.
    func abandonAll(_ error: LatchError) {
        for session in takeAll() {
            switch session {
            case .lease(let lease): lease.endLocally(.failed(error.description))
            case .session(let session): session.endLocally(.failed(error.description))
            }
        }
        alarm.ring()
    }

    private enum End: Sendable {
        /// There are no sessions to renew.
        case idle
        case failed
        /// No node can ever renew the sessions again.
        case hopeless(LatchError)
    }

    /// Sends beats over one stream until that is of no use. The stream then stays half-closed for
    /// its late answers, which prove a life from the sending of their beats.
    private func sendBeats(at endpoint: Endpoint) async -> End {
        let (requests, feed) = AsyncStream<Latchd_V1_KeepAliveRequest>.makeStream()
        let stream: UInt64 = state.withLock { $0.stream }
        let call: Task<Void, Never> = LibraryThread.renewals.start {
            let end: End = await self.call(endpoint, with: requests, as: stream)
            self.state.withLock { if $0.stream == stream { $0.end = end } }
            self.alarm.ring()
        }
        let end: End = await self.feed(feed)
        feed.finish()
        let late: (beats: [BeatBook.Beat], ttl: Duration) = state.withLock { state in
            state.stream += 1
            if case .failed = end, state.suspects[endpoint] == nil {
                state.suspects[endpoint] = state.sentAt
            }
            return state.book.streamEnded(at: .now)
        }
        LibraryThread.renewals.start {
            await call.wait(atMost: min(late.ttl, self.calls.settings.streamPatience))
            call.cancel()
            self.state.withLock { $0.book.forget(late.beats) }
        }
        return end
    }

    private func call(
        _ endpoint: Endpoint, with requests: AsyncStream<Latchd_V1_KeepAliveRequest>,
        as stream: UInt64
    ) async -> End {
        do {
            let attempt = try await calls.attempt(
                at: endpoint, timeout: nil, isOfSession: true, in: .renewals)
            try await attempt.latches.keepAlive(options: attempt.options) { writer in
                for await request in requests { try await writer.write(request) }
            } onResponse: { response in
                for try await message in response.messages { self.receive(message, on: stream) }
            }
        } catch let error as LatchError where error.code == .shutDown {
            return .hopeless(error)
        } catch {
            // Another node may do better, whatever the error is.
        }
        return .failed
    }

    /// Sends each beat when it is due. Returns when there are no sessions, or when the stream is of
    /// no use.
    private func feed(
        _ requests: AsyncStream<Latchd_V1_KeepAliveRequest>.Continuation
    ) async -> End {
        while true {
            if let end = state.withLock({ $0.end }) { return end }
            let now = ContinuousClock.now
            let (due, next, isIdle, isSlow, isStalled) = state.withLock { state in
                var due: [Latchd_V1_KeepAliveRequest] = []
                while let beat = state.book.takeDue(at: now) {
                    due.append(request(beat, in: state))
                    state.sentAt = now
                }
                let isSlow: Bool = state.book.takeProbe(at: now)
                let isStalled = state.isWeak || state.book.stallsAt.map { $0 <= now } ?? false
                let next = [state.book.wakeAt, state.book.probesAt].compactMap { $0 }.min()
                return (due, next, state.sessions.isEmpty, isSlow, isStalled)
            }
            if isIdle {
                await finish(requests)
                return .idle
            }
            calls.refreshKnowledge()
            if let error = calls.cluster.wrongListError { return .hopeless(error) }
            if isSlow { calls.channels.probeRenewals() }
            if isStalled { return .failed }
            for request in due { requests.yield(request) }
            await alarm.wait(until: next)
        }
    }

    /// Ends the requests, and lets the node end the stream. A new session does not wait for that.
    private func finish(_ requests: AsyncStream<Latchd_V1_KeepAliveRequest>.Continuation) async {
        state.withLock { $0.endpoint = nil }
        requests.finish()
        let limit = ContinuousClock.now + DirectCall.grace
        while .now < limit, state.withLock({ $0.sessions.isEmpty && $0.end == nil }) {
            await alarm.wait(until: limit)
        }
    }

    private func request(_ beat: BeatBook.Beat, in state: State) -> Latchd_V1_KeepAliveRequest {
        .with {
            $0.sequence = beat.sequence
            for key in beat.sessions {
                switch state.sessions[key] {
                case .lease(let lease): $0.leases.append(lease.renewal)
                case .session(let session): $0.sessions.append(session.wire)
                case nil: break
                }
            }
        }
    }

    /// Passes the answers on to the leases and sessions.
    private func receive(_ response: Latchd_V1_KeepAliveResponse, on stream: UInt64) {
        // The answer also contains those that were removed since the request.
        let lives = Dictionary(response.sessions.map { ($0.sessionID, $0) }) { $1 }
        let leases = Dictionary(response.leases.map { ($0.leaseID, $0) }) { $1 }
        var deliveries: [() -> Void] = []
        state.withLock { state in
            guard let beat = state.book.takeAnswered(response.sequence) else { return }
            var isDecided: Bool = false
            for key in beat.sessions {
                let answer: Lifetime.Answer?
                switch state.sessions[key] {
                case .lease(let lease):
                    guard let news = leases[lease.id] else {
                        answer = nil
                        deliveries.append { lease.change { $0.noteOmission(at: $1) } }
                        break
                    }
                    guard let known = Lifetime.Answer(news.state, validForMs: news.validForMs)
                    else { continue }
                    answer = known
                    deliveries.append { lease.receive(known, news, sentAt: beat.sentAt) }
                case .session(let session):
                    guard let life = lives[session.wire.id], let known = Lifetime.Answer(life)
                    else { continue }
                    answer = known
                    deliveries.append {
                        session.tracker.update {
                            if life.denied { $0.noteRight(isDenied: true, sentAt: beat.sentAt) }
                            return $0.receive(known, .init(life), sentAt: beat.sentAt, at: $1)
                        }
                    }
                case nil: continue
                }
                state.book.note(answer, for: key, of: beat, at: .now)
                if answer == nil || answer == .jeopardy {
                    if stream == state.stream { state.isWeak = true }
                } else {
                    (state.wasUseful, isDecided) = (true, true)
                }
            }
            if isDecided { deliveries += overtake(by: beat, in: &state) }
        }
        for deliver in deliveries { deliver() }
        alarm.ring()
    }

    /// Returns the steps that move the streams that a confirmed beat has overtaken away from the
    /// suspects. A node that is only slow keeps them: its late answers keep the sessions alive, so
    /// a waiter must hear of its grant too.
    private func overtake(by beat: BeatBook.Beat, in state: inout State) -> [() -> Void] {
        guard beat.sequence > state.confirmed else { return [] }
        state.confirmed = beat.sequence
        calls.noteRenewal(took: .now - beat.sentAt)
        let left: [Endpoint] = state.suspects.filter { $0.value < beat.sentAt }.map(\.key)
        state.suspects = state.suspects.filter { $0.value > beat.sentAt }
        return left.flatMap { endpoint in
            state.sessions.values.map { session -> () -> Void in
                switch session {
                case .lease(let lease): { lease.leave(endpoint, before: beat.sentAt) }
                case .session(let one): { one.stream.leave(endpoint, before: beat.sentAt) }
                }
            }
        }
    }
}
