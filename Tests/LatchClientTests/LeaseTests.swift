import ClusterHarness
import ClusterSharing
import GRPCEdge
import LatchAPI
import LocalMachine
import Testing

@testable import LatchClient

@Suite("Acquisitions share a lease", .working)
struct SharedLeaseTests {
    @Test(
        "concurrent callers share one lease for each TTL, and each makes one Acquire and one Release"
    )
    func sharing() async throws {
        try await ScriptedLeases.with(settings: .patient { $0.shutdownTime = .seconds(10) }) {
            leases, node, client in
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<8 {
                    group.addTask { try await client.withLatch("a", ttl: long) { _ in } }
                }
            }
            #expect(leases.seen.grantCalls == 1 && node.seen.sessions == 0)
            #expect(leases.seen.acquires.map(\.requestID).sorted() == Array(1...8))
            #expect(leases.seen.released.sorted() == Array(1...8))
            #expect(leases.seen.acquires.allSatisfy { !$0.reportPosition && !$0.hasWaitMs })
            let hold = try await client.hold("a", ttl: long * 2)
            #expect(leases.seen.ttls == [3_600_000, 7_200_000] && hold.sessionID == 77)
            // The lease that still holds a latch is left to its TTL.
            await client.shutdown()
            #expect(leases.seen.revoked == [1])
            try await until("the hold ends") { hold.grant == nil }
        }
    }

    @Test("an idle lease is revoked, and the next caller gets another")
    func idle() async throws {
        let time = ClientTime()
        try await ScriptedLeases.with(settings: .patient { $0.time = time }) { leases, _, client in
            try await client.withLatch("a", ttl: long) { _ in }
            time.pass(.seconds(29))
            try await client.withLatch("a", ttl: long) { _ in }
            try await until("it is revoked") {
                time.pass(.seconds(30))
                return leases.seen.revoked == [1]
            }
            try await client.withLatch("a", ttl: long) { _ in }
            #expect(leases.seen.acquires.map(\.leaseID) == [1, 1, 2])
        }
    }

    @Test("only sixteen idle leases are kept, and a lease in use is not revoked")
    func manyTTLs() async throws {
        try await ScriptedLeases.with { leases, _, client in
            try await client.withLatch("kept", ttl: long) { _ in }
            let kept = try await client.hold("kept", ttl: long)
            for extra in 1...18 {
                try await client.withLatch("a", ttl: long + .seconds(extra)) { _ in }
            }
            try await until("the oldest are revoked") { leases.seen.revoked.count >= 2 }
            #expect(leases.seen.revoked.sorted() == [2, 3] && kept.grant != nil)
        }
    }

    @Test("a lease that the answers leave out ends after its deadline, and sessions take over")
    func omitted() async throws {
        let (time, ttl) = (ClientTime(), long)
        try await ScriptedLeases.with(settings: .patient { $0.time = time }) { _ in
            .queued(position: 1, index: 5)
        } _: { leases, node, client in
            let hold = try await client.hold("a", ttl: ttl)
            leases.change { ($0.omitsLeases, $0.grantRefusal) = (true, (.unimplemented, nil)) }
            try await until("the wait ends") {
                if hold.state == .lost(.sessionEnded) { return true }
                time.pass(time.now < hold.deadline ? long / 6 : .seconds(2))
                return false
            }
            #expect(hold.deadline <= time.now)
            let token = try await client.withLatch("a", ttl: ttl) { $0.fencingToken }
            #expect(token == 5 && node.seen.sessions == 1)
        }
    }

    @Test("a lease whose renewal is late takes no new acquisition")
    func late() async throws {
        let time = ClientTime()
        try await ScriptedLeases.with(settings: .patient { $0.time = time }) { leases, _, client in
            leases.change { $0.undecided = [1] }
            let first = try await client.hold("a", ttl: long)
            time.pass(long / 2)
            let second = try await client.hold("b", ttl: long)
            #expect(leases.seen.acquires.map(\.leaseID) == [1, 2])
            #expect(second.deadline == first.deadline + long / 2)
        }
    }

    @Test("a caller that meets a lease that is over gets a new one")
    func deadLease() async throws {
        try await ScriptedLeases.with { number in
            number == 2 || number == 4
                ? .refused(.failedPrecondition, reason: "unknown-session") : .holding(token: 10)
        } _: { leases, _, client in
            let first = try await client.hold("a", ttl: long)
            let second = try await client.hold("b", ttl: long)
            #expect(first.state == .lost(.sessionEnded) && second.grant != nil)
            try await client.withLatch("c", ttl: long, wait: .zero) { _ in }
            #expect(leases.seen.acquires.map(\.leaseID) == [1, 1, 2, 2, 3])
        }
    }

    @Test("only an answer that uses up the request id leads to the next one")
    func requestIDs() async throws {
        try await ScriptedLeases.with { number in
            switch number {
            case 1: .refused(.resourceExhausted, reason: "limit")
            case 2: .refused(.resourceExhausted, reason: "overloaded")
            case 3: .refused(.unavailable, reason: "outcome-unknown")
            case 4: .out
            case 5: .queued(position: 1, index: 5)
            case 6: .refused(.resourceExhausted, reason: "limit")
            default: .holding(token: 10)
            }
        } _: { leases, _, client in
            let full = await #expect(throws: LatchError.self) {
                try await client.hold("a", ttl: long)
            }
            #expect(full?.code == .overloaded && full?.reason == .limit)
            let hold = try await client.hold("a", ttl: long)
            #expect(hold.state == .queued(position: 2))
            #expect(await hold.holderName() == "other")
            leases.answerOpen(.refused(.unavailable, reason: nil))
            try await until("it holds") { hold.grant != nil }
            #expect(leases.seen.acquires.map(\.requestID) == [1, 2, 2, 2, 3, 3, 3])
            // The lease finds the participant under its last id.
            leases.lose(3, token: 10, .evicted)
            try await leases.tellWatches()
            try await until("it is told") { hold.state == .lost(.evicted) }
        }
    }

    @Test("a try that fails is one call, and a wait ends even if the node is silent")
    func waits() async throws {
        try await ScriptedLeases.with {
            $0 == 1 ? .busy : .queued(position: 1, index: 5)
        } _: {
            leases, _, client in
            for wait in [Duration.zero, .milliseconds(300)] {
                let error = await #expect(throws: LatchError.self) {
                    try await client.withLatch("a", ttl: long, wait: wait) { _ in }
                }
                #expect(error?.code == .waitedTooLong)
            }
            let acquires = leases.seen.acquires
            try #require(acquires.map(\.hasWaitMs) == [true, true])
            #expect(acquires[0].waitMs == 0 && acquires[1].waitMs <= 300)
            // The caller and the lease may both send the Release of a request that is over.
            #expect(Set(leases.seen.released) == [2])
        }
    }

    @Test("the late answer to an Acquire counts, although its repetitions fail")
    func lateAnswer() async throws {
        let settings: LatchSettings = .patient {
            ($0.attemptTimeout, $0.streamPatience) = (.milliseconds(500), .seconds(60))
        }
        try await ScriptedLeases.with(settings: settings) {
            $0 == 1 ? .silent : .refused(.unavailable, reason: "no-leader")
        } _: { leases, _, client in
            async let token: UInt64 = client.withLatch("a", ttl: long) { $0.fencingToken }
            try await until("a repetition") { leases.seen.acquires.count > 1 }
            leases.answerOpen(.holding(token: 10))
            #expect(try await token == 10)
        }
    }

    @Test("a late answer counts for the node that gave it")
    func lateResponder() async throws {
        let leases = (0..<2).map { _ in ScriptedLeases(time: LatchSettings().time) { _ in .silent }
        }
        let nodes = leases.map { ScriptedNode(leases: $0) }
        let settings: LatchSettings = .patient { $0.streamPatience = .seconds(60) }
        try await ScriptedNode.run(nodes, settings: settings) { client in
            let first = try #require(Endpoint(nodes[0].endpoint))
            var plan = client.calls.plan
            (plan.wanted, plan.attemptTimeout) = (first, .milliseconds(500))
            try await client.calls.perform(plan) { attempt in
                if attempt.endpoint != first {
                    leases[0].answerOpen(.holding(token: 10))
                }
                try await client.calls.call(
                    Latchd_V1_LatchService.Method.Acquire.descriptor, Latchd_V1_AcquireRequest(),
                    in: attempt,
                    isStream: true, onResponse: { _ in true })
            }
            #expect(client.calls.order().first == first)
        }
    }

    @Test("an Acquire without an answer is repeated under its request id")
    func silence() async throws {
        try await ScriptedLeases.with(settings: .patient { $0.attemptTimeout = .milliseconds(500) })
        {
            $0 == 1 ? .silent : .holding(token: 10)
        } _: { leases, _, client in
            let token = try await client.withLatch("a", ttl: long) { $0.fencingToken }
            #expect(token == 10 && leases.seen.acquires.count > 1)
            #expect(leases.seen.acquires.allSatisfy { $0.requestID == 1 })
        }
    }

    @Test(
        "a cluster that grants no lease is used with sessions, and is not asked at every call",
        arguments: [
            (GRPCStatusCode.unimplemented, nil), (.failedPrecondition, "upgrade-needed"),
            (.permissionDenied, "denied"),
        ] as [(GRPCStatusCode, String?)])
    func fallback(code: GRPCStatusCode, reason: String?) async throws {
        try await ScriptedLeases.with { leases, node, client in
            leases.change { $0.grantRefusal = (code, reason) }
            let began = ContinuousClock.now
            for _ in 0..<3 {
                #expect(try await client.withLatch("a", ttl: long) { $0.fencingToken } == 5)
            }
            let pauses = Int((ContinuousClock.now - began) / .seconds(5))
            #expect((1...1 + pauses).contains(leases.seen.grantCalls) && node.seen.sessions == 3)
            leases.change { $0.grantRefusal = nil }
            try await until("the finished upgrade is noticed") {
                try await Task.sleep(for: .milliseconds(200))
                return try await client.withLatch("a", ttl: long) { $0.fencingToken } == 10
            }
        }
    }
}

