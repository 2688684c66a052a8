import LatchClient
import LatchConsole
import Synchronization

/// The calls of `latchctl guard`. They run beside its loop.
final class CrashReports: Sendable {
    private let cluster: LatchCluster
    private let isWarm: Atomic<Bool> = Atomic(false)
    private let running: Atomic<Int> = Atomic(0)

    init(cluster: LatchCluster) { self.cluster = cluster }

    /// The number of reports that are under way.
    var count: Int { running.load(ordering: .acquiring) }

    /// Keeps a connection open from now on, so that a report needs no handshake.
    func keepWarm() {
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

    func report(_ ticket: String, of pid: Int32) {
        running.add(1, ordering: .relaxed)
        Task.detached { [self] in
            defer { running.subtract(1, ordering: .releasing) }
            let passing: [LatchError.Code] = [
                .unreachable, .noLeader, .overloaded, .outcomeUnknown,
            ]
            let end: BootTime = BootTime.now + .seconds(300)
            while true {
                do {
                    try await cluster.reportCrash(ticket: ticket)
                    return
                } catch let error as LatchError where passing.contains(error.code) && .now < end {
                    try? await Task.sleep(for: .milliseconds(250))
                } catch {
                    Notes.say("a lease of process \(pid) is left to its TTL: \(error)")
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
