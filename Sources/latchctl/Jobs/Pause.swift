import ArgumentParser
import Foundation
import LatchClient
import LatchConsole

/// `latchctl pause`.
struct Pause: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Stops new grants of a latch, until latchctl resume.",
        discussion: """
            The holders go on, waiters keep their places, and a try is busy. The latch need not exist. A further call \
            replaces the reason and the end. With --drain, latchctl does evict --drain for all holders at once.

            Examples:
              latchctl pause report --reason migration
              latchctl pause scheduler --reason 'new disks' --for 2h --drain 30s

            Exit codes: 0 paused; 1 the cluster refused or did not answer, or the pause ended during the drain; \
            2 paused, but a holder that was forced out, now or before, may still act.
            """)

    @Argument(help: "The name of the latch.")
    var name: String

    @Option(help: "The namespace of the latch.")
    var namespace: String?

    @Option(help: ArgumentHelp("The reason, for all who wait or ask.", valueName: "text"))
    var reason: String

    @Option(
        name: .customLong("for"), help: .duration("Resume after this time."), transform: jobTime)
    var time: Duration?

    @OptionGroup var notice: DrainOptions
    @OptionGroup var cluster: ClusterOptions
    @OptionGroup var telling: TellingOptions

    func validate() throws {
        guard (1...1_024).contains(reason.utf8.count) else {
            throw ValidationError("--reason takes 1 to 1024 bytes, not \(reason.utf8.count).")
        }
        if let time, let drain: TimeSpan = notice.drain, time <= drain.duration {
            throw ValidationError("--for must be longer than --drain.")
        }
    }

    private var author: String {
        let process: ProcessInfo = .processInfo
        let user: String = process.environment["SUDO_USER"] ?? process.userName
        return "\(user.isEmpty ? String(getuid()) : user)@\(process.hostName)"
    }

    func run() async throws {
        try await cluster.withCluster { cluster in
            let space: String = namespace ?? LatchCluster.defaultNamespace
            let old: LatchPause? = try await cluster.job(name, namespace: space)?.pause
            if namespace == nil, old == nil {
                try await cluster.refuseEtcdLock(name, "which cannot be paused")
            }
            try await cluster.pause(name, namespace: space, reason: reason, by: author, for: time)
            var latch: LatchInfo? = try await cluster.visibleLatch(name, namespace: space)
            telling.say(text(latch, replacing: old), nil)
            var (drained, isClean): ([JSONObject]?, Bool) = (nil, true)
            if let held: LatchInfo = latch, let drain: TimeSpan = notice.drain {
                (latch, drained, isClean) = try await empty(
                    held, within: drain.duration, on: cluster)
            }
            telling.say(
                nil,
                [
                    "done": "paused", "namespace": space, "name": name, "latch": latch?.json,
                    "former": old?.json, "drained": drained,
                ])
            guard isClean else {
                Console.complain(
                    "latchctl: \(printable(name)) is paused, but a former holder may still act")
                throw Exit.unhealthy
            }
        }
    }

    private func text(_ latch: LatchInfo?, replacing old: LatchPause?) -> String {
        let end: String = time.map { "for \(TimeSpan($0))" } ?? "until latchctl resume"
        let names: [String] = latch?.holders.map { printable($0.name) } ?? []
        let use: String =
            names.isEmpty ? "nobody holds it" : "still held by " + names.joined(separator: ", ")
        return
            "paused \(printable(name)) \(end); \(latch == nil ? "no such latch exists yet" : use)"
            + (old.map { "\nThis replaces another pause: it was \($0)" } ?? "")
    }

    /// Asks all holders to drain, waits until they are gone, and reports the end of each.
    private func empty(_ held: LatchInfo, within time: Duration, on cluster: LatchCluster)
        async throws -> (LatchInfo?, [JSONObject]?, isClean: Bool)
    {
        let changes: [DrainedChange] = held.holders.map {
            DrainedChange(slot: $0.slot, token: $0.fencingToken, successor: nil)
        }
        try await withThrowingTaskGroup(of: Void.self) { [telling] group in
            for (place, change) in changes.enumerated() where held.pause != nil {
                // Each answer has the whole latch, so a thousand at once would come too late.
                if place >= 16 { try await group.next() }
                group.addTask {
                    do {
                        let asked: LatchInfo = try await cluster.evict(
                            holderOf: held.name, namespace: held.namespace, slot: change.slot,
                            fencingToken: change.token, drain: time)
                        change.announce(asked, telling: telling)
                    } catch let error as LatchError where error.code == .tokenMoved {
                        // The holder has left by itself.
                    }
                }
            }
            try await group.waitForAll()
        }
        let latch: LatchInfo = try await cluster.poll(held) {
            $0.holder != nil && $0.pause != nil && $0.pause?.since == held.pause?.since
        }
        guard latch.holder == nil, latch.pause != nil else {
            Console.complain("latchctl: the pause has ended; \(holdersText(latch, slot: nil)) now")
            throw Exit.failure
        }
        let history: LatchHistory = try await cluster.history(name, namespace: held.namespace)
        let ends: [JSONObject] = zip(held.holders, changes).map { holder, change in
            let (line, term, _): (String, LatchTerm?, Bool) = change.result(in: history, latch)
            telling.say(line, nil)
            return [
                "participant": holder.name, "drain_end": term?.drainEnd?.json,
                "cause": term?.ended?.cause.json,
            ]
        }
        return (latch, ends, !history.mayOverlap)
    }
}

/// `latchctl resume`.
struct Resume: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Ends the pause of a latch.",
        discussion: """
            It also calls off the drains of pause --drain that still run.

            Examples:
              latchctl resume report

            Exit codes: 0 the latch is not paused now, 1 the cluster refused or did not answer.
            """)

    @OptionGroup var latch: LatchOptions
    @OptionGroup var cluster: ClusterOptions
    @OptionGroup var telling: TellingOptions

    func run() async throws {
        try await cluster.withCluster { cluster in
            let (name, space): (String, String) = (latch.name, latch.namespace)
            let old: LatchPause? = try await cluster.job(name, namespace: space)?.pause
            try await cluster.resume(name, namespace: space)
            telling.say(
                old.map { "resumed \(printable(name)), which was \($0)" }
                    ?? "\(printable(name)) was not paused in the namespace \(quoted(space))",
                ["done": "resumed", "namespace": space, "name": name, "former": old?.json])
        }
    }
}
