import Testing

@testable import LatchClient

@Suite("Refusals")
struct RefusalTests {
    @Test("every reason is known by its name")
    func reasons() {
        #expect(RefusalReason("unknown-session") == .unknownSession)
        #expect(RefusalReason("no-leader") == .noLeader)
        #expect(RefusalReason("overloaded") == .overloaded)
        #expect(RefusalReason("limit") == .limit)
        #expect(RefusalReason("outcome-unknown") == .outcomeUnknown)
        #expect(RefusalReason("already-acknowledged") == .alreadyAcknowledged)
        #expect(RefusalReason("gap") == .gap)
        #expect(RefusalReason("invalid") == .invalid)
        #expect(RefusalReason("other-cluster") == .otherCluster)
        #expect(RefusalReason("later") == .other("later"))
    }

    @Test("a refusal gives its error code")
    func codes() {
        let codes: [(RefusalReason, LatchError.Code)] = [
            (.unknownSession, .sessionLost), (.noLeader, .noLeader), (.overloaded, .overloaded),
            (.limit, .overloaded), (.outcomeUnknown, .outcomeUnknown), (.invalid, .invalidArgument),
            (.tokenMoved, .tokenMoved), (.noSuchParticipant, .notFound), (.noSuchLatch, .notFound),
            (.denied, .denied), (.gap, .refused), (.other("later"), .refused),
            (.alreadyAcknowledged, .refused), (.otherCluster, .refused), (.rulesMoved, .refused),
            (.upgradeNeeded, .refused), (.slotsMismatch, .refused), (.paused, .refused),
        ]
        for (reason, code) in codes { #expect(reason.code == code) }
    }

    @Test("only calls that may succeed later are repeated")
    func retries() {
        for reason in [RefusalReason.noLeader, .overloaded, .outcomeUnknown, .other("later")] {
            #expect(reason.isWorthRetrying)
        }
        for reason in [RefusalReason.unknownSession, .alreadyAcknowledged, .gap, .invalid, .limit] {
            #expect(!reason.isWorthRetrying)
        }
    }

    @Test("only a limit of the state machine uses up the request id")
    func spentIDs() {
        #expect(RefusalReason.limit.spendsRequestID)
        for reason in [RefusalReason.overloaded, .noLeader, .outcomeUnknown, .gap] {
            #expect(!reason.spendsRequestID)
        }
    }

    @Test("an outcome that is unknown stays unknown, whatever the node says next")
    func unknownOutcome() throws {
        let endpoint = try #require(Endpoint("a:1"))
        var log = AttemptLog()
        log.record(endpoint, .noLeader, "no leader")
        #expect(log.summary(after: .seconds(1)).code == .noLeader)
        log.record(endpoint, .outcomeUnknown, "leadership was lost")
        log.record(endpoint, .noLeader, "no leader")
        let error = log.summary(after: .seconds(1))
        #expect(error.code == .outcomeUnknown)
        #expect(error.attempts.map(\.reason) == ["no leader"])
    }

    @Test("for a call without a request id, an attempt that may have succeeded decides the error")
    func unnumbered() throws {
        let endpoint = try #require(Endpoint("a:1"))
        var log = AttemptLog()
        log.record(endpoint, .unreachable, "the link broke", mayBeDone: true)
        log.record(endpoint, .noLeader, "no leader")
        #expect(log.summary(after: .seconds(1)).code == .noLeader)
        #expect(log.summary(after: .seconds(1), isNumbered: false).code == .outcomeUnknown)
    }

    @Test("messages are percent-decoded, and malformed parts stay")
    func messages() {
        #expect(percentDecoded("no%20leader%0Afor 5 s") == "no leader\nfor 5 s")
        #expect(percentDecoded("gr%C3%BCn %c3%bc") == "grün ü")
        #expect(percentDecoded("100% %zz %4") == "100% %zz %4")
    }

    @Test("milliseconds round down and saturate")
    func wholeMilliseconds() {
        #expect(milliseconds(.microseconds(1_999)) == 1)
        #expect(milliseconds(.seconds(Int64.max)) == .max)
        #expect(milliseconds(.seconds(Int64.min)) == .min)
    }
}

@Suite("The observations of a latch")
struct ObservationBufferTests {
    private func observation(_ term: UInt64, interruption: String? = nil) -> LatchObservation {
        let latch = LatchInfo(
            namespace: "n", name: "a", term: term, holder: nil, participants: [],
            fencingToken: nil, index: term)
        return LatchObservation(
            latch: latch, terms: [], isReset: false, interruption: interruption, index: term)
    }

    private func read(_ buffer: ObservationBuffer) async throws -> [LatchObservation] {
        buffer.finish(.success(()))
        var observations: [LatchObservation] = []
        while let next = try await buffer.next() { observations.append(next) }
        return observations
    }

    @Test("a reader that lags gets the newest state, and hears of every interruption")
    func lag() async throws {
        let buffer = ObservationBuffer()
        let count = UInt64(ObservationBuffer.capacity) * 3
        for term in 1...count {
            buffer.add(observation(term, interruption: term == count / 2 ? "x" : nil))
        }
        let observations = try await read(buffer)
        #expect(observations.count == ObservationBuffer.capacity)
        #expect(observations.last == observation(count, interruption: "x"))
    }

    @Test("a reader that keeps up gets every observation once")
    func order() async throws {
        let buffer = ObservationBuffer()
        let sent = [observation(1), observation(1, interruption: "x"), observation(2)]
        for observation in sent { buffer.add(observation) }
        #expect(try await read(buffer) == sent)
    }

    @Test("once an observation has begun, only a final refusal ends it")
    func patience() {
        for code in [
            LatchError.Code.unreachable, .noLeader, .overloaded, .outcomeUnknown, .refused,
            .sessionLost, .notFound,
        ] {
            #expect(LatchError(code, "").mayPass)
        }
        for code in [LatchError.Code.invalidArgument, .mixedClusters, .shutDown] {
            #expect(!LatchError(code, "").mayPass)
        }
    }
}