@Suite("The losses of a lease", .working)
struct LeaseLossTests {
    @Test("a loss in a renewal concerns its own grant only, and that deadline does not move")
    func inRenewal() async throws {
        let time = ClientTime()
        try await ScriptedLeases.with(settings: .patient { $0.time = time }) {
            $0 <= 2
                ? .holding(token: UInt64($0) * 10) : .refused(.permissionDenied, reason: "denied")
        } _: { leases, _, client in
            let lost = try await client.hold("a", ttl: long)
            let kept = try await client.hold("b", ttl: long)
            let (grant, deadline) = (try #require(lost.grant), lost.deadline)
            try await until("a watch is open") { !leases.seen.watches.isEmpty }
            leases.lose(1, token: 10, .expired)
            try await time.renew(kept)
            try await until("it is in jeopardy") { lost.state == .jeopardy(grant) }
            try await time.renew(kept)
            #expect(leases.seen.renewals.last?.knownLosses == 1 && lost.deadline == deadline)
            time.pass(deadline - time.now)
            try await until("it is lost") {
                lost.state == .lost(.failed("the right to hold the latch was withdrawn"))
            }
            let expiry = kept.participation.lifetime.confirmedAt + long
            try await leases.expectRelease(of: 1, at: expiry, in: time, renewing: kept)
        }
    }

    @Test("a right that returns in time keeps the grant, unless it was withdrawn again meanwhile")
    func mended() async throws {
        try await ScriptedLeases.with {
            $0 == 1 ? .holding(token: 10) : .silent
        } _: {
            leases, _, client in
            let hold = try await client.hold("a", ttl: long)
            let grant = try #require(hold.grant)
            leases.lose(1, token: 10, .expired)
            try await leases.tellWatches()
            try await until("it asks again") { !leases.seen.openAcquires.isEmpty }
            var tracker = hold.participation.current
            #expect(hold.state == .jeopardy(grant))
            leases.answerOpen(.holding(token: 10))
            try await until("it holds for sure") { hold.state == .holding(grant) }

            #expect(tracker.withdraw(index: 15, at: .now) == [])
            #expect(tracker.mend(withdrawal: 11, lifetime: tracker.lifetime, at: .now) == [])
            #expect(tracker.isWithdrawn)
        }
    }

    @Test(
        "a grant never begins if its loss has overtaken it",
        arguments: [Latchd_V1_Cause.evicted, .expired, .handedOver, .unspecified])
    func overtaken(cause: Latchd_V1_Cause) async throws {
        try await ScriptedLeases.with { number in
            switch number {
            case 1: .holding(token: 5)
            case 2: .silent
            default: .holding(token: 30)
            }
        } _: { leases, _, client in
            let witness = try await client.hold("witness", ttl: long)
            let task = Task { try await client.withLatch("a", ttl: long) { $0.fencingToken } }
            try await until("it has asked") { !leases.seen.openAcquires.isEmpty }
            leases.lose(2, token: 20, cause)
            // Without a cause, the node has forgotten this loss.
            if cause == .unspecified { leases.change { $0.forgotten = 1 } }
            leases.lose(1, token: 5, .deleted)
            try await leases.tellWatches()
            try await until("the losses are applied") { witness.state == .lost(.deleted) }
            leases.answerOpen(.holding(token: 20))
            #expect(try await task.value == 30)
            #expect(
                leases.seen.acquires.last?.requestID
                    == ([.evicted, .expired].contains(cause) ? 3 : 2))
        }
    }

