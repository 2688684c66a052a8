import GRPCCore
import LatchAPI
import SwiftProtobuf
import Synchronization

/// Renews all leases and sessions of a client over one stream. While a beat is late, further
/// streams race with it as the ``BeatBook`` says, and all calls follow the winner.
///
/// Invariant: an answer renews only the leases of its own beat, and counts from that beat's
/// sending. Neither a key nor a sequence comes twice, so a late answer cannot meet another lease.
///
/// The keeper's lock comes before that of a lease. It changes a lease only without its lock,
/// because a lease that ends calls ``remove(_:)``.
final class SessionKeeper: Sendable {
    private struct Stream {
        let endpoint: Endpoint
        let requests: AsyncStream<Latchd_V1_KeepAliveRequest>.Continuation
        let call: Task<Void, Never>
        var isConnected: Bool = false

        /// Sends nothing more. An answer to what was sent still counts.
        func finish() { if isConnected { requests.finish() } else { call.cancel() } }
    }

    private struct State {
        var book = BeatBook()
        /// Invariant: `book` has the same keys.
        var sessions: [UInt64: SharedLease] = [:]
        /// Invariant: not nil while there are sessions.
        var running: Task<Void, Never>?
        /// The open streams, by number.
        var streams: [UInt64: Stream] = [:]
        var lastStream: UInt64 = 0
        /// The stream of the regular beats. Nil after its failure.
        var current: UInt64?
        /// That stream, while its node cannot renew. A full proxy may refuse any other.
        var fallback: UInt64?
        /// The streams of this race at each endpoint: the first one, and how many.
        var tried: [Endpoint: (first: UInt64, count: Int)] = [:]
        /// The earliest next try, after another client's try came first.
        var yieldsUntil: ContinuousClock.Instant = .now

        var nextTry: ContinuousClock.Instant? { book.nextTry.map { max($0, yieldsUntil) } }
    }

    private static let turns: Mutex<Turns> = Mutex(Turns())

    private let calls: Calls
    private let state = Mutex(State())
    private let alarm = Alarm()

    init(calls: Calls) {
        self.calls = calls
        calls.cluster.attach(self)
    }

    /// The node that receives the beats now. Other streams should prefer it.
    var endpoint: Endpoint? {
        state.withLock { state in state.current.flatMap { state.streams[$0]?.endpoint } }
    }

    var isIdle: Bool { state.withLock { $0.sessions.isEmpty } }

    var joinedSessions: [SharedLease] {
        state.withLock { $0.sessions.values.filter { $0.session != nil } }
    }

    /// Renews a lease or a session until ``remove(_:)``. The keeper calls both sessions.
    func add(_ session: SharedLease) {
        let (schedule, confirmedAt) = (session.schedule, session.lifetime.confirmedAt)
        state.withLock { state in
            if state.sessions.isEmpty, state.current == nil { calls.preferLeader() }
            state.book.add(session.key, schedule: schedule, confirmedAt: confirmedAt)
            state.sessions[session.key] = session
            // A proxy may have no room for the stream later.
            if state.current == nil, !state.book.race.isRunning { state.current = open(&state) }
            state.running = state.running ?? LibraryThread.renewals.start { await self.run() }
        }
        alarm.ring()
    }

    /// Stops the renewal of a session.
    func remove(_ session: SharedLease) {
        state.withLock { state in
            state.book.remove(session.key)
            state.sessions[session.key] = nil
        }
        alarm.ring()
    }

    /// Waits for the end of the stream, if nothing is left to renew. A connection that is closed
    /// with unread bytes ends with a reset.
    func waitIfEnding(atMost limit: Duration) async {
        let (running, sessions) = state.withLock { ($0.running, Array($0.sessions.values)) }
        if sessions.allSatisfy(\.isClosed) { await running?.wait(atMost: limit) }
    }

    /// Looks at once whether the sessions may go on.
    func wake() { alarm.ring() }

    /// Ends all sessions as if the cluster no longer knew them.
    func loseAll() {
        for session in takeAll() { session.noteEnd() }
        alarm.ring()
    }

    // MARK: Running

    /// Sends each beat when it is due, as long as there are sessions.
    private func run() async {
        while true {
            if isIdle, await finish() { return }
            calls.refreshKnowledge()
            if let error = calls.cluster.wrongListError { abandonAll(error) }
            let next: ContinuousClock.Instant = state.withLock { step(&$0, at: calls.now) }
            await calls.wait(alarm, until: next)
        }
    }

