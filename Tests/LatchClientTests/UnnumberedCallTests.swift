import ClusterSharing
import LatchAPI
import Synchronization
import Testing

@testable import LatchClient

/// The error of an attempt without an answer.
private struct LostAnswer: Error {}

/// Evictions and hand-overs have no request id. So an earlier attempt of the same call can be the
/// reason for a refusal.
@Suite("A call without a request id", .working)
struct UnnumberedCallTests {
    /// Returns the error of a call whose attempts end with these errors, one after the other.
    private func failure(
        _ ends: [any Error], isNumbered: Bool = false
    ) async throws -> LatchError? {
        let rest = Mutex(ends)
        let name = try LatchName(checking: "job", namespace: "n")
        let attempt: @Sendable (Calls.Attempt) async throws -> Void = { _ in
            let end = rest.withLock { $0.isEmpty ? nil : $0.removeFirst() }
            if let end { throw end }
        }
        defer { #expect(rest.withLock { $0.isEmpty }, "not every attempt was made") }
        // The nodes only tell their cluster.
        return try await ScriptedNode.run([ScriptedNode(), ScriptedNode()]) {
            client -> LatchError? in
            do {
                if isNumbered {
                    try await client.calls.perform(client.calls.plan, attempt)
                } else {
                    try await client.calls.performUnnumbered(on: name, attempt)
                }
                return nil
            } catch let error as LatchError {
                return error
            }
        }
    }

    private let moved = Refusal(.tokenMoved, "the token has moved")
    private let missing = Refusal(.noSuchParticipant, "no such participant")

    @Test(
        "a refusal after an unanswered attempt means an unknown outcome, and the message says what to do"
    )
    func lostAnswer() async throws {
        for refusal in [moved, missing] {
            let error = try #require(try await failure([LostAnswer(), refusal]))
            #expect(error.code == .outcomeUnknown)
            #expect(error.message.hasPrefix(refusal.message))
            #expect(error.message.contains("an earlier attempt"))
            #expect(error.message.contains("latchctl history job"))
            #expect(error.attempts.count == 1)
        }
    }

    @Test("an attempt that a node called undecided counts too, even from an earlier round")
    func undecided() async throws {
        let undecided = Refusal(.outcomeUnknown, "leadership was lost")
        let none = Refusal(.noLeader, "no leader")
        let error = try await failure([undecided, none, none, moved])
        #expect(error?.code == .outcomeUnknown)
    }

    @Test("a refusal at first, or after attempts without effect, means that nothing was done")
    func certain() async throws {
        #expect(try await failure([moved])?.code == .tokenMoved)
        #expect(try await failure([missing])?.code == .notFound)
        for reason in [RefusalReason.noLeader, .overloaded] {
            let error = try await failure([Refusal(reason, ""), missing])
            #expect(error?.code == .notFound)
            #expect(error?.message == missing.message)
        }
    }

    @Test("success after a lost answer is success; other refusals stay what they are")
    func others() async throws {
        #expect(try await failure([LostAnswer()]) == nil)
        let invalid = Refusal(.invalid, "too long")
        #expect(try await failure([LostAnswer(), invalid])?.code == .invalidArgument)
    }

    @Test("a call that can be repeated keeps its refusal")
    func numbered() async throws {
        let error = try await failure([LostAnswer(), missing], isNumbered: true)
        #expect(error?.code == .notFound)
    }

    @Test("a node without a listener has done nothing")
    func nobodyListens() async throws {
        // This node is never started.
        let endpoint = try #require(Endpoint(ScriptedNode().endpoint))
        let calls = Calls(endpoints: [endpoint], settings: LatchSettings())
        let attempt = try calls.uncheckedAttempt(at: endpoint, timeout: nil)
        let error = await #expect(throws: (any Error).self) {
            _ = try await attempt.latches.evict(
                Latchd_V1_EvictRequest(), options: attempt.options)
        }
        await calls.channels.shutdown()
        #expect(!mayBeDone(after: try #require(error)), "\(String(describing: error))")
        #expect(mayBeDone(after: LostAnswer()))
        #expect(!mayBeDone(after: NotAsked(code: .unreachable, reason: "")))
        #expect(mayBeDone(after: Refusal(.outcomeUnknown, "")))
        #expect(!mayBeDone(after: Refusal(.noLeader, "")))
    }
}