    @Test(
        "after missing losses an older grant goes on only if a node confirms its token",
        arguments: [
            (.holding(token: 10, index: 50), true), (.holding(token: 50), false), (.out, false),
            (.queued(position: 1, index: 50), false),
        ] as [(ScriptedLeases.Answer, Bool)])
    func reset(answer: ScriptedLeases.Answer, goesOn: Bool) async throws {
        try await ScriptedLeases.with {
            $0 <= 4 ? .holding(token: UInt64($0) * 10) : .silent
        } _: { leases, _, client in
            let old = try await client.hold("a", ttl: long)
            let told = try await client.hold("b", ttl: long)
            let new = try await client.hold("c", ttl: long)
            let last = try await client.hold("d", ttl: long)
            leases.lose(2, token: 20, .evicted)
            try await leases.tellWatches()
            try await until("it is told") { told.state == .lost(.evicted) }
            leases.change { $0.forgotten = 1 }
            leases.lose(4, token: 40, .evicted)
            try await leases.tellWatches()
            try await until("it is told") { last.state == .lost(.evicted) }
            // The other stream has told the loss that the node has forgotten.
            let (grant, newGrant) = (try #require(old.grant), try #require(new.grant))
            #expect(old.state == .holding(grant))

            leases.lose(9, token: 9, .evicted)
            leases.change { ($0.forgotten, $0.index) = (3, 25) }
            try await leases.tellWatches(after: 2)
            try await until("it asks again") { !leases.seen.openAcquires.isEmpty }
            #expect(old.state == .jeopardy(grant) && leases.seen.acquires.last?.requestID == 1)
            // A report that is older than the missing losses confirms nothing.
            var tracker = old.participation.current
            #expect(tracker.receive(.holding(token: 10, term: 1), index: 25, at: .now) == [])
            #expect(tracker.mend(withdrawal: 25, lifetime: tracker.lifetime, at: .now) == [])

            leases.answerOpen(answer)
            try await until("it is decided") { old.state != .jeopardy(grant) }
            #expect(goesOn ? old.state == .holding(grant) : old.grant == nil)
            #expect(grant.isValid == goesOn)
            #expect(new.state == .holding(newGrant) && leases.seen.released == [])
        }
    }

    @Test("after a hand-over the participant follows its place, and an old loss ends no new grant")
    func handedOver() async throws {
        try await ScriptedLeases.with {
            $0 == 1 ? .holding(token: 10) : .queued(position: 2, index: 12)
        } _: { leases, _, client in
            let hold = try await client.hold("a", ttl: long)
            let first = try #require(hold.grant)
            leases.lose(1, token: 10, .handedOver)
            try await leases.tellWatches()
            try await until("it waits") { hold.state == .queued(position: 3) }
            #expect(!first.isValid)
            leases.answerOpen(.holding(token: 20))
            try await until("it holds again") { hold.grant?.fencingToken == 20 }
            #expect(leases.seen.acquires.map(\.requestID) == [1, 1])
            var tracker = hold.participation.current
            #expect(tracker.passOn(10, at: .now) == [] && tracker.held == 20)
        }
    }

    @Test("without renewals the body is cancelled at the deadline, and the latch is released later")
    func deadline() async throws {
        let time = ClientTime()
        let expiry = time.now + long
        try await ScriptedLeases.with(settings: .patient { $0.time = time }) { leases, _, client in
            let error = await #expect(throws: LatchError.self) {
                try await client.withLatch("a", ttl: long) { grant in
                    leases.change { $0.undecided = [1] }
                    time.pass(grant.deadline - time.now)
                    try? await Task.sleep(for: long)
                    #expect(!grant.isValid)
                    // This body goes on, and the lease lives again.
                    leases.change { $0.undecided = [] }
                    try await Task { try await leases.expectRelease(of: 1, at: expiry, in: time) }
                        .value
                    throw CancellationError()
                }
            }
            #expect(error?.code == .grantLost)
        }
    }
}

