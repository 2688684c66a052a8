import ArgumentParser
import Foundation
import LatchClient
import LatchConsole

/// `latchctl pause`.
struct Pause: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Stops new grants of a latch, until latchctl resume.",
        discussion: """
            The holders go on, waiters keep their places, and a try is busy. A further call replaces your own pause, \
            and never shortens another person's. With --drain, latchctl does evict --drain for all holders at once. \
            The latch need not exist.

            Examples:
              latchctl pause report --reason migration
              latchctl pause scheduler --reason 'new disks' --for 2h --drain 30s

            Exit status: 0 paused; 1 the cluster refused or did not answer, or the pause ended during the drain; \
            2 paused, but a holder that was forced out, now or before, may still act; 4 with --drain, the name \
            is unknown but a similar latch exists, and nothing was paused.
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
            let job: LatchJob? = try await cluster.job(name, namespace: space)
            let old: LatchPause? = job?.pause
            if namespace == nil, old == nil {
                try await cluster.refuseEtcdLock(name, "which cannot be paused")
            }
            if notice.drain != nil, job?.isUnused != false || job?.expectation == nil {
                try await refuseTypo(in: (space, name), on: cluster)
            }
            try await cluster.pause(name, namespace: space, reason: reason, by: author, for: time)
            var latch: LatchInfo? = try await cluster.visibleLatch(name, namespace: space)
            let present: LatchPause? = try await cluster.job(name, namespace: space)?.pause
            let longer: LatchPause? = present.flatMap {
                time != nil && ($0 == old || $0.reason != reason) ? $0 : nil
            }
            telling.say(text(latch, after: longer == nil ? old : nil), nil)
            if let longer {
                Console.complain("latchctl: a longer pause stays: \(printable(name)) is \(longer)")
            }
            await warnOfMistake((space, name), latch, on: cluster)
            var (drained, isClean): ([JSONObject]?, Bool) = (nil, true)
            if let held: LatchInfo = latch, let drain: TimeSpan = notice.drain {
                (latch, drained, isClean) = try await empty(
                    held, within: drain.duration, on: cluster)
            } else if notice.drain != nil {
                isClean = try await cluster.past(of: (space, name))?.mayOverlap != true
            }
            telling.say(
                nil,
                [
                    "done": "paused", "namespace": space, "name": name, "latch": latch?.json,
                    "former": old?.json, "pause": present?.json, "drained": drained,
                ])
            guard isClean else {
                Console.complain(
                    "latchctl: \(printable(name)) is paused, but a former holder may still act")
                throw Exit.unhealthy
            }
        }
    }

    /// A drain promises that the work has stopped, so an unknown name must not look like that of a
    /// latch. An earlier pause is no evidence, because it may have had the same typo.
    private func refuseTypo(in name: FullName, on cluster: LatchCluster) async throws {
        let past: LatchHistory? = try await cluster.past(of: name)
        if past?.mayOverlap == true { return }
        if try await cluster.visibleLatch(name.name, namespace: name.namespace) != nil { return }
        let near: [String] = try await cluster.latches(near: name)
        if near.isEmpty { return }
        Console.complain(
            """
            latchctl: not paused: \(noLatch(name))\(didYouMean(near))
            To pause a latch that does not exist yet, leave out --drain.
            """)
        throw Exit.notFound
    }

    /// Warns of a likely typo, and of a namesake that works while this latch is idle.
    private func warnOfMistake(_ name: FullName, _ latch: LatchInfo?, on cluster: LatchCluster)
        async
    {
        guard let latch else { return await cluster.warn(ofUnknown: name) }
        guard namespace == nil, latch.participants.isEmpty,
            let page: LatchPage = try? await cluster.latches(prefix: name.name),
            let other: LatchInfo = page.latches.first(where: {
                $0.name == name.name && $0.holder != nil && $0.pause == nil
            })
        else { return }
        Console.complain(
            """
            latchctl: WARNING: \(quoted(name.name)) is held in the namespace \(quoted(other.namespace)), \
            and goes on there.
            """)
    }

    private func text(_ latch: LatchInfo?, after old: LatchPause?) -> String {
        let end: String = time.map { "for \(TimeSpan($0))" } ?? "until latchctl resume"
        let names: [String] = latch?.holders.map { printable($0.name) } ?? []
        let use: String =
            names.isEmpty ? "nobody holds it" : "still held by " + names.joined(separator: ", ")
        return
            "paused \(printable(name)) \(end); \(latch == nil ? "no such latch exists yet" : use)"
            + (old.map { "\nBefore, it was \($0)" } ?? "")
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
            It ends the pauses of all people. It also calls off the drains of pause --drain that still run.

            Examples:
              latchctl resume report

            Exit status: 0 the latch is not paused now, 1 the cluster refused or did not answer, 4 the cluster knows \
            nothing of this name, and a similar one is paused.
            """)

    @OptionGroup var latch: LatchOptions
    @OptionGroup var cluster: ClusterOptions
    @OptionGroup var telling: TellingOptions

    func run() async throws {
        try await cluster.withCluster { cluster in
            let (name, space): (String, String) = (latch.name, latch.namespace)
            let job: LatchJob? = try await cluster.job(name, namespace: space)
            let old: LatchPause? = job?.pause
            try await cluster.resume(name, namespace: space)
            if job == nil { try await refuseTypo((space, name), on: cluster) }
            if old != nil, let past: LatchHistory = try? await cluster.past(of: (space, name)) {
                warnOfOthers(past.pauses)
            }
            telling.say(
                old.map { "resumed \(printable(name)), which was \($0)" }
                    ?? "\(printable(name)) was not paused in the namespace \(quoted(space))",
                ["done": "resumed", "namespace": space, "name": name, "former": old?.json])
        }
    }

    /// A script that pauses and resumes may not know that a person has paused the latch too.
    private func warnOfOthers(_ changes: [LatchPause.Change]) {
        let authors: Set<String> = Set(
            changes.dropLast().reversed().prefix { $0.kind == "paused" }.map(\.by))
        guard authors.count > 1 else { return }
        let names: String = printable(authors.sorted().joined(separator: " and "))
        Console.complain("latchctl: WARNING: \(names) had paused it, and all pauses have ended.")
    }

    private func refuseTypo(_ name: FullName, on cluster: LatchCluster) async throws {
        if let past: LatchHistory = try await cluster.past(of: name),
            !past.terms.isEmpty || !past.pauses.isEmpty
        {
            return
        }
        let paused: [LatchJob] = try await cluster.jobs(namespace: nil).filter { $0.pause != nil }
        let near: [String] = nearNames(of: name, among: paused.map { ($0.namespace, $0.name) })
        guard !near.isEmpty else { return }
        Console.complain("latchctl: nothing was resumed: \(noLatch(name))\(didYouMean(near))")
        throw Exit.notFound
    }
}
