import ClusterHarness
import ClusterSharing
import GRPCEdge
import LatchAPI
import LocalMachine
import Testing

@testable import LatchClient

@Suite("A participation, and all answers of a node to it", .working)
struct ParticipationTests {
    @Test(
        "after the join a final status only breaks the stream, but the end of the session is the end"
    )
    func finalStatus() async throws {
        try await ScriptedNode.with { number in
            switch number {
            case 2: .cut(token: 5, .permissionDenied)
            case 3: .refused(.failedPrecondition, reason: nil)
            case 4: .refused(.invalidArgument, reason: "invalid")
            case 5: .refused(.notFound, reason: "no-such-latch")
            default: .holding(token: 5)
            }
        } _: { node, client in
            let hold = try await client.hold("a", ttl: long)
            try await until("the stream is opened again") { !node.seen.openJoins.isEmpty }
            #expect(node.seen.joins.map(\.requestID) == [1, 1, 1, 1, 1, 1])
            #expect(node.seen.joins.map(\.noWait) == [true, false, false, false, false, false])
            #expect(hold.grant?.fencingToken == 5)
            node.endJoins(.failedPrecondition, reason: "unknown-session")
            try await until("the end") { hold.state == .lost(.sessionEnded) }
            #expect(node.seen.joins.count == 6)
        }
    }

    @Test(
        "after a refusal that is stored for the request id, the client tries again under the next id"
    )
    func spentRequestID() async throws {
        try await ScriptedNode.with { number in
            switch number {
            case 1: .refused(.resourceExhausted, reason: "limit")
            case 2: .refused(.unavailable, reason: "outcome-unknown")
            case 3: .refused(.resourceExhausted, reason: "overloaded")
            case 4: .refused(.resourceExhausted, reason: "limit")
            // The participant joined under id 3. A join under id 4 would add a second one.
            case 6: .refused(.resourceExhausted, reason: "limit")
            default: .holding(token: 5)
            }
        } _: { node, client in
            let hold = try await client.hold("a", ttl: long)
            try await until("the stream is open") { !node.seen.openJoins.isEmpty }
            #expect(node.seen.joins.map(\.requestID) == [1, 2, 2, 2, 3, 3, 3])
            try await hold.leave()
        }
    }

    @Test("a beat can end a token and begin the next one while the Join stream is silent")
    func beatsTell() async throws {
        try await ScriptedNode.with(settings: .renewing) { _ in
            .holding(token: 50)
        } _: { node, client in
            var configuration = Latch.Configuration()
            configuration.ttl = long
            let latch = try Latch("a", on: client, configuration: configuration)
            let running = Task { try await latch.run() }
            try await until("it holds") { !node.seen.openJoins.isEmpty && latch.grant != nil }
            let first = try #require(latch.grant)
            // A beat with an index before the grant changes nothing.
            node.setLife { $0.index = 49 }
            let beats = node.seen.beats
            try await until("two beats") { node.seen.beats >= beats + 2 }
            #expect(first.isValid)
            node.setLife {
                $0.index = 60
                $0.cause = .evicted
            }
            try await until("it is told") { latch.state == .lost(.evicted) }
            #expect(!first.isValid)
            // The place is reported even if its index is older than that of the beat.
            node.say {
                $0.state = .queued
                $0.position = 2
                $0.index = 55
            }
            // The messages count from 0, and the states from 1.
            try await until("it waits") { latch.state == .queued(position: 3) }
            node.setLife {
                $0.index = 70
                $0.cause = .unspecified
                $0.fencingToken = 70
                $0.term = 3
            }
            try await until("it holds again") { latch.grant?.fencingToken == 70 }
            #expect(latch.grant?.term == 3)
            #expect(node.seen.joins.count == 2)
            running.cancel()
            try await running.value
        }
    }

