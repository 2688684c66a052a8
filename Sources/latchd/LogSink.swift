import Dispatch
import Foundation
import LatchFiles
import Logging
import Sockets
import Synchronization

/// Writes log lines to a file descriptor in the background. Thread-safe.
///
/// `write` never waits for the reader of the descriptor. While more than `maximumBytes` of lines
/// wait, the sink drops new lines. It writes their number when there is room again (P10).
final class LogSink: Sendable {
    /// The log of the process.
    static let standardError = LogSink(descriptor: FileHandle.standardError.fileDescriptor)

    private struct State {
        /// The lines that wait for the queue.
        var waiting: [UInt8] = []
        var settings = NodeConfiguration.Log()
        var isClosed = false
        var droppedSinceNotice = 0
        var droppedInAll = 0
    }

    private let descriptor: Int32
    private let maximumBytes: Int
    private let state = Mutex(State())
    private let queue = DispatchQueue(label: "log")

    /// The caller remains responsible for the descriptor.
    init(descriptor: Int32, maximumBytes: Int = 1 << 20) {
        self.descriptor = descriptor
        self.maximumBytes = maximumBytes
    }

    /// The number of lines dropped so far.
    var droppedCount: Int { state.withLock { $0.droppedInAll } }

    /// The level and the format of the lines. They may change while the process runs.
    var settings: NodeConfiguration.Log {
        get { state.withLock { $0.settings } }
        set { state.withLock { $0.settings = newValue } }
    }

    /// Queues one line and adds a line feed.
    func write(_ line: String) {
        state.withLock { state in
            guard !state.isClosed else { return }
            guard state.waiting.count + line.utf8.count < maximumBytes else {
                state.droppedSinceNotice += 1
                state.droppedInAll += 1
                return
            }
            if state.waiting.isEmpty { queue.async { self.writeWaiting() } }
            state.waiting += line.utf8
            state.waiting.append(UInt8(ascii: "\n"))
        }
    }

    /// Writes why the process ends, and flushes. The line is never dropped. It is the last one,
    /// even if other threads go on.
    func end(with message: String, _ metadata: Logger.Metadata = [:]) {
        state.withLock { state in
            guard !state.isClosed else { return }
            let line: String = state.settings.format.line(
                milliseconds: LogFormat.wallMilliseconds(), level: .critical, message: message,
                metadata: metadata)
            state.waiting += Self.notice(state) + (line + "\n").utf8
            (state.droppedSinceNotice, state.isClosed) = (0, true)
            queue.async { self.writeWaiting() }
        }
        flush()
    }

    /// Waits until all lines are written, but at most `seconds`. Returns whether they are written.
    @discardableResult
    func flush(atMost seconds: Double = 1) -> Bool {
        let written = DispatchSemaphore(value: 0)
        queue.async { written.signal() }
        return written.wait(timeout: .now() + seconds) == .success
    }

    /// Ignores all later lines.
    func close() { state.withLock { $0.isClosed = true } }

    private func writeWaiting() {
        let batch = state.withLock { state in
            defer {
                state.waiting = []
                state.droppedSinceNotice = 0
            }
            return state.waiting + Self.notice(state)
        }
        if FileBytes.send(batch, to: descriptor) != 0 { close() }
    }

    /// Returns the line about dropped lines, or nothing if there are none.
    private static func notice(_ state: State) -> [UInt8] {
        guard state.droppedSinceNotice > 0 else { return [] }
        let line = state.settings.format.line(
            milliseconds: LogFormat.wallMilliseconds(), level: .warning,
            message: "log lines were dropped: nobody read them in time",
            metadata: ["lines": .stringConvertible(state.droppedSinceNotice)])
        return Array((line + "\n").utf8)
    }
}
