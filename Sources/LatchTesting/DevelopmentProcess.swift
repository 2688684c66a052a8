import Foundation
import LatchText
import NIOCore
import NIOPosix
import Synchronization

/// The process of `latchd --dev`. One socket is its input and both outputs. The system closes that
/// socket however this process ends, and the node then ends too.
final class DevelopmentProcess: Sendable {
    private typealias Failure = LatchTestServer.Failure

    /// The line that the node prints when it serves.
    struct Greeting: Decodable {
        let endpoint: String
        let page: String
    }

    /// Finds the greeting. It reads on after that, so the node's log never blocks.
    private final class Reader: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer

        let greeting: EventLoopPromise<Greeting> = CuttableRelay.thread.next().makePromise()
        /// The newest bytes.
        let output: Mutex<[UInt8]> = Mutex([])

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let bytes: [UInt8] = output.withLock { $0 } + Array(buffer: Self.unwrapInboundIn(data))
            output.withLock { $0 = Array(bytes.suffix(4_096)) }
            for line in bytes.split(separator: UInt8(ascii: "\n")) {
                guard let found = try? JSONDecoder().decode(Greeting.self, from: Data(line))
                else { continue }
                greeting.succeed(found)
            }
        }

        func channelInactive(context: ChannelHandlerContext) {
            greeting.fail(Failure("it has ended"))
        }
    }

    /// Nil after the end, because the system may give the number to another process.
    let pid: Mutex<pid_t?>
    private let path: String
    private let reader: Reader
    private let channel: EventLoopFuture<any Channel>

    /// Returns the path of `program`, else of `$LATCHD_PROGRAM`, else of `latchd`.
    static func find(
        _ program: String?, in environment: [String: String] = ProcessInfo.processInfo.environment
    ) throws -> String {
        let names: [String] = [program ?? "", environment["LATCHD_PROGRAM"] ?? ""]
        let wanted: String = names.first { !$0.isEmpty } ?? "latchd"
        let folders: [Substring] = (environment["PATH"] ?? "/usr/bin").split(separator: ":")
        for path in wanted.contains("/") ? [wanted] : folders.map({ "\($0)/\(wanted)" }) {
            let isFolder: Bool = access(path + "/.", F_OK) == 0
            if !isFolder, access(path, X_OK) == 0 { return path }
        }
        throw Failure(
            "there is no program \(quoted(wanted)): put latchd into PATH, or set LATCHD_PROGRAM")
    }

    init(_ path: String, advertising endpoint: String) throws {
        var ends: [Int32] = [-1, -1]
        #if canImport(Glibc)
        let kind: Int32 = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
        #else
        let kind: Int32 = SOCK_STREAM
        #endif
        guard socketpair(AF_UNIX, kind, 0, &ends) == 0 else {
            throw Failure("there is no socket for latchd: \(String(cString: strerror(errno)))")
        }
        // Other children of this process must not keep the node alive.
        _ = fcntl(ends[0], F_SETFD, FD_CLOEXEC)
        defer { close(ends[1]) }
        let flags: [String] = ["--dev", "--free-ports", "--json", "--until-eof", "--advertise"]
        let child: pid_t
        do {
            child = try Self.spawn([path] + flags + [endpoint], on: ends[1])
        } catch {
            close(ends[0])
            throw error
        }
        let reader: Reader = Reader()
        pid = Mutex(child)
        (self.path, self.reader) = (path, reader)
        channel = ClientBootstrap(group: CuttableRelay.thread)
            .channelInitializer { $0.pipeline.addHandler(reader) }
            .withConnectedSocket(ends[0])
        channel.cascadeFailure(to: reader.greeting)
    }

    deinit { end() }

    func greeting(within timeout: Duration) async throws -> Greeting {
        let promise: EventLoopPromise<Greeting> = reader.greeting
        let timer: Scheduled<Void> = channel.eventLoop.scheduleTask(in: TimeAmount(timeout)) {
            promise.fail(Failure("it printed no address within \(readable(timeout))"))
        }
        defer { timer.cancel() }
        do {
            return try await withTaskCancellationHandler {
                try await promise.futureResult.get()
            } onCancel: {
                promise.fail(CancellationError())
            }
        } catch let failure as Failure {
            let output: String = reader.output.withLock { String(decoding: $0, as: UTF8.self) }
            throw Failure(
                "\(quoted(path)) --dev did not start (it needs latchd 0.3 or newer): \(failure)"
                    + (output.isEmpty ? "" : "\n" + printableLines(output)))
        }
    }

    func setStopped(_ isStopped: Bool) {
        pid.withLock { running in
            guard let pid = running else { return }
            kill(-pid, isStopped ? SIGSTOP : SIGCONT)
            guard isStopped else { return }
            // The system ends an orphan only if it has stopped before the end of this process.
            var info: siginfo_t = siginfo_t()
            let events: Int32 = WSTOPPED | WEXITED | WNOWAIT
            while waitid(P_PID, id_t(pid), &info, events) < 0, errno == EINTR {}
        }
    }

    /// Kills the whole group, because the program may be a script around the node.
    func end() {
        pid.withLock { running in
            guard let pid = running.take() else { return }
            kill(-pid, SIGKILL)
            while waitpid(pid, nil, 0) < 0, errno == EINTR {}
        }
        channel.whenSuccess { $0.close(promise: nil) }
    }

    /// Foundation's `Process` would pass on the blocked signals of a thread of the pool.
    private static func spawn(_ command: [String], on socket: Int32) throws -> pid_t {
        #if canImport(Darwin)
        var (actions, attributes): (posix_spawn_file_actions_t?, posix_spawnattr_t?) = (nil, nil)
        var flags: Int32 = POSIX_SPAWN_CLOEXEC_DEFAULT
        #else
        var actions: posix_spawn_file_actions_t = posix_spawn_file_actions_t()
        var attributes: posix_spawnattr_t = posix_spawnattr_t()
        var flags: Int32 = 0
        #endif
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        for stream: Int32 in 0...2 { posix_spawn_file_actions_adddup2(&actions, socket, stream) }
        #if canImport(Glibc)
        // The node must not keep the connections of another test open. Swift does not import
        // this extension of glibc 2.34.
        typealias CloseFrom =
            @convention(c) (UnsafeMutablePointer<posix_spawn_file_actions_t>, Int32) -> Int32
        if let symbol = dlsym(nil, "posix_spawn_file_actions_addclosefrom_np") {
            _ = unsafeBitCast(symbol, to: CloseFrom.self)(&actions, 3)
        }
        #endif
        var signals: sigset_t = sigset_t()
        posix_spawnattr_setsigmask(&attributes, &signals)
        for signal in [SIGHUP, SIGTERM] { sigaddset(&signals, signal) }
        posix_spawnattr_setsigdefault(&attributes, &signals)
        // In a group of its own, the system ends the node if it is stopped and orphaned.
        flags |= POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF
        posix_spawnattr_setflags(&attributes, Int16(flags))

        let arguments: [UnsafeMutablePointer<CChar>?] = command.map { strdup($0) }
        let variables: [UnsafeMutablePointer<CChar>?] = ProcessInfo.processInfo.environment
            .map { strdup("\($0.key)=\($0.value)") }
        defer { for text in arguments + variables { free(text) } }
        var pid: pid_t = 0
        let code: Int32 = posix_spawn(
            &pid, command[0], &actions, &attributes, arguments + [nil], variables + [nil])
        guard code == 0 else {
            throw Failure("\(quoted(command[0])) did not start: \(String(cString: strerror(code)))")
        }
        return pid
    }
}
