import GRPCCore
import LatchAPI
import SwiftProtobuf
import Synchronization

/// Observes one latch without an end. If a node fails, it goes to another one.
final class Observer: LogSubject {
    private struct State {
        var place: ObserverPlace
        var newest: LatchObservation?
        /// The wait in the log, while no node answers.
        var wait: UInt64?
    }

    private let calls: Calls
    let name: LatchName
    let participant: String = ""
    let isStandby: Bool = false
    /// How often a node sends a sign of life.
    private let heartbeat: Duration
    private let stream: StreamFollower
    private let state: Mutex<State>
    private let buffer: ObservationBuffer

    /// - Parameter afterToken: The newest token that the reader knows already. 0: none.
    init(
        _ calls: Calls, _ name: LatchName, heartbeat: Duration, afterToken: UInt64,
        into buffer: ObservationBuffer
    ) {
        self.calls = calls
        self.name = name
        self.heartbeat = heartbeat
        self.buffer = buffer
        stream = StreamFollower(calls, patience: heartbeat * 5 / 2 + .milliseconds(200))
        state = Mutex(State(place: ObserverPlace(afterToken: afterToken)))
    }

    /// Runs until the task is cancelled.
    /// - Throws: ``LatchError`` if no node shows the latch within ``LatchSettings/timeout``, or if
    ///   a node refuses for good. After the first observation it waits out every other failure.
    func run() async throws {
        let start = ContinuousClock.now
        var log = AttemptLog()
        defer { endWait() }
        try await stream.run { attempt in
            try await attempt.latches.observe(self.request, options: attempt.options) { response in
                for try await message in response.messages {
                    if self.calls.isClosed.load(ordering: .relaxed) { return }
                    self.stream.noteHeard()
                    self.endWait()
                    self.receive(message)
                }
            }
            throw RPCError.endOfStream
        } onBreak: { error, endpoint, failures in
            // After a shutdown the break is no news.
            if calls.isClosed.load(ordering: .relaxed) { throw LatchError.shutDown }
            let (code, reason): (LatchError.Code, String)
            switch CallVerdict(error) {
            case .cancelled: (code, reason) = (.unreachable, "no sign of life in time")
            case .retry(let retryCode, let text): (code, reason) = (retryCode, text)
            case .fail(let error): throw error
            }
            log.record(endpoint, code, reason)
            let elapsed = ContinuousClock.now - start
            if let newest = state.withLock({ $0.newest }) {
                state.withLock { state in
                    guard state.wait == nil else { return }
                    state.wait = calls.log.beginWait(of: self) {
                        "still waiting for a node to observe it"
                    }
                }
                if failures == 1 {
                    buffer.add(newest.interrupted(by: "the stream broke (\(endpoint): \(reason))"))
                }
            } else if let trouble = calls.certificateTrouble {
                throw trouble
            } else if elapsed >= calls.settings.timeout {
                throw log.summary(after: elapsed)
            }
        }
    }

    private func endWait() {
        state.withLock { $0.wait.take() }.map(calls.log.endWait)
    }

    private var request: Latchd_V1_ObserveRequest {
        let place = state.withLock { $0.place }
        return .with {
            $0.latch = name.wire
            $0.afterToken = place.afterToken
            $0.afterIndex = place.index
            $0.heartbeatMs = UInt64(clamping: milliseconds(heartbeat))
        }
    }

    private func receive(_ response: Latchd_V1_ObserveResponse) {
        guard !response.heartbeat else { return }
        let latch = response.hasState ? response.state : nil
        state.withLock { state in
            guard let news = state.place.receive(response) else { return }
            let observation = LatchObservation(
                latch: latch.map { LatchInfo(name, $0, index: response.index) }, terms: news,
                isReset: response.reset, interruption: nil, index: response.index)
            state.newest = observation
            buffer.add(observation)
        }
    }
}

extension RPCError {
    /// The node ended a stream that has no end.
    static let endOfStream = RPCError(code: .unavailable, message: "the node ended the stream")
}
