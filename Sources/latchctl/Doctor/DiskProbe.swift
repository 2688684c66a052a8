import CommandGuard
import Foundation
import LatchClient
import LatchConsole
import LatchFiles

/// Measures how long a disk needs to make small writes durable.
struct DiskProbe {
    /// The times in ascending order.
    let samples: [Duration]

    /// Writes a page `count` times to a new file in `folder`, and waits for the disk each time.
    ///
    /// - Throws: `RunFailure`.
    init(folder: String, count: Int) throws {
        func failure() -> RunFailure {
            RunFailure("cannot write in \(printable(folder)): \(String(cString: strerror(errno)))")
        }
        var template = Array("\(folder)/latchctl-doctor-XXXXXX".utf8CString)
        let descriptor = mkstemp(&template)
        guard descriptor >= 0 else { throw failure() }
        unlink(template)
        defer { close(descriptor) }
        let page = [UInt8](repeating: 0x5A, count: 4_096)
        var samples: [Duration] = []
        for _ in 0..<count {
            let start = ContinuousClock.now
            guard FileBytes.send(page, to: descriptor) == 0, fsync(descriptor) == 0 else {
                throw failure()
            }
            samples.append(ContinuousClock.now - start)
        }
        self.samples = samples.sorted()
    }
}

/// The summary of a series of measured times.
struct Spread: Hashable {
    let count: Int
    let p50Us: Int64
    let p99Us: Int64
    let maxUs: Int64

    /// Nil if there are no samples.
    init?(_ samples: [Duration]) {
        let sorted = samples.sorted()
        guard let longest = sorted.last else { return nil }
        count = sorted.count
        p50Us = Self.microseconds(sorted[sorted.count / 2])
        p99Us = Self.microseconds(sorted[min(sorted.count - 1, sorted.count * 99 / 100)])
        maxUs = Self.microseconds(longest)
    }

    private static func microseconds(_ span: Duration) -> Int64 { Int64(span / .microseconds(1)) }

    var json: JSONObject { ["count": count, "p50_us": p50Us, "p99_us": p99Us, "max_us": maxUs] }

    /// `p50 0.2 ms, p99 1.4 ms, longest 3.0 ms`.
    var text: String {
        "p50 \(Self.text(p50Us)), p99 \(Self.text(p99Us)), longest \(Self.text(maxUs))"
    }

    static func text(_ microseconds: Int64) -> String {
        let tenths = (microseconds + 50) / 100
        return "\(tenths / 10).\(tenths % 10) ms"
    }
}
