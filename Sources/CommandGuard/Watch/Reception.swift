import CLatchProcess
import Foundation

/// The socket on which processes register their leases. It never waits for a client.
final class Reception {
    /// A line whose sender may speak for the process that it names.
    enum Notice {
        case granted(String, to: Descendants.Entry, below: [Descendants.Entry])
        case ended(String, of: Int32)
    }

    private struct Caller {
        let descriptor: Int32
        let pid: Int32
        /// The sender and its ancestors below this process. Empty for a stranger.
        let lineage: [Descendants.Entry]
        let isNested: Bool
        var line: [UInt8] = []
    }

    static let mostCallers: Int = 128
    private static let longestLine: Int = 128

    let path: String
    private var listener: Int32
    private var callers: [Caller] = []
    /// Each connection that is not accepted yet was made after this moment.
    private var lastEmpty: BootTime = .now

    /// Whether this process was stopped or held up.
    private var isLate: Bool { BootTime.now > lastEmpty + CrashWatch.tick * 4 }

    var descriptors: [Int32] { [listener] + callers.map(\.descriptor) }

    /// - Throws: ``RunFailure`` if there is no place for a socket, or no end could be proved.
    static func open() throws(RunFailure) -> Reception {
        guard !isNested("self"), access("/proc/self/task/\(getpid())", F_OK) == 0 else {
            throw RunFailure("/proc is missing, or belongs to another pid namespace")
        }
        let own: Int32 = latchd_open_process(getpid())
        guard own >= 0, close(own) == 0, latchd_become_subreaper() == 0,
            access("/proc/thread-self/children", R_OK) == 0
        else { throw RunFailure("it needs pidfd_open of Linux 5.3, and CONFIG_PROC_CHILDREN") }
        // The private directories come last, because a worker may change its user.
        let named: [String] = ["TMPDIR", "RUNTIME_DIRECTORY", "XDG_RUNTIME_DIR"]
            .compactMap { ProcessInfo.processInfo.environment[$0] }
        for folder in ["/tmp", "/dev/shm", "/run", "/var/tmp"] + named where folder.hasPrefix("/") {
            let digits: String = String(UInt64.random(in: 0...UInt64.max), radix: 36)
            let path: String = "\(folder)/latchd-guard-\(digits)"
            let listener: Int32 = latchd_listen_at(path)
            if listener >= 0 { return Reception(path: path, listener: listener) }
        }
        throw RunFailure("it cannot make a socket in /tmp, /dev/shm, /run, /var/tmp or $TMPDIR")
    }

    private init(path: String, listener: Int32) {
        self.path = path
        self.listener = listener
    }

    /// Reads the lines that have come. `take` returns the cause of a refusal, or nil.
    func serve(_ take: (Notice) -> String?) {
        callers = callers.compactMap { hear($0, take) }
        for _ in 0..<Self.mostCallers {
            let now: BootTime = .now
            let descriptor: Int32 = accept(listener, nil, nil)
            guard descriptor >= 0 else {
                // After any other error the listener stays readable.
                if errno == EAGAIN { lastEmpty = now } else { usleep(10_000) }
                return restore()
            }
            if let silent: Caller = hear(identify(descriptor), take) { callers.append(silent) }
            if callers.count > Self.mostCallers {
                let place: Int = callers.firstIndex { $0.lineage.isEmpty } ?? 0
                answer(callers.remove(at: place), refusal: "too many connections are silent")
            }
        }
    }

    /// Makes the socket again after a clean-up of its directory.
    private func restore() {
        guard access(path, F_OK) != 0, case let new = latchd_listen_at(path), new >= 0 else {
            return
        }
        close(listener)
        listener = new
    }

    /// Returns the caller if its line is not complete.
    private func hear(_ caller: Caller, _ take: (Notice) -> String?) -> Caller? {
        var caller: Caller = caller
        var chunk: [UInt8] = [UInt8](repeating: 0, count: Self.longestLine)
        let count: Int = recv(caller.descriptor, &chunk, Self.longestLine, Int32(MSG_DONTWAIT))
        if count < 0, errno == EAGAIN { return caller }
        caller.line += chunk.prefix(max(count, 0))
        if count > 0, !caller.line.contains(10), caller.line.count < Self.longestLine {
            return caller
        }
        answer(caller, refusal: judge(caller, take))
        return nil
    }

    private func judge(_ caller: Caller, _ take: (Notice) -> String?) -> String? {
        let words: [String] = caller.line.prefix { $0 != 10 }.split { $0 == 32 || $0 == 13 }
            .map { String(decoding: $0, as: UTF8.self) }
        let isEnd: Bool = words.count == 3 && words[2] == "ended"
        let alphabet: [UInt8] = Array("0123456789abcdefghijklmnopqrstuvwxyz.-".utf8)
        // A ticket that was cut off could be that of another lease.
        guard caller.line.contains(10), words.count == 2 || isEnd, let pid = Int32(words[0]),
            words[1].utf8.count <= 100, words[1].utf8.allSatisfy({ alphabet.contains($0) })
        else { return "send PID TICKET or PID TICKET ended, and a line feed" }
        // The sender may be gone by now. This needs no proof, because it ends no lease.
        if isEnd, pid == caller.pid { return take(.ended(words[1], of: pid)) }
        if caller.lineage.isEmpty {
            return Notes.once("the sender has ended, or is no process of the guarded program")
        }
        if caller.isNested { return Notes.once("the sender is in another pid namespace") }
        guard let place: Int = caller.lineage.firstIndex(where: { $0.pid == pid }) else {
            return "process \(pid) is neither the sender nor its ancestor in the guarded program"
        }
        if isEnd { return take(.ended(words[1], of: pid)) }
        let ancestors: [Descendants.Entry] = Array(caller.lineage[(place + 1)...])
        return take(.granted(words[1], to: caller.lineage[place], below: ancestors))
    }

    private func answer(_ caller: Caller, refusal: String?) {
        let text: String = refusal.map { "refused: \($0)\n" } ?? "ok\n"
        _ = send(caller.descriptor, text, text.utf8.count, Int32(MSG_DONTWAIT | MSG_NOSIGNAL))
        close(caller.descriptor)
    }

    private func identify(_ descriptor: Int32) -> Caller {
        let pid: Int32 = latchd_peer(descriptor)
        let isNested: Bool = Self.isNested(String(pid))
        var lineage: [Descendants.Entry] = []
        var next: Int32 = pid
        while next != getpid(), let entry = try? Descendants.entry(of: next),
            entry.startTime <= lineage.last?.startTime ?? UInt64.max
        {
            lineage.append(entry)
            next = entry.parent
        }
        let isOurs: Bool = next == getpid() && lineage.first.map { made($0, descriptor) } == true
        return Caller(
            descriptor: descriptor, pid: pid, lineage: isOurs ? lineage : [], isNested: isNested)
    }

    /// Whether this process made the connection, and not an earlier one with its pid.
    private func made(_ sender: Descendants.Entry, _ connection: Int32) -> Bool {
        let process: Int32 = latchd_open_peer(connection)
        guard process >= 0 else {
            guard errno == ENOPROTOOPT else { return false }
            return sender.existed(at: lastEmpty) || !isLate
        }
        defer { close(process) }
        var end: pollfd = pollfd(fd: process, events: Int16(POLLIN), revents: 0)
        return poll(&end, 1, 0) == 0
    }

    /// Whether a process knows itself by another pid than `/proc` does.
    private static func isNested(_ process: String) -> Bool {
        Descendants.words(after: "NSpid:", in: "\(process)/status").count > 1
    }
}