    /// Does what is due, and returns the moment of the next step.
    private func step(_ state: inout State, at now: ContinuousClock.Instant)
        -> ContinuousClock.Instant
    {
        func limit(_ beat: BeatBook.Beat) -> ContinuousClock.Instant {
            beat.sentAt + min(beat.ttl, calls.settings.streamPatience)
        }
        for beat in state.book.outstanding where limit(beat) <= now { close(beat.stream, &state) }
        guard let due = state.book.nextDue else { return now }
        if state.current == nil, !state.book.race.isRunning, due <= now {
            state.current = open(&state)
        }
        var beats: [BeatBook.Beat] = state.current.map { state.book.takeDue(on: $0, at: now) } ?? []
        if let next = state.nextTry, next <= now, takeTurn(&state, late: now - next, at: now) {
            if let fallback = state.fallback, state.streams[fallback] != nil,
                fallback != state.lastStream, state.book.race.open.isEmpty
            {
                beats += state.book.takeAll(on: fallback, at: now)
            }
            let stream: UInt64 = open(&state)
            beats += state.book.takeAll(on: stream, at: now)
        }
        for beat in beats { state.streams[beat.stream]?.requests.yield(request(beat, in: state)) }
        let isRegular: Bool = state.current != nil || !state.book.race.isRunning
        let moments: [ContinuousClock.Instant?] = [
            isRegular ? state.book.nextDue : nil, state.nextTry,
            state.book.outstanding.map(limit).min(),
        ]
        return moments.compactMap { $0 }.min() ?? now
    }

    private func takeTurn(_ state: inout State, late: Duration, at now: ContinuousClock.Instant)
        -> Bool
    {
        guard let ttl = state.book.outstanding.map(\.ttl).min() else { return true }
        let overdue: Duration = now - (state.book.nextTry ?? now)
        guard
            let wait = Self.turns.withLock({
                $0.take(lag: late, overdue: overdue, ttl: ttl, at: .now)
            })
        else { return true }
        state.yieldsUntil = now + wait * Double.random(in: 1...2)
        return false
    }

    private func takeAll() -> [SharedLease] {
        state.withLock { state in
            defer { clear(&state) }
            return Array(state.sessions.values)
        }
    }

    /// Ends all sessions without a message to the servers.
    func abandonAll(_ error: LatchError) {
        for session in takeAll() { session.endLocally(.failed(error.description)) }
        alarm.ring()
    }

    /// Forgets all sessions, and lets the nodes end the streams.
    private func clear(_ state: inout State) {
        state.book.removeAll()
        (state.sessions, state.current, state.fallback, state.tried) = ([:], nil, nil, [:])
        calls.noteRenewal(took: .zero)
        for stream in state.streams.values {
            stream.finish()
            LibraryThread.renewals.start {
                await stream.call.wait(atMost: DirectCall.grace)
                stream.call.cancel()
            }
        }
    }

    /// Waits for the end of the streams. Returns false as soon as there is a new session.
    private func finish() async -> Bool {
        state.withLock { if $0.sessions.isEmpty { clear(&$0) } }
        var isWaiting: Bool {
            state.withLock { $0.sessions.isEmpty && $0.current == nil && !$0.streams.isEmpty }
        }
        while isWaiting { await alarm.wait() }
        return state.withLock { state in
            if state.sessions.isEmpty, state.streams.isEmpty { state.running = nil }
            return state.running == nil
        }
    }

    // MARK: Streams

    /// Opens a stream to the endpoint with the fewest tries in this race, and returns its number.
    private func open(_ state: inout State) -> UInt64 {
        if !state.book.race.isRunning { state.tried = [:] }
        let order: [Endpoint] = calls.order()
        let tries: [Endpoint: Int] = state.tried.mapValues(\.count)
        let endpoint: Endpoint = order.min { (tries[$0] ?? 0) < (tries[$1] ?? 0) } ?? order[0]
        state.lastStream += 1
        let number: UInt64 = state.lastStream
        let isSilent: Bool = state.book.race.open.keys.contains {
            state.streams[$0]?.endpoint == endpoint
        }
        // A balancer may give a new connection another node.
        let isNew: Bool = isSilent || (tries[endpoint] != nil && !calls.isDirect(endpoint))
        let (requests, feed) = AsyncStream<Latchd_V1_KeepAliveRequest>.makeStream()
        let call: Task<Void, Never> = LibraryThread.renewals.start {
            do {
                try await self.call(endpoint, isNew: isNew, with: requests, as: number)
            } catch let error as LatchError where error.code == .shutDown {
                self.abandonAll(error)
            } catch {
                // Another node may do better, whatever the error is.
            }
            self.state.withLock { self.close(number, &$0) }
            self.alarm.ring()
        }
        state.streams[number] = Stream(endpoint: endpoint, requests: feed, call: call)
        state.tried[endpoint, default: (number, 0)].count += 1
        return number
    }

