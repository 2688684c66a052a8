import Dispatch
import Foundation
import LatchClient
import LatchConsole
import LatchFiles
import Synchronization

/// The file that tells a command until when it certainly holds its latch. Every renewal replaces
/// the whole file, so a reader never sees half of it.
///
/// A thread of its own writes the file, so a slow file system delays nothing else.
final class DeadlineFile: Sendable {
    /// The environment variable with the path of the file.
    static let variable = "LATCHD_DEADLINE_FILE"
    private static let name: String = "/deadline.json"

    let path: String
    private let queue: DispatchQueue = DispatchQueue(label: "deadline file")
    /// The change that has not begun yet. A newer one replaces it.
    private let next: Mutex<(@Sendable () -> Void)?> = Mutex(nil)
    private let unfinished: Atomic<Int> = Atomic(0)
    private let hasFailed: Atomic<Bool> = Atomic(false)

    /// Chooses a path in a new folder that only this user can read. It takes the first place that
    /// has room for that folder.
    init() throws(RunFailure) {
        let temporary = NSTemporaryDirectory()
        let places = [
            ProcessInfo.processInfo.environment["XDG_RUNTIME_DIR"], temporary, "/dev/shm",
        ]
        var reason = ""
        for place in places.compactMap(\.self) where !place.isEmpty {
            let name = cString(
                URL(fileURLWithPath: place).appendingPathComponent("latchctl-XXXXXX").path)
            defer { name.deallocate() }
            if mkdtemp(name) != nil {
                path = String(cString: name) + Self.name
                return
            }
            if place == temporary { reason = String(cString: strerror(errno)) }
        }
        throw RunFailure(
            "cannot make a directory in \(temporary): \(reason). Set TMPDIR to one that can be written to."
        )
    }

    /// Replaces the file soon. A failure is not fatal: the environment still has the token, and the
    /// guard does not need the file.
    ///
    /// - Parameter complain: Receives the first failure.
    func write(_ content: JSONObject, complain: @escaping @Sendable (String) -> Void) {
        let bytes = Array((content.text(pretty: true) + "\n").utf8)
        change {
            do throws(FileBytes.Failure) {
                let draft = try FileDraft(of: self.path, isSecret: false)
                try draft.write(bytes)
                try draft.publish(isDurable: false)
            } catch {
                guard !self.hasFailed.exchange(true, ordering: .relaxed) else { return }
                complain("cannot write \(self.path): \(error.message)")
            }
        }
    }

    /// Removes the file soon.
    func remove() { change { Self.remove(self.path) } }

    /// Waits until all changes are made, but at most `limit`.
    func settle(within limit: Duration) async {
        let end = BootTime.now + limit
        while unfinished.load(ordering: .acquiring) > 0, BootTime.now < end {
            try? await Task.sleep(for: .milliseconds(1))
        }
    }

    private func change(_ work: @escaping @Sendable () -> Void) {
        let isPlanned = next.withLock { next in
            defer { next = work }
            return next != nil
        }
        guard !isPlanned else { return }
        unfinished.add(1, ordering: .relaxed)
        queue.async {
            self.next.withLock { $0.take() }?()
            self.unfinished.subtract(1, ordering: .releasing)
        }
    }

    /// Removes any file, and the folder of a deadline file.
    static func remove(_ path: String) {
        unlink(path)
        if path.hasSuffix(name) { rmdir(String(path.dropLast(name.count))) }
    }
}
