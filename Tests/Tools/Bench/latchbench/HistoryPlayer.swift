import Foundation
import LatchClient

/// Plays the shared histories with the rules of the Swift library. It only translates:
/// `System/clients/histories/README.md` has the events and the states.
struct HistoryPlayer {
    private typealias Instant = ContinuousClock.Instant

    private struct Event: Decodable {
        struct Loss: Decodable {
            let who: UInt64
            let token: UInt64
            let cause: String
            let index: UInt64
        }

        struct Request: Decodable {
            let who: UInt64
            let token: UInt64
            let kind: String
        }

        let at: Double
        let `do`: String
        let ttl, sent, valid, wait: Double?
        let who, n, token, index, count, size: UInt64?
        let state, cause, reason: String?
        let losses: [Loss]?
        let drains: [Request]?
    }

    private struct Unknown: Error {
        let word: String?
    }

    private struct Broken: Error {}

    private static let epoch: Instant = .now
    /// The key of the lease in the book.
    private static let key: UInt64 = 1

    private var rules: LeaseRules
    private var book: BeatBook = BeatBook()
    private var asks: [UInt64: LeaseRules.Ask] = [:]
    private var beats: [UInt64: BeatBook.Beat] = [:]
    private var joined: [UInt64] = []
    private var ended: [UInt64: MemberRules] = [:]

    static func run() throws {
        let decoder: JSONDecoder = JSONDecoder()
        var player: HistoryPlayer?
        while let line = readLine() {
            let event: Event = try decoder.decode(Event.self, from: Data(line.utf8))
            if event.do == "lease" { player = HistoryPlayer(event) }
            guard let state = try player?.play(event) else { throw Unknown(word: event.do) }
            FileHandle.standardOutput.write(Data("\(state)\n".utf8))
        }
    }

    private init(_ event: Event) {
        let (ttl, sentAt) = (Self.time(event.ttl), Self.epoch + Self.time(event.sent))
        rules = LeaseRules(
            lifetime: Lifetime(ttl: ttl, validFor: Self.time(event.valid), sentAt: sentAt),
            at: Self.epoch + Self.time(event.at))
        let schedule: KeepAliveSchedule = KeepAliveSchedule(
            ttl: ttl, longestAttempt: LatchSettings().attemptTimeout)
        book.add(Self.key, schedule: schedule, confirmedAt: sentAt)
    }

    // MARK: Events

    private mutating func play(_ event: Event) throws -> String {
        let now: Instant = Self.epoch + Self.time(event.at)
        let (who, call) = (event.who ?? 0, event.n ?? 0)
        rules.advance(to: now)
        switch event.do {
        case "lease", "tick": break
        case "join":
            var request: ParticipationRequest = try ParticipationRequest(
                "latch", namespace: "", participant: "player", ttl: rules.lifetime.ttl,
                mode: ParticipationMode(also: (1..<(event.size ?? 1)).map { "latch-\($0)" }))
            request.waitsUntil = event.wait.map { now + Self.time($0) }
            request.isForOneGrant = true
            joined.append(rules.join(request, after: UnseenTerm(), at: now))
        case "ask": asks[call] = rules.ask(who, at: now)
        case "place":
            guard let ask = asks[call] else { throw Unknown(word: "ask") }
            rules.receive(try answer(event), index: event.index ?? 0, to: ask, at: now)
        case "fail":
            guard let ask = asks[call], let reason = event.reason else {
                throw Unknown(word: "ask")
            }
            let error: any Error =
                reason == "broken" ? Broken() : Refusal(RefusalReason(reason), reason)
            rules.fail(ask, with: error, at: now)
        case "release": rules.release(who, at: now)
        case "released": rules.released(who, at: now)
        case "beat": beats[call] = book.takeAll(on: call, at: now).first
        case "renewed": try renew(event, at: now)
        case "news":
            rules.receive(news(event), at: now)
            if event.state == "lost" { rules.finish(at: now) }
        case "changed": rules.finish(at: now)
        default: throw Unknown(word: event.do)
        }
        for notice in rules.takeNotices() { ended[notice.requestID] = notice.last }
        return state(at: now)
    }