    private func call(
        _ endpoint: Endpoint, isNew: Bool, with requests: AsyncStream<Latchd_V1_KeepAliveRequest>,
        as stream: UInt64
    ) async throws {
        try await calls.withPath(to: endpoint, isNew: isNew) { path, client in
            state.withLock { $0.streams[stream]?.isConnected = true }
            try await Latchd_V1_LatchService.Client(wrapping: client).keepAlive { writer in
                for await request in requests { try await writer.write(request) }
            } onResponse: { response in
                for try await message in response.messages {
                    self.receive(message, on: stream, by: path)
                }
            }
        }
    }

    private func close(_ number: UInt64, _ state: inout State) {
        state.book.streamEnded(number)
        giveUp(number, &state)
        state.streams.removeValue(forKey: number)?.call.cancel()
    }

    private func giveUp(_ number: UInt64, _ state: inout State) {
        guard let stream = state.streams[number] else { return }
        if state.current == number {
            (state.current, state.fallback) = (nil, calls.isDirect(stream.endpoint) ? nil : number)
            calls.recordOutcome(of: stream.endpoint, failed: true)
        }
        if state.fallback != number { stream.finish() }
    }

    private func request(_ beat: BeatBook.Beat, in state: State) -> Latchd_V1_KeepAliveRequest {
        .with {
            $0.sequence = beat.sequence
            $0.steady = true
            for key in beat.sessions {
                guard let lease = state.sessions[key] else { continue }
                if let session = lease.session {
                    $0.sessions.append(session.wire)
                } else {
                    $0.leases.append(lease.renewal)
                }
            }
        }
    }

    /// Passes the answers on to the leases and sessions.
    private func receive(_ response: Latchd_V1_KeepAliveResponse, on stream: UInt64, by path: Path)
    {
        // The answer also contains those that were removed since the request.
        let lives = Dictionary(response.sessions.map { ($0.sessionID, $0) }) { $1 }
        let leases = Dictionary(response.leases.map { ($0.leaseID, $0) }) { $1 }
        var deliveries: [() -> Void] = []
        state.withLock { state in
            let beat: BeatBook.Beat? = state.book.outstanding.first {
                $0.sequence == response.sequence && $0.stream == stream
            }
            guard let beat else { return }
            var decided: Set<UInt64> = []
            for key in beat.sessions {
                guard let lease = state.sessions[key] else { continue }
                let (isDecided, apply) = lease.read(leases, lives, sentAt: beat.sentAt)
                deliveries.append { lease.change(apply) }
                if isDecided { decided.insert(key) }
            }
            switch state.book.answer(beat, decided: decided, at: calls.now) {
            case .won: deliveries += follow(beat, by: path, in: &state)
            case .failed: giveUp(stream, &state)
            case .late:
                // A member that was only slow needs no new handshake.
                let loser: Endpoint = path.transport.endpoint
                if calls.isDirect(loser), state.tried[loser] == nil {
                    deliveries.append(path.prefer)
                }
            }
        }
        for deliver in deliveries { deliver() }
        alarm.ring()
    }

    /// Returns the steps that move all calls away from the endpoints that the winner has overtaken.
    /// A node that is only slow wins with the first try, and so it keeps its waiters.
    private func follow(_ beat: BeatBook.Beat, by path: Path, in state: inout State) -> [() -> Void]
    {
        let winner: Endpoint = path.transport.endpoint
        let left: [Endpoint] = state.tried.filter { $0.value.first < beat.stream }.map(\.key)
        (state.current, state.fallback) = (beat.stream, nil)
        state.tried = [winner: (beat.stream, 1)]
        for (number, stream) in state.streams where number != beat.stream { stream.finish() }
        calls.noteRenewal(took: calls.now - beat.sentAt)
        guard !left.isEmpty else { return [path.prefer] }
        let sessions: [SharedLease] = Array(state.sessions.values)
        return [{ self.move(sessions, from: left, to: path) }]
    }

    private func move(_ sessions: [SharedLease], from left: [Endpoint], to path: Path) {
        let now: ContinuousClock.Instant = .now
        for endpoint in left {
            calls.recordOutcome(of: endpoint, failed: true)
            calls.channels.avoid(endpoint)
        }
        calls.recordOutcome(of: path.transport.endpoint, failed: false)
        path.prefer()
        for endpoint in left {
            for session in sessions { session.leave(endpoint, before: now) }
        }
    }
}
