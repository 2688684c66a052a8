import CLatchProcess
import Foundation
import LatchConsole
import LatchFiles

/// Starts one process with `posix_spawn`.
///
/// swift-subprocess does not fit. The guard needs two more pipes beside the standard streams, a
/// signal mask, and default signal actions. The code must also work in a process with one
/// thread and without Swift concurrency.
struct Spawn {
    /// The path of the program. PATH is not searched.
    let path: String
    let arguments: [UnsafeMutablePointer<CChar>]
    /// The descriptors that stay open in the new process, with the same numbers.
    var kept: [Int32] = []
    /// The descriptors that replace standard streams, by the number of the stream.
    var streams: [Int32: Int32] = [:]
    /// The new process ignores a signal only if this process does so too.
    var signals: SignalState = SignalState()
    /// Whether the new process leads a new process group.
    var leadsGroup: Bool = true
    /// The variables to add to the environment of this process.
    var environment: [String: String] = [:]

    /// Starts the process. Returns its pid, and 0 or the error.
    func start() -> (pid: Int32, error: Int32) {
        var attributes = posix_spawnattr_t()
        var actions = posix_spawn_file_actions_t()
        posix_spawnattr_init(&attributes)
        posix_spawn_file_actions_init(&actions)
        defer {
            posix_spawnattr_destroy(&attributes)
            posix_spawn_file_actions_destroy(&actions)
        }
        // Duplicating a descriptor onto itself clears its close-on-exec flag.
        for descriptor in kept {
            posix_spawn_file_actions_adddup2(&actions, descriptor, descriptor)
        }
        for (stream, descriptor) in streams {
            posix_spawn_file_actions_adddup2(&actions, descriptor, stream)
        }
        var blocked: sigset_t = SignalState.set(signals.blocked)
        var defaults: sigset_t = SignalState.set(~signals.ignored)
        posix_spawnattr_setsigmask(&attributes, &blocked)
        posix_spawnattr_setsigdefault(&attributes, &defaults)
        posix_spawnattr_setpgroup(&attributes, 0)
        let group: Int32 = leadsGroup ? POSIX_SPAWN_SETPGROUP : 0
        let flags = group | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF
        posix_spawnattr_setflags(&attributes, Int16(flags))
        var pid: pid_t = 0
        let terminated: [UnsafeMutablePointer<CChar>?] = arguments + [nil]
        let added = environment.map { cString("\($0.key)=\($0.value)") }
        defer { for variable in added { variable.deallocate() } }
        let error = posix_spawn(
            &pid, path, &actions, &attributes, terminated, inherited() + added + [nil])
        return (pid, error)
    }

    /// The variables of this process without the replaced ones. They are copied as bytes, since
    /// they may not be valid text.
    private func inherited() -> [UnsafeMutablePointer<CChar>?] {
        var all: [UnsafeMutablePointer<CChar>?] = []
        var next = environ
        while let variable = next.pointee {
            let isReplaced = environment.keys.contains {
                strncmp(variable, $0 + "=", $0.utf8.count + 1) == 0
            }
            if !isReplaced { all.append(variable) }
            next += 1
        }
        return all
    }
}

/// Runs a program to its end. Returns its exit status or fatal signal, and its standard output.
///
/// Foundation's `Process` can wait without end if the loopback interface is down.
/// - Parameter isQuiet: Whether all error messages are dropped.
package func output(
    of path: String, _ words: [String], isQuiet: Bool = false
) -> (status: Int32, text: String) {
    func failure(_ code: Int32) -> (Int32, String) {
        let cause: String = String(cString: strerror(code))
        if !isQuiet { Console.complain("latchctl: cannot run \(path): \(cause)") }
        return (1, "")
    }
    var ends: [Int32] = [0, 0]
    guard latchd_pipe(&ends) == 0 else { return failure(errno) }
    let reader: FileHandle = FileHandle(fileDescriptor: ends[0], closeOnDealloc: true)
    let null: Int32 = open("/dev/null", O_WRONLY | O_CLOEXEC)
    defer { close(null) }
    let arguments: [UnsafeMutablePointer<CChar>] = ([path] + words).map(cString)
    defer { for text in arguments { text.deallocate() } }
    // If SIGCHLD is ignored, the kernel drops the exit status.
    let handler: sig_t? = signal(SIGCHLD, SIG_DFL)
    defer { signal(SIGCHLD, handler) }
    let (pid, error): (Int32, Int32) = Spawn(
        path: path, arguments: arguments, streams: [1: ends[1], 2: isQuiet ? null : 2],
        leadsGroup: false
    ).start()
    close(ends[1])
    guard error == 0 else { return failure(error) }
    let text: String = String(decoding: reader.readDataToEndOfFile(), as: UTF8.self)
    var status: Int32 = 0
    while waitpid(pid, &status, 0) < 0, errno == EINTR {}
    return (status & 0x7F == 0 ? status >> 8 : status & 0x7F, text)
}

/// Returns a C string. The caller frees it, or keeps it until the process ends.
package func cString(_ text: String) -> UnsafeMutablePointer<CChar> {
    copied(Array(text.utf8))
}

/// The arguments of this process as C strings, which stay until the process ends.
package nonisolated(unsafe) let rawArguments: [UnsafeMutablePointer<CChar>] =
    OwnArguments.bytes.map(copied)

private func copied(_ bytes: [UInt8]) -> UnsafeMutablePointer<CChar> {
    let copy = UnsafeMutablePointer<CChar>.allocate(capacity: bytes.count + 1)
    copy.initialize(from: bytes.map { CChar(truncatingIfNeeded: $0) } + [0], count: bytes.count + 1)
    return copy
}

/// The path of this program. It works even after the file was replaced.
let ownProgram = "/proc/self/exe"
