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
    static func killDescendants(
        _ collected: (Int32) -> Void = { _ in }
    ) throws(Descendants.Unreadable) {
        try kill(but: 0, collected)
        try Descendants.signal([SIGKILL])
        try kill(but: 0, collected)
    }

    /// Whether a short walk finds only processes of this group. It may miss some.
    static func areAll(in group: Int32) -> Bool {
        var rest: [Int32] = [getpid()]
        for count in 0..<32 {
            // A kernel without lists of children does not even show the command.
            guard let pid: Int32 = rest.popLast() else { return count > 1 }
            guard let children: [Int32] = try? listed(of: pid),
                children.allSatisfy({ getpgid($0) == group })
            else { return false }
            rest += children
        }
        return false
    }

    /// Returns the descendants of the children with these names. The search stops at `end`.
    static func below(_ names: [String], until end: BootTime?) -> [Int32] {
        ((try? all()) ?? []).filter { names.contains(name(of: $0)) }
            .flatMap { (try? Descendants(of: $0, until: end))?.entries.map(\.pid) ?? [] }
    }

    private static func name(of pid: Int32) -> String {
        let bytes: [UInt8] = (try? Descendants.contents(of: "/proc/\(pid)/comm")) ?? []
        return printable(String(decoding: bytes.dropLast(), as: UTF8.self))
    }

    /// Names the first few of these processes and their descendants. It reads no command line,
    /// which may block or have a password.
    static func names(from roots: [Int32]) -> String {
        var rest: ArraySlice<Int32> = roots[...]
        var found: [String] = []
        while found.count < 8, let pid: Int32 = rest.popFirst() {
            found.append("\(name(of: pid)) (\(pid))")
            rest += (try? listed(of: pid)) ?? []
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
            pids += try (Descendants.contents(of: "/proc/\(parent)/task/\(thread)/children") ?? [])
                .split(separator: 32).compactMap { Int32(String(decoding: $0, as: UTF8.self)) }
        }
        return pids
    }

    /// Returns all children, also those that have ended and are not collected. A child may be
    /// missing if another one ends during the call.
    private static func all() throws(Descendants.Unreadable) -> [Int32] {
        let own: Int32 = getpid()
        if access("/proc/thread-self/children", R_OK) == 0 { return try listed(of: own) }
        return try Descendants(of: own).entries.filter { $0.parent == own }.map(\.pid)
    }
}