@Suite("No latch stays held under a lease that others keep alive", .working)
struct AbandonedAcquisitionTests {
    @Test("a dropped hold is released after the last deadline of its grant")
    func dropped() async throws {
        let time = ClientTime()
        try await ScriptedLeases.with(settings: .patient { $0.time = time }) { leases, _, client in
            let kept = try await client.hold("kept", ttl: long)
            let grant = try #require(try await client.hold("dropped", ttl: long).grant)
            try await expectAbandonment(of: grant, beside: kept, leases, time)
        }
    }

    @Test("work that outlasts the patience of a shutdown loses its latch after the deadline")
    func stubbornWork() async throws {
        let time = ClientTime()
        try await ScriptedLeases.with(settings: .patient { $0.time = time }) { leases, _, client in
            let kept = try await client.hold("kept", ttl: long)
            try await client.withStubbornWork(ttl: long, patience: .milliseconds(50)) { grant in
                try await expectAbandonment(of: grant, beside: kept, leases, time)
            }
        }
    }

    /// Expects that the second request of a lease gets no more renewals, and is released later.
    private func expectAbandonment(
        of grant: Grant, beside kept: LatchHold, _ leases: ScriptedLeases, _ time: ClientTime
    ) async throws {
        try await until("it is given up") {
            kept.participation.lease.read { rules, _ in rules.members[2]?.isAbandoned == true }
        }
        let expiry = time.now + long
        // Now no renewal is due at the same moment as the release.
        time.pass(.seconds(10))
        try await leases.expectRelease(of: 2, at: expiry, in: time, renewing: kept)
        #expect(grant.deadline < expiry && !grant.isValid && leases.seen.grantCalls == 1)
    }