    private mutating func renew(_ event: Event, at now: Instant) throws {
        guard let beat = beats[event.n ?? 0] else { throw Unknown(word: "beat") }
        if event.state == "broken" { return book.streamEnded(beat.stream) }
        let answer: Lifetime.Answer? =
            switch event.state {
            case "alive": .alive(validFor: Self.time(event.valid))
            case "jeopardy": .jeopardy
            case "lost": .lost
            case "omitted": nil
            default: throw Unknown(word: event.state)
            }
        let isDecided: Bool = answer != nil && answer != .jeopardy
        _ = book.answer(beat, decided: isDecided ? [Self.key] : [], at: now)
        guard let answer else { return rules.noteOmission(at: now) }
        rules.receive(answer, news(event), sentAt: beat.sentAt, at: now)
    }

    private func answer(_ event: Event) throws -> MemberRules.Answer {
        switch event.state {
        case "queued": .place(.queued(position: 2))
        case "holding": .place(.holding(token: event.token ?? 0, term: 1))
        case "busy": .busy
        case "skipped": .skipped(sinceLastTerm: .zero)
        case "out": .place(.out(Self.reason(event.cause)))
        default: throw Unknown(word: event.state)
        }
    }

    private func news(_ event: Event) -> LeaseRules.News {
        let losses: [LeaseRules.Loss] = (event.losses ?? []).map {
            LeaseRules.Loss(
                requestID: $0.who, token: $0.token,
                reason: $0.cause == "expired" ? nil : Self.reason($0.cause), index: $0.index)
        }
        let drains: [(requestID: UInt64, drain: Drain)] = (event.drains ?? []).map {
            let kind: Drain.Kind = Drain.Kind(rawValue: $0.kind) ?? .handOver
            return ($0.who, Drain(kind, fencingToken: $0.token, remaining: .zero))
        }
        return LeaseRules.News(
            count: event.count ?? 0, index: event.index ?? 0, losses: losses, drains: drains)
    }

    private static func reason(_ cause: String?) -> LossReason {
        switch cause {
        case "evicted": .evicted
        case "deleted": .deleted
        case "handed-over": .handedOver
        case "expired": .sessionEnded
        default: .removed
        }
    }

    private static func time(_ milliseconds: Double?) -> Duration {
        .microseconds(Int64(((milliseconds ?? 0) * 1_000).rounded()))
    }

    // MARK: States

    private func state(at now: Instant) -> String {
        let lease: String = rules.lifetime.isOver ? "over" : rules.admits(at: now) ? "open" : "late"
        let members: [String] = joined.compactMap { requestID in
            guard let member = rules.members[requestID] ?? ended[requestID] else { return nil }
            var text: String = #""state": "\#(word(for: member))""#
            if let token = member.tracker.held {
                let deadline: Instant = member.tracker.deadline(of: token, at: now)
                text += #", "token": \#(token), "deadline": \#(number(deadline))"#
                text += #", "draining": \#(member.tracker.isDraining)"#
            }
            return #"{\#(text), "release": \#(rules.due.contains(requestID))}"#
        }
        let renewAt: Instant? = book.nextTry ?? book.nextDue
        return """
            {"lease": "\(lease)", "known": \(rules.knownLosses), "renew": \(number(renewAt)), \
            "wake": \(number(rules.wakeAt)), "members": [\(members.joined(separator: ", "))]}
            """
    }

    private func word(for member: MemberRules) -> String {
        let tracker: ParticipantTracker = member.tracker
        if member.isUsedUp { return "used-up" }
        if member.report.isBusy { return "busy" }
        if let failure = member.report.failure {
            return failure.reason?.description ?? failure.word
        }
        switch tracker.end {
        case .resigned: return "released"
        case .removed: return "ended"
        case .failed(LossReason.unconfirmed): return "unconfirmed"
        case let end?: return end.word
        case nil where tracker.held == nil: return tracker.awaitsGrant ? "waiting" : "pending"
        case nil:
            return tracker.isWithdrawn ? "doubted" : tracker.isInJeopardy ? "jeopardy" : "holding"
        }
    }

    private func number(_ moment: Instant?) -> String {
        moment.map { "\(($0 - Self.epoch) / .milliseconds(1))" } ?? "null"
    }
}