    @Test("a leave that failed can be repeated, and one that succeeded is not")
    func leaveAgain() async throws {
        try await ScriptedNode.with { node, client in
            let hold = try await client.hold("a", ttl: long)
            let grant = try #require(hold.grant)
            node.refuseCloses(true)
            await #expect(throws: LatchError.self) { try await hold.leave() }
            #expect(node.seen.refusedCloses > 0)
            // The participant has given up the latch, whatever the servers still count.
            #expect(!grant.isValid && hold.state == .lost(.resigned))
            node.refuseCloses(false)
            try await hold.leave()
            #expect(node.seen.closes == 1)
            try await hold.leave()
            #expect(node.seen.closes == 1)
        }
    }

    @Test("a hold that an eviction ended closes its session when it is left")
    func leaveAfterEviction() async throws {
        try await ScriptedNode.with { node, client in
            let hold = try await client.hold("a", ttl: long)
            try await until("the stream is open") { !node.seen.openJoins.isEmpty }
            node.say {
                $0.state = .out
                $0.cause = .evicted
                $0.index = 9
            }
            try await until("it is lost") { hold.state == .lost(.evicted) }
            // The work of the former holder may still run.
            #expect(node.seen.closes == 0)
            try await hold.leave()
            #expect(node.seen.closes == 1)
            #expect(hold.state == .lost(.evicted))
        }
    }

    @Test(
        "a hold whose deadline passed leaves the queue before its session expires")
    func leaveAfterDeadline() async throws {
        let time = ClientTime()
        try await ScriptedNode.with(settings: .patient { $0.time = time }) { node, client in
            let hold = try await client.hold("a", ttl: long)
            let grant = try #require(hold.grant)
            try await time.renew(hold)
            node.ignoreBeats()
            // Only the timer of the lease moves these states.
            var states = hold.states.makeAsyncIterator()
            await #expect(states.next() == .holding(grant))
            try await time.awaitTimer(at: hold.participation.lifetime.confirmedAt + long * 3 / 5)
            await #expect(states.next() == .jeopardy(grant))
            try await time.awaitTimer(at: grant.deadline - .milliseconds(250))
            await #expect(states.next() == .lost(.deadlinePassed))
            #expect(node.seen.closes == 0)
            try await hold.leave()
            #expect(node.seen.closes == 1)
        }
    }
}

@Suite("Observing", .working)
struct ObservingTests {
    @Test("the shutdown of the client ends the observations, and is no interruption")
    func shutdown() async throws {
        try await ScriptedNode.with { _, client in
            var observations = try client.observe("a").makeAsyncIterator()
            let first = try await observations.next()
            #expect(first?.latch?.fencingToken == 5)
            await client.shutdown()
            let last = try await observations.next()
            #expect(last == nil)
        }
    }
}

@Suite("The shutdown of a latch whose work does not end at once", .working)
struct ShutdownPatienceTests {
    @Test("within its patience the latch stays alive until the work has ended, and is then left")
    func patient() async throws {
        try await ScriptedNode.with(settings: .renewing) { node, client in
            let last = try await client.withStubbornWork(ttl: long, patience: long) { grant in
                let beats = node.seen.beats
                try await until("two more beats") { node.seen.beats >= beats + 2 }
                #expect(grant.isValid && node.seen.closes == 0)
            }
            #expect(last == .idle && node.seen.closes == 1)
        }
    }

    @Test("past its patience the latch is no longer renewed, so the grant ends after the TTL")
    func impatient() async throws {
        let time = ClientTime()
        try await ScriptedNode.with(settings: .patient { $0.time = time }) { node, client in
            let last = try await client.withStubbornWork(ttl: long, patience: .milliseconds(100)) {
                grant in
                try await until("the renewals end") { client.keeper.isIdle }
                #expect(grant.isValid)
                time.pass(grant.deadline - time.now)
                #expect(!grant.isValid && node.seen.closes == 0)
            }
            try await until("it is left") { node.seen.closes > 0 }
            #expect(last == .idle && node.seen.beats == 0)
        }
    }
}