    @Test("a Release that has failed is repeated in the background")
    func failedLeave() async throws {
        try await ScriptedLeases.with { leases, _, client in
            let hold = try await client.hold("a", ttl: long)
            leases.change { $0.isReleaseRefused = true }
            await #expect(throws: LatchError.self) { try await hold.leave() }
            let refused = leases.seen.refusedReleases
            try await until("it goes on") { leases.seen.refusedReleases > refused + 1 }
            leases.change { $0.isReleaseRefused = false }
            try await until("it is released") { leases.seen.released == [1] }
        }
    }

    @Test("an Acquire whose outcome is unknown is released, and one that was denied is not")
    func unknownOutcome() async throws {
        for isDenied in [true, false] {
            try await ScriptedLeases.with(
                settings: .patient { $0.timeout = isDenied ? long : .seconds(5) }
            ) { _ in
                isDenied
                    ? .refused(.permissionDenied, reason: "denied")
                    : .refused(.unavailable, reason: "outcome-unknown")
            } _: { leases, _, client in
                let error = await #expect(throws: LatchError.self) {
                    _ = try await client.hold("a", ttl: long)
                }
                #expect(error?.code == (isDenied ? .denied : .outcomeUnknown))
                try await until("only that is released") {
                    isDenied == leases.seen.released.isEmpty
                }
            }
        }
    }

    @Test("a caller that is cancelled before the answer releases its request")
    func cancelled() async throws {
        try await ScriptedLeases.with { _ in
            .silent
        } _: { leases, _, client in
            let task = Task { try await client.withLatch("a", ttl: long) { _ in } }
            try await until("it has asked") { !leases.seen.openAcquires.isEmpty }
            task.cancel()
            await #expect(throws: CancellationError.self) { try await task.value }
            #expect(leases.seen.released == [1])
        }
    }
}
