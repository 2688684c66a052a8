import CLatchProcess
import Foundation
package import LatchClient
import LatchConsole

/// `latchctl guard`: runs a program, and ends the leases of its processes that have ended.
package enum CrashWatch {
    /// The longest pause of the loop.
    static let tick: Duration = .milliseconds(250)
    /// The time after the program's end in which its other processes may follow it.
    private static let afterglow: Duration = .milliseconds(500)
    /// The time after the program's end in which the cluster must answer.
    private static let patience: Duration = .seconds(2)

    /// Blocks its thread, and ends this process in the way in which the program has ended.
    ///
    /// - Parameter closedStreams: The standard streams that the caller had closed.
    package static func run(
        _ command: [UnsafeMutablePointer<CChar>], closedStreams: [Int32],
        makeCluster: () throws -> LatchCluster
    ) -> Never {
        var reception: Reception?
        var status: Int32 = RunExit.failure << 8
        do {
            let before: Descriptors = Descriptors.current
            // A file stays open, because closing it would end the caller's `fcntl` lock.
            let inherited: [Int32] = ((try? Descendants.numbers(in: "/proc/self/fd")) ?? [])
                .filter { $0 > 2 && fcntl($0, F_GETFD) == 0 && lseek($0, 0, SEEK_CUR) < 0 }
            let reports: CrashReports = CrashReports(cluster: try makeCluster())
            do throws(RunFailure) {
                reception = try Reception.open()
            } catch {
                Notes.say("a crash will take a TTL, because \(error.message)")
            }
            before.closeOthersOnExec()
            for stream in closedStreams { _ = fcntl(stream, F_SETFD, FD_CLOEXEC) }
            var program: GuardedProgram = try GuardedProgram(command, socket: reception?.path)
            // The other end must notice when the program closes a pipe or a socket.
            let null: Int32 = open("/dev/null", O_RDWR)
            for stream in [STDIN_FILENO, STDOUT_FILENO] { dup2(null, stream) }
            for descriptor in inherited + [null] { close(descriptor) }
            status = watch(&program, reception, reports)
        } catch {
            Notes.say((error as? RunFailure)?.message ?? "\(error)")
        }
        if let reception { unlink(reception.path) }
        Console.finishMentions(within: 0.5)
        let number: Int32 = status & 0x7F
        if number != 0 { latchd_die_by(number) }
        _exit(number != 0 ? 128 + number : status >> 8)
    }

    /// Returns the program's status.
    private static func watch(
        _ program: inout GuardedProgram, _ reception: Reception?, _ reports: CrashReports
    ) -> Int32 {
        let files: Int = Int(clamping: latchd_raise_file_limit())
        let registry: Registry = Registry(reports: reports, files: files)
        var programEnd: BootTime?
        while true {
            let processes: [Int32] = registry.descriptors
            let all: [Int32] = processes + [program.signals] + (reception?.descriptors ?? [])
            var sources: [pollfd] = all.map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
            var pause: Duration = program.status == nil ? tick : .milliseconds(2)
            if let wake = registry.wake { pause = max(.zero, min(pause, wake - BootTime.now)) }
            poll(&sources, nfds_t(all.count), Int32(pause.nanoseconds / 1_000_000) + 1)
            program.relay()
            let hasCollected: Bool = program.collect()
            // The last lines of a process count before its end.
            reception?.serve(registry.take)
            let ended: [Int32] = sources.prefix(processes.count)
                .filter { $0.revents & Int16(POLLIN) != 0 }.map(\.fd)
            registry.review(ended: Set(ended), hasCollected: hasCollected)

            guard let status: Int32 = program.status else { continue }
            // The kernel would kill them at the exit of process 1, too late for a report.
            let isInit: Bool = getpid() == 1
            if isInit { kill(-1, SIGKILL) }
            let end: BootTime = programEnd ?? .now
            programEnd = end
            let age: Duration = BootTime.now - end
            let mayFollow: Bool = registry.hasLeases && (isInit || age < afterglow)
            if age < patience, mayFollow || reports.count > 0 { continue }
            registry.tellRest()
            return status
        }
    }
}
