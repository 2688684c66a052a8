import SeededRandom

@testable import LatchClient

/// A model in virtual time of a cluster that keeps the contract, and of clients with a
/// ``ParticipantTracker`` each. The network loses, delays, repeats and reorders messages. One seed
/// decides all random choices.
struct TrackerModel: Sendable {
    /// A deliberate mistake of the clients, to show that the check finds it.
    enum Mutant: CaseIterable {
        /// A deadline counts from the arrival of the answer.
        case countsFromArrival
        /// A client sends its hand-over before it gives up the token.
        case handsOverFirst
        /// An answer after the deadline brings an ended grant back.
        case takesBackALoss
    }

    /// The true time, in microseconds.
    typealias Time = Int64

    enum Payload: Sendable {
        case beat(client: Int, life: Int, session: UInt64, sentAt: Time)
        case answer(
            client: Int, life: Int, Lifetime.Answer, ParticipantTracker.HeldToken?, sentAt: Time)
        case news(client: Int, life: Int, ParticipantTracker.Place, index: UInt64)
        case handOver(session: UInt64, token: UInt64)
        case leave(session: UInt64)
        case act(client: Int)
        case expire
    }

    struct Client: Sendable {
        var tracker: ParticipantTracker
        var session: UInt64
        /// The number of this client's sessions. Messages for an earlier session have no effect.
        var life = 0
        /// The difference between the client's clock and the true one, in millionths.
        let drift: Int64
        var pausedUntil: Time = 0
    }

    static let ttl: Time = 200_000
    private static let epoch = ContinuousClock.now

    private var random: SplitMix
    private let mutant: Mutant?
    private var now: Time = 0
    private var inbox: [(at: Time, order: Int, payload: Payload)] = []
    private var order = 0
    private(set) var clients: [Client] = []
    // The state of the cluster.
    private var queue: [UInt64] = []
    private var expiry: [UInt64: Time] = [:]
    private var index: UInt64 = 0
    private var token: UInt64 = 0
    private var outageUntil: Time = 0
    // The observations of the check.
    private(set) var begun: [UInt64: Int] = [:]
    private var over: Set<UInt64> = []
    private(set) var violation: String?

    init(seed: UInt64, mutant: Mutant? = nil) {
        random = SplitMix(seed: seed)
        self.mutant = mutant
        for number in 0..<3 {
            // The difference to the servers' clocks. The margin of a deadline covers it.
            let drift = Int64(random.next(below: 1_800)) - 900
            let lifetime = Lifetime(validFor: .zero, sentAt: Self.epoch)
            clients.append(
                Client(tracker: ParticipantTracker(lifetime: lifetime), session: 0, drift: drift))
            open(number)
            send(.act(client: number), after: 1_000)
        }
        send(.expire, after: 1_000)
    }

    /// Runs this number of steps, or until the first violation.
    mutating func run(steps: Int) {
        for _ in 0..<steps where violation == nil {
            guard let (at, _, payload) = inbox.popLast() else { return }
            now = at
            check()
            receive(payload)
            check()
        }
    }

    private func key(_ message: (at: Time, order: Int, payload: Payload)) -> (Time, Int) {
        (message.at, message.order)
    }

    // MARK: The check

    /// Checks that at most one client believes that it holds, by its own clock, and that an ended
    /// grant stays ended.
    private mutating func check() {
        let holders = clients.indices.filter { number in
            let tracker = clients[number].tracker
            return tracker.held.map { tracker.holds($0, at: local(number)) } ?? false
        }
        for number in clients.indices {
            guard let held = clients[number].tracker.held else { continue }
            if !holders.contains(number) {
                over.insert(held)
            } else if over.contains(held) {
                violation = "client \(number) holds \(held) again at \(now) µs"
            }
        }
        if holders.count > 1 { violation = "clients \(holders) both hold at \(now) µs" }
    }

    private mutating func note(_ changes: [ParticipantTracker.Change]) {
        for case .began(let token, _, _) in changes {
            begun[token, default: 0] += 1
            if begun[token] != 1 { violation = "token \(token) began twice" }
        }
    }

    // MARK: Time and network

    private func local(_ client: Int, at time: Time? = nil) -> ContinuousClock.Instant {
        let time = time ?? now
        return Self.epoch + .microseconds(time + time * clients[client].drift / 1_000_000)
    }

    private mutating func chance(_ percent: UInt64) -> Bool { random.next(below: 100) < percent }

    private mutating func send(_ payload: Payload, after delay: Time) {
        order += 1
        let message = (at: now + delay, order: order, payload: payload)
        // The message to deliver next is the last one of the list.
        let later = inbox.lastIndex { key($0) > key(message) }
        inbox.insert(message, at: later.map { $0 + 1 } ?? 0)
    }

    /// Sends a message. It may be lost, late or doubled.
    private mutating func transmit(_ payload: Payload) {
        if chance(10) { return }
        for _ in 0..<(chance(10) ? 2 : 1) {
            let longest: UInt64 = chance(15) ? 300_000 : 3_000
            send(payload, after: Time(random.next(below: longest)))
        }
    }

    // MARK: The cluster

