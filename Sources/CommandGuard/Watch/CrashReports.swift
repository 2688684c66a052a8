import Foundation
import LatchClient
import LatchConsole
import Synchronization

/// Reports crashes to the cluster, beside the thread that finds them.
final class CrashReports: Sendable {
    private let cluster: LatchCluster
    private let isVerbose: Bool
    private let isWarm: Atomic<Bool> = Atomic(false)
    private let running: Atomic<Int> = Atomic(0)

    init(cluster: LatchCluster, isVerbose: Bool = false) {
        (self.cluster, self.isVerbose) = (cluster, isVerbose)
    }

    /// The number of reports that are under way.
    var count: Int { running.load(ordering: .acquiring) }

    /// Keeps a connection open from now on, so that a report needs no handshake.
    func expect(_ ticket: String, of pid: Int32) {
        if isVerbose {
            Task.detached { [cluster] in
                guard let isSeen = try? await cluster.seesLease(ofTicket: ticket) else { return }
                let doubt: String = ", but it is over, or has another cluster or certificate name"
                Notes.say("watching a lease of process \(pid)" + (isSeen ? "" : doubt))
            }
        }
        guard !isWarm.exchange(true, ordering: .relaxed) else { return }
        Task.detached { [cluster] in
            var hasWarned: Bool = false
            while true {
                do {
                    try await cluster.prepareCrashReport()
                    hasWarned = false
                } catch {
                    if !hasWarned, (error as? LatchError)?.code != .denied {
                        Notes.say(
                            "a crash may take a TTL, because the cluster cannot be reached: \(error)"
                        )
                    }
                    hasWarned = true
                }
                try? await Task.sleep(for: .seconds(30))
            }
        }
    }

    /// Waits for the reports before this process exits. The limit outlasts an election.
    func finish() {
        let end: BootTime = .now + .seconds(5)
        while count > 0, .now < end { usleep(2_000) }
        if count > 0 { Notes.say("a lease is left to its TTL: the cluster did not answer") }
    }

    func report(_ ticket: String) {
        running.add(1, ordering: .relaxed)
        Task.detached { [self] in
            defer { running.subtract(1, ordering: .releasing) }
            let end: BootTime = BootTime.now + .seconds(300)
            while true {
                do {
                    return try await cluster.reportCrash(ticket: ticket)
                } catch let error as LatchError where error.isWorthAnotherAttempt && .now < end {
                    try? await Task.sleep(for: .milliseconds(250))
                } catch {
                    Notes.say("a lease is left to its TTL: \(error)")
                    return
                }
            }
        }
    }
}

/// The messages of `latchctl guard`. They never wait for their reader.
enum Notes {
    private static let causes: Mutex<Set<String>> = Mutex([])

    static func say(_ text: String) { Console.mention("latchctl guard: \(text)") }

    /// Tells the first refusal with this cause, since libraries read no answer. Returns the cause.
    static func once(_ cause: String) -> String {
        if causes.withLock({ $0.insert(cause).inserted }) {
            say("a lease is left to its TTL: \(cause)")
        }
        return cause
    }
}
