import LocalMachine
import NIOCore
import RaftCore
import Testing

@testable import PeerTransport

#if canImport(Glibc)
import Glibc
#else
import Darwin
#endif

/// These tests pass the listener the error that the kernel reports when no descriptor is left. To
/// use up all descriptors would stop every test of this process. `GRPCEdgeTests` does that for the
/// client port.
@Suite("The peer port pauses when nothing can be accepted", .serialized)
struct AcceptPauseTests {
    private static let pause = Duration.milliseconds(100)

    @Test("an established link continues, and a new one waits for the end of the pause (P6)")
    func pauses() async throws {
        try await withOne { one, port in
            let established = try await RawPeer.connect(toPort: port)
            let seal = try #require(try await established.shakeHands(hello()))
            let began = ContinuousClock.now
            #expect(try await isReading(one))
            let error = IOError(errnoCode: EMFILE, reason: "accept")
            #expect(try await !isReading(one, afterFailingWith: error, times: 100))
            let waiting = try await RawPeer.connect(toPort: port)
            try await established.send(encoded([heartbeat(commit: 1)], seal: seal))
            #expect(await comesTrue { one.frames == [heartbeat(commit: 1)] })
            let snapshots = try await waiting.shakeHands(hello(kind: .snapshot, nonce: 8))
            #expect(snapshots != nil)
            #expect(ContinuousClock.now - began >= Self.pause)
            #expect(try await isReading(one))
            #expect(!established.isClosed && one.violations.isEmpty)
        }
    }

    @Test("a pause is followed by another one when accepting fails again (P6)")
    func again() async throws {
        try await withOne { one, port in
            for _ in 0..<3 {
                let error = IOError(errnoCode: ENFILE, reason: "accept")
                #expect(try await !isReading(one, afterFailingWith: error))
                #expect(try await comesTrue { try await isReading(one) })
            }
            let raw = try await RawPeer.connect(toPort: port)
            #expect(try await raw.shakeHands(hello()) != nil)
        }
    }

    @Test("only an error of the system causes a pause")
    func otherErrors() async throws {
        try await withOne { one, _ in
            let isReading = try await isReading(one, afterFailingWith: ChannelError.inputClosed)
            #expect(isReading)
        }
    }

    @Test("a listener that is closed during its pause stays closed")
    func closedMeanwhile() async throws {
        try await withOne { one, port in
            let error = IOError(errnoCode: EMFILE, reason: "accept")
            let isReading = try await isReading(one, afterFailingWith: error)
            #expect(!isReading)
            await one.transport.shutdown()
            try await one.letPass(TimeAmount(Self.pause))
            await #expect(throws: (any Error).self) { _ = try await RawPeer.connect(toPort: port) }
        }
    }

    /// Reports a failed accept to the listener, as the selector does. Returns whether the listener
    /// still reads. Both happen in one task of the loop, because on a busy machine the pause may
    /// end before a second task.
    private func isReading(
        _ node: TestNode, afterFailingWith error: any Error & Sendable, times: Int = 1
    ) async throws -> Bool {
        try await node.onLoop { transport in
            for _ in 0..<times { transport.listener?.pipeline.fireErrorCaught(error) }
            return try transport.isReading
        }
    }

    private func isReading(_ node: TestNode) async throws -> Bool {
        try await node.onLoop { try $0.isReading }
    }
}

extension PeerTransport {
    /// Whether the listener accepts connections.
    fileprivate var isReading: Bool {
        get throws { try listener?.syncOptions?.getOption(.autoRead) ?? false }
    }
}
