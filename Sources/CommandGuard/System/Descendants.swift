import CLatchProcess
import Foundation

/// The living descendants of a process, from one reading of `/proc`. They are the processes to
/// signal. The list does not prove that no other process exists; ``Children`` does.
///
/// A process that has left its group (`setsid`, double fork) is found too. The ancestor is a
/// subreaper, so a process that loses its parent becomes its child and stays in the tree.
struct Descendants {
    struct Entry: Hashable {
        let pid: Int32
        let parent: Int32
        let group: Int32
        /// The start of the process in clock ticks since the machine's start. It distinguishes the
        /// process from a later one with the same pid.
        let startTime: UInt64
        let isAlive: Bool
        /// Whether the kernel has added the page faults of a collected child to it.
        var hasCollected: Bool = false

        /// The pid and start time. They never change, unlike the parent and the group.
        var identity: Identity { Identity(pid: pid, startTime: startTime) }

        func existed(at moment: BootTime) -> Bool { startTime <= moment.ticks }
    }

    struct Identity: Hashable {
        let pid: Int32
        let startTime: UInt64
    }

    /// `/proc` could not be read.
    struct Unreadable: Error {
        let errno: Int32
    }

    let entries: [Entry]

    /// How often ``signal(_:until:onceIn:unless:)`` reads `/proc` while it finds new processes.
    static let mostLooks = 8

    /// Finds all living descendants of `root`.
    ///
    /// - Parameter end: The moment to stop the search. The result is then incomplete. Nil: no
    ///   limit.
    /// - Throws: ``Unreadable``.
    init(of root: Int32, until end: BootTime? = nil) throws(Unreadable) {
        let all = try Self.processes(until: end)
        let children = Dictionary(grouping: all, by: \.parent)
        var found: [Entry] = []
        var open = [root]
        while let parent = open.popLast() {
            for child in children[parent] ?? [] {
                if child.isAlive { found.append(child) }
                // A dead process has no children any more: they already have another parent.
                open.append(child.pid)
            }
        }
        entries = found
    }

    /// Sends the signals once to every descendant of this process that is not spared. Repeats the
    /// search, because a process that is just starting may be missing in the first one.
    ///
    /// - Parameters:
    ///   - end: The moment to stop. Nil: no limit.
    ///   - group: A process group that only the first search covers, as `killpg` would. Its later
    ///     processes may be the clean-up after the signal.
    /// - Throws: ``Unreadable``.
    static func signal(
        _ numbers: [Int32], until end: BootTime? = nil, onceIn group: Int32? = nil,
        unless isSpared: (Entry) -> Bool = { _ in false }
    ) throws(Unreadable) {
        var seen: Set<Identity> = []
        for look in 0..<mostLooks {
            let new = try Descendants(of: getpid(), until: end).entries
                .filter { look == 0 || $0.group != group }
                .filter { !isSpared($0) && seen.insert($0.identity).inserted }
            if new.isEmpty { return }
            for entry in new {
                if let end, BootTime.now >= end { return }
                guard let process: Int32 = descriptor(of: entry) else { continue }
                for number in numbers { _ = latchd_signal_process(process, number) }
                close(process)
            }
        }
    }

    /// Returns a pidfd of the process that was found, and never of a later one with its pid.
    static func descriptor(of found: Entry) -> Int32? {
        let descriptor = latchd_open_process(found.pid)
        guard descriptor >= 0 else { return nil }
        if let now = try? entry(of: found.pid), now.isAlive, now.identity == found.identity {
            return descriptor
        }
        close(descriptor)
        return nil
    }

    private static func processes(until end: BootTime?) throws(Unreadable) -> [Entry] {
        var entries: [Entry] = []
        var seen: Set<Int32> = []
        // The short second round finds the processes that began during the first.
        for _ in 0..<2 {
            for pid in try numbers(in: "/proc") where seen.insert(pid).inserted {
                if let end, BootTime.now >= end { return entries }
                if let entry = try entry(of: pid) { entries.append(entry) }
            }
        }
        return entries
    }

    /// Returns the names in a folder of `/proc` that are positive numbers.
    static func numbers(in path: String) throws(Unreadable) -> [Int32] {
        guard let folder = opendir(path) else { throw Unreadable(errno: errno) }
        defer { closedir(folder) }
        var numbers: [Int32] = []
        errno = 0
        while let item = readdir(folder) {
            let number = withUnsafePointer(to: &item.pointee.d_name) { name in
                name.withMemoryRebound(to: CChar.self, capacity: 256) { atoi($0) }
            }
            if number > 0 { numbers.append(number) }
            errno = 0
        }
        guard errno == 0 else { throw Unreadable(errno: errno) }
        return numbers
    }

    /// Returns the rest of the line that begins with `key`, in a file below `/proc`.
    static func words(after key: String, in file: String) -> [String] {
        let text: [UInt8] = (try? contents(of: "/proc/\(file)")) ?? []
        let line: ArraySlice<UInt8> =
            text.split(separator: 10).first { $0.starts(with: key.utf8) } ?? []
        return line.dropFirst(key.utf8.count).split { $0 == 32 || $0 == 9 }
            .map { String(decoding: $0, as: UTF8.self) }
    }

    /// Nil if the process is gone or hidden.
    static func entry(of pid: Int32) throws(Unreadable) -> Entry? {
        guard let line = try contents(of: "/proc/\(pid)/stat") else { return nil }
        return parse(line[...])
    }

    /// Returns the content of a file of `/proc`. Nil if there is no such file, because the process
    /// is gone or hidden from this user.
    static func contents(of path: String) throws(Unreadable) -> [UInt8]? {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            guard [EMFILE, ENFILE, ENOMEM].contains(errno) else { return nil }
            throw Unreadable(errno: errno)
        }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 1_024)
        while case let count = read(descriptor, &chunk, chunk.count), count > 0 {
            bytes += chunk[..<count]
        }
        return bytes
    }

    /// Parses a line of `/proc/PID/stat`. The name of the process may contain any character, so the
    /// fields are counted from the last bracket.
    static func parse(_ line: ArraySlice<UInt8>) -> Entry? {
        guard let bracket = line.lastIndex(of: UInt8(ascii: ")")),
            let pid = line.split(separator: UInt8(ascii: " "), maxSplits: 1).first
        else { return nil }
        let fields = line[(bracket + 1)...].split(separator: UInt8(ascii: " "))
        guard fields.count > 19, let state = fields[0].first,
            let pid = Int32(String(decoding: pid, as: UTF8.self)),
            let parent = Int32(String(decoding: fields[1], as: UTF8.self)),
            let group = Int32(String(decoding: fields[2], as: UTF8.self)),
            let threads = Int(String(decoding: fields[17], as: UTF8.self)),
            let startTime = UInt64(String(decoding: fields[19], as: UTF8.self))
        else { return nil }
        // This is the state of the first thread. Other threads may run after its end.
        let isAlive = ![UInt8(ascii: "Z"), UInt8(ascii: "X")].contains(state) || threads > 1
        return Entry(
            pid: pid, parent: parent, group: group, startTime: startTime, isAlive: isAlive,
            hasCollected: !fields[8].elementsEqual("0".utf8))
    }
}
