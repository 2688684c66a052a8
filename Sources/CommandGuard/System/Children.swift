import CLatchProcess
import Foundation
import LatchClient

/// The children of this process.
///
/// This process is a subreaper: when a process below it loses its parent, it becomes a child of
/// this process at once. So if this process has no children, it has no descendants at all. The
/// kernel confirms this with ECHILD. Reading `/proc` cannot prove it, because processes come and go
/// in the meantime.
enum Children {
    /// Collects the children that have ended.
    ///
    /// - Parameter each: Receives the pid of each collected child.
    /// - Returns: Whether any child is left. Only ECHILD from the kernel means no.
    static func collectEnded(_ each: (Int32) -> Void = { _ in }) -> Bool {
        while true {
            let pid = latchd_collect_child()
            if pid < 0 { return errno != ECHILD }
            if pid == 0 { return true }
            each(pid)
        }
    }

    /// Returns the living children, and collects the others. Leaves out `spared` in both.
    ///
    /// - Throws: ``Descendants/Unreadable``.
    static func living(
        but spared: Int32, _ collected: (Int32) -> Void = { _ in }
    ) throws(Descendants.Unreadable) -> [Int32] {
        try all().filter { pid in
            guard pid != spared else { return false }
            let answer = waitpid(pid, nil, WNOHANG | __WALL)
            if answer == pid { collected(pid) }
            return answer == 0
        }
    }

    /// Kills all children except `spared`. Their own children then become children of this process,
    /// so the caller reaches all descendants if it calls again after each end. This is faster than
    /// reading all of `/proc`.
    ///
    /// - Throws: ``Descendants/Unreadable``.
    static func kill(
        but spared: Int32, _ collected: (Int32) -> Void = { _ in }
    ) throws(Descendants.Unreadable) {
        var seen: Set<Int32> = []
        // The limit is for a process that forks without end: the caller must then also look at
        // others.
        for _ in 0..<Descendants.mostLooks {
            // No other process can get the pid before the child is collected, which happens only
            // here.
            let new = try living(but: spared, collected).filter { seen.insert($0).inserted }
            if new.isEmpty { return }
            for pid in new { _ = Foundation.kill(pid, SIGKILL) }
        }
    }

    /// Kills the descendants that one search finds.
    ///
    /// - Throws: ``Descendants/Unreadable``.
    static func killDescendants(
        _ collected: (Int32) -> Void = { _ in }
    ) throws(Descendants.Unreadable) {
        try kill(but: 0, collected)
        try Descendants.signal([SIGKILL])
        try kill(but: 0, collected)
    }

    /// Names the first few of these processes and their descendants. It reads no command line,
    /// which may block or have a password.
    static func names(from roots: [Int32]) -> String {
        var rest: ArraySlice<Int32> = roots[...]
        var found: [String] = []
        while found.count < 8, let pid: Int32 = rest.popFirst() {
            let bytes: [UInt8] = (try? Descendants.contents(of: "/proc/\(pid)/comm")) ?? []
            let name: String = printable(String(decoding: bytes.dropLast(), as: UTF8.self))
            found.append("\(name) (\(pid))")
            let pids: [Int32] = (try? ofThread(at: "/proc/\(pid)/task/\(pid)")) ?? []
            rest.append(contentsOf: pids)
        }
        return found.joined(separator: ", ") + (rest.isEmpty ? "" : " and more")
    }

    /// Returns the children of any process, and none if it is gone. A child may be missing if
    /// another one is collected during the call.
    ///
    /// - Throws: ``Descendants/Unreadable``, also for a hidden process.
    static func listed(of parent: Int32) throws(Descendants.Unreadable) -> [Int32] {
        let threads: [Int32]
        do {
            threads = try Descendants.numbers(in: "/proc/\(parent)/task")
        } catch {
            if Foundation.kill(parent, 0) != 0, errno == ESRCH { return [] }
            throw error
        }
        var pids: [Int32] = []
        for thread in threads {
            pids += try ofThread(at: "/proc/\(parent)/task/\(thread)") ?? []
        }
        return pids
    }

    /// Returns all children, also those that have ended and are not collected. A child may be
    /// missing if another one ends during the call.
    private static func all() throws(Descendants.Unreadable) -> [Int32] {
        var pids: [Int32] = []
        for thread in try Descendants.numbers(in: "/proc/self/task") {
            guard let found: [Int32] = try ofThread(at: "/proc/self/task/\(thread)") else {
                let own = getpid()
                return try Descendants(of: own).entries.filter { $0.parent == own }.map(\.pid)
            }
            pids += found
        }
        return pids
    }

    /// Returns the children of one thread. Nil if it has ended, or if the kernel lacks the file.
    private static func ofThread(at path: String) throws(Descendants.Unreadable) -> [Int32]? {
        guard let text = try Descendants.contents(of: "\(path)/children") else { return nil }
        return text.split(separator: UInt8(ascii: " "))
            .compactMap { Int32(String(decoding: $0, as: UTF8.self)) }
    }
}
