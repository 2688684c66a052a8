import Dispatch
import Synchronization

/// Lines that a thread of their own writes in order.
final class Backlog: Sendable {
    /// A further line drops the oldest one, because the newest lines tell the present state.
    private static let mostWaiting: Int = 1_000

    private let queue: DispatchQueue = DispatchQueue(label: "output")
    private let lines: Mutex<[String]> = Mutex([])
    private let write: @Sendable (String) -> Void

    init(_ write: @escaping @Sendable (String) -> Void) { self.write = write }

    func add(_ line: String) {
        lines.withLock { lines in
            lines.append(line)
            guard lines.count <= Self.mostWaiting else { return lines.removeFirst(1) }
            queue.async { self.write(self.lines.withLock { $0.removeFirst() }) }
        }
    }

    /// Waits until all lines are written, but not beyond `end`.
    func finish(until end: DispatchTime) {
        let written = DispatchSemaphore(value: 0)
        queue.async { written.signal() }
        _ = written.wait(timeout: end)
    }
}
