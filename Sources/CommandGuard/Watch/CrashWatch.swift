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
    /// The time in which the processes that process 1 has killed must end.
    private static let patience: Duration = .seconds(2)

    /// Blocks its thread, and ends this process in the way in which the program has ended.
    ///
    /// - Parameters:
    ///   - closedStreams: The standard streams that the caller had closed.
    ///   - connect: Returns the cluster, and a will if the program must end with this process.
    package static func run(
        _ command: [UnsafeMutablePointer<CChar>], closedStreams: [Int32],
        isVerbose: Bool, connect: () throws -> (LatchCluster, Will?)
    ) -> Never {
        var reception: Reception?
        var end: ProcessEnd = .exited(RunExit.failure)
        do {
            let before: Descriptors = Descriptors.current
            let (cluster, will): (LatchCluster, Will?) = try connect()
            let reports: CrashReports = CrashReports(cluster: cluster, isVerbose: isVerbose)
            do throws(RunFailure) {
                reception = try Reception.open()
            } catch {
                Notes.say("a crash will take a TTL, because \(error.message)")
            }
            before.closeOthersOnExec()
            for stream in closedStreams { _ = fcntl(stream, F_SETFD, FD_CLOEXEC) }
            let program: GuardedProgram = try GuardedProgram(
                command, socket: reception?.path, isOwned: will != nil)
            before.leaveStreams()
            end = watch(program, reception, reports, will)
            reports.finish()
            program.link?.end()
        } catch {
            Notes.say((error as? RunFailure)?.message ?? "\(error)")
        }
        if let reception { unlink(reception.path) }
        Console.finishMentions(within: 0.5)
        if case .signaled(let number) = end { latchd_die_by(number) }
        _exit(end.code)
    }

    private static func watch(
        _ program: GuardedProgram, _ reception: Reception?, _ reports: CrashReports, _ will: Will?
    ) -> ProcessEnd {
        let registry: Registry = Registry(
            reports: reports, files: Int(clamping: latchd_raise_file_limit()),
            own: program.link.map { $0.sharesGroup ? 3 : 2 } ?? 1)
        var (will, since): (Will?, BootTime) = (will, .now)
        will?.file = reception?.path ?? ""
        program.link?.leave(will)
        while true {
            let processes: [Int32] = registry.descriptors
            let all: [Int32] = processes + program.descriptors + (reception?.descriptors ?? [])
            var sources: [pollfd] = all.map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
            // A server forks its workers soon after its start, and each should get a new mark.
            var pause: Duration = min(.milliseconds(2) + (BootTime.now - since) / 200, tick)
            if let wake = registry.wake { pause = max(.zero, min(pause, wake - BootTime.now)) }
            poll(&sources, nfds_t(all.count), Int32(pause.nanoseconds / 1_000_000) + 1)
            let wasRunning: Bool = program.end == nil
            program.attend()
            // Before the first lease, the server may be the only child of a script.
            var line: [Int32] = program.pid > 0 ? [program.pid] : []
            while line.count == 1 {
                ProcessTable.setMark(of: line[0])
                line =
                    processes.isEmpty && pause < tick
                    ? (try? Children.listed(of: line[0])) ?? [] : []
            }
            // The last lines of a process count before its end.
            reception?.serve { notice in
                let refusal: String? = registry.take(notice)
                will?.tickets = Array(registry.tickets.prefix(1_000))
                program.link?.leave(will)
                return refusal
            }
            let ended: [Int32] = sources.prefix(processes.count)
                .filter { $0.revents & Int16(POLLIN) != 0 }.map(\.fd)
            registry.review(
                ended: Set(ended), areAllGone: program.link != nil && program.end != nil)

            guard let end: ProcessEnd = program.end else { continue }
            if wasRunning { since = .now }
            // The kernel would kill them at the exit of process 1, too late for a report.
            let isInit: Bool = getpid() == 1
            if isInit { kill(-1, SIGKILL) }
            if !registry.tickets.isEmpty, .now < since + (isInit ? patience : afterglow) {
                continue
            }
            registry.tellRest()
            return end
        }
    }
}