    private mutating func receive(_ payload: Payload) {
        switch payload {
        case .beat(let client, let life, let session, let sentAt):
            let answer = renew(session)
            var shown: ParticipantTracker.HeldToken?
            if case .alive = answer { shown = holding(session) }
            transmit(.answer(client: client, life: life, answer, shown, sentAt: sentAt))
        case .answer(let client, let life, let answer, let holding, let sentAt):
            guard isAwake(client, payload) else { return }
            guard clients[client].life == life else { return }
            let sent = mutant == .countsFromArrival ? now : sentAt
            let taken = mutant == .takesBackALoss ? sentAt : now
            note(
                clients[client].tracker.receive(
                    answer, holding, sentAt: local(client, at: sent),
                    at: local(client, at: taken)))
        case .news(let client, let life, let news, let index):
            guard isAwake(client, payload), clients[client].life == life else { return }
            note(clients[client].tracker.receive(news, index: index, at: local(client)))
        case .handOver(let session, let token): handOver(session, token)
        case .leave(let session): end(session)
        case .act(let client): act(client)
        case .expire: expire()
        }
    }

    /// Returns whether the client is awake. A message for a paused client waits until it continues.
    private mutating func isAwake(_ client: Int, _ payload: Payload) -> Bool {
        let pause = clients[client].pausedUntil - now
        guard pause > 0 else { return true }
        send(payload, after: pause + 1)
        return false
    }

    private mutating func renew(_ session: UInt64) -> Lifetime.Answer {
        guard expiry[session] != nil else { return .lost }
        guard now >= outageUntil else { return .jeopardy }
        expiry[session] = now + Self.ttl
        return .alive(validFor: .microseconds(Self.ttl))
    }

    /// The token that a node reports with a renewal.
    private func holding(_ session: UInt64) -> ParticipantTracker.HeldToken {
        let isHolder = queue.first == session
        return ParticipantTracker.HeldToken(
            token: isHolder ? token : 0, term: isHolder ? token : 0, lossReason: .handedOver,
            index: index)
    }

    private mutating func expire() {
        send(.expire, after: 500)
        guard now >= outageUntil else { return }
        if random.next(below: 2_000) == 0 {
            // Without a quorum log time stands still, so no session expires.
            let outage = Time(random.next(below: 400_000))
            outageUntil = now + outage
            for session in expiry.keys { expiry[session, default: 0] += outage }
        }
        for session in queue where now >= expiry[session, default: 0] { end(session) }
    }

    private mutating func end(_ session: UInt64) {
        guard expiry.removeValue(forKey: session) != nil else { return }
        let wasHolder = queue.first == session
        queue.removeAll { $0 == session }
        tellAll(isNewTerm: wasHolder)
    }

    private mutating func handOver(_ session: UInt64, _ token: UInt64) {
        guard queue.first == session, token == self.token else { return }
        // The hand-over is refused. The client has given up the token, so it gives up the session
        // too.
        guard queue.count > 1 else { return end(session) }
        queue.removeFirst()
        queue.append(session)
        tellAll(isNewTerm: true)
    }

    private mutating func tellAll(isNewTerm: Bool) {
        index += 1
        if isNewTerm { token = index }
        for number in clients.indices { tell(number) }
    }

    private mutating func tell(_ number: Int) {
        let client = clients[number]
        guard let place = queue.firstIndex(of: client.session) else { return }
        let news: ParticipantTracker.Place =
            place == 0 ? .holding(token: token, term: token) : .queued(position: place)
        transmit(.news(client: number, life: client.life, news, index: index))
    }

    private mutating func open(_ number: Int) {
        index += 1
        clients[number].session = index
        clients[number].life += 1
        expiry[index] = now + Self.ttl
        queue.append(index)
        if queue.count == 1 { token = index }
        let lifetime = Lifetime(validFor: .microseconds(Self.ttl), sentAt: local(number))
        clients[number].tracker = ParticipantTracker(lifetime: lifetime)
        tell(number)
    }

    // MARK: A client's own doing

    private mutating func act(_ number: Int) {
        guard isAwake(number, .act(client: number)) else { return }
        send(.act(client: number), after: Time(10_000 + random.next(below: 60_000)))
        note(clients[number].tracker.advance(to: local(number)))
        let client = clients[number]
        if client.tracker.end != nil {
            transmit(.leave(session: client.session))
            return open(number)
        }
        transmit(
            .beat(client: number, life: client.life, session: client.session, sentAt: now))
        // The stream is opened again and reports the place again.
        if chance(40) { tell(number) }
        if chance(3) { clients[number].pausedUntil = now + Time(random.next(below: 500_000)) }
        if let held = client.tracker.held, chance(5) {
            if mutant != .handsOverFirst {
                note(clients[number].tracker.endGrant(at: local(number)))
            }
            // The client repeats the hand-over until it gets an answer.
            let delay = Time(random.next(below: 50_000))
            send(.handOver(session: client.session, token: held), after: delay)
        } else if client.tracker.held != nil, chance(3) {
            note(clients[number].tracker.resign(.resigned, at: local(number)))
            transmit(.leave(session: client.session))
        }
    }
}
