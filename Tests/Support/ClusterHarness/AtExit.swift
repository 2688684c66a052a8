package import Foundation
import Synchronization

/// Cleans up when this process exits, however it exits. Ends the processes first, and then removes
/// mounts and folders in the reverse order of their creation.
package enum AtExit {
    private struct Remains {
        var isEnding = false
        var pids: Set<Int32> = []
        var undoings: [@Sendable () -> Void] = []
    }

    private static let remains = Mutex(Remains())
    private static let registration: Void = { atexit { AtExit.cleanUp() } }()

    /// The process is exiting, so nothing may be created any more.
    package struct IsEnding: Error {}

    /// Cleans up at once, and refuses to create anything from now on.
    ///
    /// It runs once, on the first thread that calls it. Other threads wait for its end.
    package static func cleanUp() {
        remains.withLock { remains in
            guard !remains.isEnding else { return }
            remains.isEnding = true
            for pid in remains.pids { Foundation.kill(pid, SIGKILL) }
            // A process keeps its mount busy and may write files until it is gone.
            for pid in remains.pids { waitForEnd(of: pid) }
            for undo in remains.undoings.reversed() { undo() }
        }
    }

    /// Waits without collecting the exit status, which another caller may need.
    static func waitForEnd(of pid: Int32, or event: Int32 = 0) {
        var information = siginfo_t()
        _ = waitid(P_PID, id_t(pid), &information, WEXITED | WNOWAIT | event)
    }

    /// Starts a process that is killed at the exit. The lock prevents an exit between the start and
    /// the registration of the process.
    static func start(_ spawn: () throws -> Int32) throws -> Int32 {
        _ = registration
        return try remains.withLock { remains in
            guard !remains.isEnding else { throw IsEnding() }
            // Under `nohup` the tests ignore SIGHUP, and their processes would inherit that.
            let before = signal(SIGHUP, SIG_DFL)
            defer { signal(SIGHUP, before) }
            let pid = try spawn()
            remains.pids.insert(pid)
            return pid
        }
    }

    static func forget(_ pid: Int32) {
        remains.withLock { _ = $0.pids.remove(pid) }
    }

    /// Runs `make`. If it succeeds, runs `undo` at the exit; `undo` must not fail if its work is
    /// already done.
    package static func make(
        undo: @escaping @Sendable () -> Void, _ make: () throws -> Void
    ) throws {
        _ = registration
        try remains.withLock { remains in
            guard !remains.isEnding else { throw IsEnding() }
            try make()
            remains.undoings.append(undo)
        }
    }

    /// Removes a folder at the exit.
    package static func remove(_ folder: URL) {
        try? make(undo: { removeNow(folder) }) {}
    }

    private static func removeNow(_ folder: URL) {
        // Other threads may still create files by their path. After the renaming they no longer
        // can.
        let renamed = folder.appendingPathExtension("ending")
        let wasRenamed = (try? FileManager.default.moveItem(at: folder, to: renamed)) != nil
        try? FileManager.default.removeItem(at: wasRenamed ? renamed : folder)
    }
}
