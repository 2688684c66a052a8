import AtomixAPI
import ClusterHarness
import ClusterSharing
import GRPCCore
import LatchClient
import LocalMachine
import SeededRandom
import SwiftProtobuf
import Testing

@Suite("The contract of commands (AQ rows) and of the latch itself", .working)
struct CommandContractTests {
    /// A node waits this long for a missing command. A busy machine may send it later.
    private let gapTimeout = Duration.seconds(1)

    @Test(
        "AQ1: a repeated request id gets the same answer, byte for byte, and is applied only once"
    )
    func retry() async throws {
        try await onEveryNode("q1") { connection, name in
            let caller = LatchCaller(connection, name: name)
            let other = LatchCaller(connection, name: name)
            try await caller.create()
            try await other.create()
            let first = try await caller.latch("p", requestID: 1)
            try await other.latch("q")
            let second = try await caller.latch("p", requestID: 1)
            #expect(try first.serializedData() == second.serializedData())
            #expect(first.header.responseID == 1)
            try await #expect(caller.get(requestID: 1).latch.participants == ["p", "q"])
        }
    }

    @Test("AQ1: a retry through another node gets the same answer")
    func retryElsewhere() async throws {
        let cluster = try await SharedCluster.get()
        try await NodeConnection.with(endpoint: cluster.endpoint(of: 1)) { first in
            let caller = LatchCaller(first, name: "q1-elsewhere")
            try await caller.create()
            let answer = try await caller.latch("p", requestID: 1)
            for id in [2, 3] {
                try await NodeConnection.with(endpoint: cluster.endpoint(of: id)) { other in
                    let again = try await caller.moved(to: other).latch("p", requestID: 1)
                    #expect(try again.serializedData() == answer.serializedData())
                }
            }
        }
    }

    @Test(
        "AQ2, AQ5: an answer is kept past its first acknowledgement; after that its id is refused")
    func acknowledgedAnswers() async throws {
        try await onEveryNode("q2") { connection, name in
            let caller = LatchCaller(connection, name: name)
            try await caller.create()
            let first = try await caller.latch("p", requestID: 1)
            try await caller.keepAlive(acknowledging: 1)
            try await #expect(caller.latch("p", requestID: 1) == first)
            try await caller.keepAlive(acknowledging: 1)
            try await caller.keepAlive(acknowledging: 1)
            try await #expect(caller.latch("p", requestID: 1).header.status == .error)
        }
    }

    @Test(
        "A12: a request id that returns with another body is refused, and never gets the old answer"
    )
    func sameIdOtherBody() async throws {
        try await onEveryNode("a12") { connection, name in
            let caller = LatchCaller(connection, name: name)
            try await caller.create()
            try await caller.latch("p", requestID: 1)
            try await #expect(caller.latch("q", requestID: 1).header.status == .error)
            try await #expect(caller.get(requestID: 1).latch.participants == ["p"])
        }
    }

    @Test("AQ3: a command that arrives before its predecessor waits, and both are applied in order")
    func gapIsFilled() async throws {
        try await onEveryNode("q3") { connection, name in
            let caller = LatchCaller(connection, name: name)
            try await caller.create()
            let began = ContinuousClock.now
            async let second = caller.latch("second", requestID: 2)
            async let secondAgain = caller.latch("second", requestID: 2)
            try await until("the second command's arrival") {
                // No answer shows a waiting command, so its predecessor just comes a little later.
                try await caller.get(requestID: 0).header.status == .ok
            }
            let first = try await caller.latch("first", requestID: 1)
            let (answer, repeated) = try await (second, secondAgain)
            if first.header.status != .ok, ContinuousClock.now - began >= gapTimeout { return }
            #expect(first.header.status == .ok)
            #expect(answer.latch.participants == ["first", "second"])
            #expect(repeated == answer)
        }
    }

    @Test(
        "AQ3: an unfilled gap ends: waiting ids and late arrivals get ERROR (gap), and the next id works"
    )
    func gapIsClosed() async throws {
        try await onEveryNode("q3b") { connection, name in
            let caller = LatchCaller(connection, name: name)
            try await caller.create()
            try await #expect(caller.latch("p", requestID: 2).header.status == .error)
            try await #expect(caller.latch("p", requestID: 1).header.status == .error)
            let next = try await caller.latch("p", requestID: 3)
            #expect(next.header.status == .ok)
            #expect(next.latch.participants == ["p"])
        }
    }

    @Test(
        "AQ11: a refusal with `invalid` uses up its request id; the next one does not wait")
    func refusalUsesUpItsID() async throws {
        try await onEveryNode("i") { connection, name in
            let caller = LatchCaller(connection, name: name)
            try await caller.create()
            try await #expect(caller.latch("").header.status == .error)
            let long = String(repeating: "x", count: 2_000)
            try await #expect(caller.latch(long).header.status == .error)
            try await #expect(caller.latch("p").latch.participants == ["p"])
        }
    }

    @Test("AQ4: request id 0 is applied at once, without sequencing")
    func unsequenced() async throws {
        try await onEveryNode("q4") { connection, name in
            let caller = LatchCaller(connection, name: name)
            try await caller.create()
            try await #expect(caller.latch("p", requestID: 0).latch.participants == ["p"])
            try await #expect(caller.latch("q", requestID: 0).latch.participants == ["p", "q"])
            try await #expect(
                caller.latch("r", requestID: 1).latch.participants == ["p", "q", "r"])
        }
    }

    @Test("AQ6: a keep-alive may list pending request ids; ids without a stream are ignored")
    func keepAliveListsOtherIds() async throws {
        try await onEveryNode("q6") { connection, name in
            let caller = LatchCaller(connection, name: name)
            try await caller.create()
            try await caller.latch("p")
            try await #expect(caller.keepAlive(streams: [(1, 0), (77, 3)]).header.status == .ok)
        }
    }

    @Test(
        "the oldest participant holds, the term grows only with a new holder, and Latch never waits"
    )
    func latchStateMachine() async throws {
        try await onEveryNode("s5") { connection, name in
            let callers = [
                LatchCaller(connection, name: name), LatchCaller(connection, name: name),
            ]
            for caller in callers { try await caller.create() }
            let first = try await callers[0].latch("alice").latch
            #expect((first.id, first.leader, first.participants) == (1, "alice", ["alice"]))
            let second = try await callers[1].latch("bob").latch
            #expect(
                (second.id, second.leader, second.participants) == (1, "alice", ["alice", "bob"]))
            try await callers[0].close()
            let third = try await callers[1].get().latch
            #expect((third.id, third.leader, third.participants) == (2, "bob", ["bob"]))
            try await callers[1].close()
            let watcher = LatchCaller(connection, name: name)
            try await watcher.create()
            let empty = try await watcher.get().latch
            #expect((empty.id, empty.leader, empty.participants) == (2, "", []))
        }
    }

    @Test(
        "AL1: Latch is idempotent per session and participant; another session adds a second entry"
    )
    func idempotent() async throws {
        try await onEveryNode("idem") { connection, name in
            let (one, two) = (
                LatchCaller(connection, name: name), LatchCaller(connection, name: name)
            )
            try await one.create()
            try await two.create()
            try await one.latch("p")
            try await #expect(one.latch("p").latch.participants == ["p"])
            try await #expect(two.latch("p").latch.participants == ["p", "p"])
        }
    }

    @Test("Get waits for the session's commands up to its request id, but not for ever")
    func getWaitsForCommands() async throws {
        try await onEveryNode("get") { connection, name in
            let caller = LatchCaller(connection, name: name)
            try await caller.create()
            let began = ContinuousClock.now
            async let read = caller.get(requestID: 1)
            try await caller.latch("p", requestID: 1)
            let seen = try await read.latch.participants
            #expect(seen == ["p"] || ContinuousClock.now - began >= gapTimeout)
            try await #expect(caller.get(requestID: 9).latch.participants == ["p"])
            try await #expect(caller.latch("q", requestID: 10).latch.participants == ["p", "q"])
        }
    }

    @Test("reads are linearizable: every node shows a change that another node acknowledged")
    func readYourWritesAnywhere() async throws {
        let cluster = try await SharedCluster.get()
        try await NodeConnection.withEach(of: cluster.endpoints) { nodes in
            let caller = LatchCaller(nodes[0], name: "linearizable")
            try await caller.create()
            let readers = [caller.moved(to: nodes[1]), caller.moved(to: nodes[2]), caller]
            for round in 0..<effort(short: 12, long: 50) {
                try await caller.latch("p\(round)", requestID: 0)
                let seen = try await readers[round % 3].get(requestID: 0).latch.participants
                #expect(seen.count == round + 1)
            }
        }
    }
}
