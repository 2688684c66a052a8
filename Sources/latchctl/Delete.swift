import ArgumentParser
import LatchClient
import LatchConsole

/// `latchctl delete`.
struct Delete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Deletes a latch, or all latches whose names begin with a text.",
        discussion: """
            You seldom need this: the cluster removes an unused latch after 8 days, or earlier if it needs the place. \
            A deletion removes all participants and Atomix watchers of the latch, and deletes its history. The \
            term counts from 1 again, but the tokens continue to grow.

            A holder learns of the deletion only with its next renewal. Until then another participant may hold \
            the latch too. So latchctl deletes a held latch only with --force. The same goes for a paused latch \
            with waiters. An expectation and a pause outlast the deletion.

            Examples:
              latchctl delete old-report
              latchctl delete --prefix order-
              latchctl delete --prefix order- --yes

            Exit status: 0 deleted, 1 not confirmed, the latch is held, or no answer, 4 there is no such latch.
            """)

    @Argument(help: ArgumentHelp("The name of the latch.", valueName: "name"))
    var name: String?

    @Option(help: "Delete all latches whose names begin with this text.")
    var prefix: String?

    @Option(help: "The namespace of the latches.")
    var namespace: String = LatchCluster.defaultNamespace

    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var change: ChangeOptions

    @Flag(help: "Delete latches even if they are held.")
    var force = false

    func validate() throws {
        guard (name == nil) != (prefix == nil) else {
            throw ValidationError("Give either a name or --prefix.")
        }
        guard prefix != "" else {
            throw ValidationError("--prefix is empty, which means every latch of the namespace.")
        }
    }

    func run() async throws {
        try await cluster.withCluster { cluster in
            let latches =
                if let prefix {
                    try await cluster.allLatches(namespace: namespace, prefix: prefix)
                } else {
                    [try await cluster.latch(name ?? "", namespace: namespace)]
                }
            if let prefix,
                let part: String = try await cluster.partialView(
                    namespace: namespace, prefix: prefix, "searched")
            {
                Console.complain(part)
            }
            let wish = DeletionWish(
                latches: latches, prefix: prefix, namespace: namespace, isForced: force)
            switch wish.step(isConfirmed: change.yes, canAsk: Console.isInteractive) {
            case .delete: break
            case .refuse(let reason):
                Console.complain("latchctl: \(reason)")
                throw wish.latches.isEmpty ? Exit.notFound : Exit.failure
            case .ask(let question):
                guard Console.ask(question) else {
                    Console.complain("Nothing was deleted.")
                    throw Exit.failure
                }
            }
            let jobs: [LatchJob]? = try await unlessTooOld {
                try await cluster.jobs(namespace: namespace, prefix: prefix ?? name ?? "")
            }
            let deletions = try await delete(wish.chosen, in: cluster)
            let note = wish.chosen.map(\.revocationNote).first { !$0.isEmpty } ?? ""
            let kept: [LatchJob] = match(jobs ?? [], to: wish.chosen).compactMap { $0 }
            let stays: [String] = [
                ("expectation", "expect --drop", kept.count { $0.expectation != nil }),
                ("pause", "resume", kept.count { $0.pause != nil }),
            ].filter { $0.2 > 0 }.map { thing, verb, count in
                "\n\(counted(count, "\(thing) stays", "\(thing)s stay")) until latchctl \(verb)."
            }
            change.telling.say(wish.result(deletions) + note + stays.joined(), wish.json(deletions))
            if change.telling.quiet, deletions.count(where: { $0 != .spared }) < latches.count {
                Console.complain("latchctl: \(wish.result(deletions))")
            }
            if deletions.allSatisfy({ $0 == .spared }) { throw Exit.failure }
        }
    }

    /// Deletes the latches in steps, and reports the progress every second.
    private func delete(
        _ latches: [LatchInfo], in cluster: LatchCluster
    ) async throws -> [LatchDeletion] {
        let clock = ContinuousClock()
        var told = clock.now
        var deletions: [LatchDeletion] = []
        while deletions.count < latches.count {
            let next = latches[deletions.count...].prefix(100).map(\.name)
            deletions += try await cluster.delete(next, namespace: namespace, evenIfHeld: force)
            guard clock.now - told > .seconds(1), deletions.count < latches.count else { continue }
            Console.complain("\(deletions.count) of \(latches.count) …")
            told = clock.now
        }
        return deletions
    }
}

/// The next step after the latches were read.
enum DeleteStep: Hashable {
    case delete
    case ask(String)
    case refuse(String)
}

/// A request to delete latches, with their state of a moment ago. A latch that gets a holder in the
/// meantime stays, unless `isForced` is set.
struct DeletionWish {
    let latches: [LatchInfo]
    /// The common beginning of the names. Nil if the user gave one name.
    let prefix: String?
    let namespace: String
    let isForced: Bool

    /// The latches to delete.
    var chosen: [LatchInfo] { latches.filter { isForced || $0.participants.isEmpty } }

    private var hasOnlyWaiters: Bool {
        latches.contains { $0.holder == nil && !$0.waiting.isEmpty }
    }

    func step(isConfirmed: Bool, canAsk: Bool) -> DeleteStep {
        let place = "in namespace \(printable(namespace))"
        guard let first = latches.first else {
            return .refuse("no latch \(place) begins with \(printable(prefix ?? "")).")
        }
        let begin: String = latches.count == 1 ? "begins" : "begin"
        let title =
            prefix.map { "\(count(latches)) \(place) that \(begin) with \(printable($0))" }
            ?? "latch \(printable(first.name)) \(place)"
        guard !chosen.isEmpty else {
            if first.holder == nil {
                return .refuse("\(title): \(use(of: first)), not deleted without --force.")
            }
            return .refuse(
                """
                \(title): \(use(of: first)), not deleted.
                The holder learns of a deletion only later, and may act at the same time as the next holder. \
                --force deletes held latches anyway.
                """)
        }
        if isConfirmed { return .delete }
        let question =
            prefix == nil
            ? "Delete \(title) (\(use(of: first)), term \(first.term))?"
            : "\(title):\n\(list)\nDelete \(count(chosen))?"
        return canAsk
            ? .ask(question)
            : .refuse("\(question)\nThere is no terminal to ask on: --yes confirms.")
    }

    /// Returns one line about the result.
    func result(_ deletions: [LatchDeletion]) -> String {
        let place = "in namespace \(printable(namespace))"
        let spared = latches.count - chosen.count + deletions.count { $0 == .spared }
        let why: String = "since somebody holds" + (hasOnlyWaiters ? " or waits for" : "")
        let stay =
            switch spared {
            case 0: ""
            case 1: "; 1 stays, \(why) it"
            default: "; \(spared) stay, \(why) them"  // default: open set (numbers)
            }
        guard prefix == nil, let latch = latches.first else {
            let deleted = deletions.count { $0 != .spared }
            return "deleted \(counted(deleted, "latch", "latches")) \(place)\(stay)"
        }
        return spared == 0
            ? "deleted \(printable(latch.name)) \(place)"
            : "\(printable(latch.name)) \(place) stays: somebody holds it now"
    }

    /// Returns the names of the deleted latches, and of those that stay because they are held.
    func json(_ deletions: [LatchDeletion]) -> JSONObject {
        let fates = zip(chosen, deletions)
        let deleted = fates.filter { $1 != .spared }.map(\.0)
        let spared = fates.filter { $1 == .spared }.map(\.0)
        let held = isForced ? [] : latches.filter { !$0.participants.isEmpty }
        return [
            "done": "deleted", "namespace": namespace, "names": deleted.map(\.name),
            "held": (held + spared).map(\.name),
        ]
    }

    private static let shown = 10

    /// The names to show in the question, with the number of further and of held latches.
    private var list: String {
        var lines = chosen.prefix(Self.shown).map { latch in
            "  \(printable(latch.name))"
                + (latch.participants.isEmpty ? "" : "  (\(use(of: latch)))")
        }
        if chosen.count > Self.shown { lines.append("  … and \(chosen.count - Self.shown) more") }
        let held = latches.filter { !$0.participants.isEmpty }
        if let first = held.first, !isForced {
            let state: String = hasOnlyWaiters ? "in use" : "held"
            let (verb, them) = held.count == 1 ? ("is", "that") : ("are", "those")
            lines.append(
                "\(held.count) more \(verb) \(state), \(printable(first.name)) for example, and "
                    + "\(held.count == 1 ? "stays" : "stay"); --force deletes \(them) too.")
        }
        return lines.joined(separator: "\n")
    }

    private func count(_ latches: [LatchInfo]) -> String {
        counted(latches.count, "latch", "latches")
    }

    private func use(of latch: LatchInfo) -> String {
        guard let holder = latch.holder else {
            return latch.waiting.isEmpty
                ? "nobody holds it" : "paused, \(latch.waiting.count) waiting"
        }
        let (others, waiting) = (latch.holders.count - 1, latch.waiting.count)
        let more = others > 0 ? " and \(counted(others, "other", "others"))" : ""
        return "held by \(printable(holder))\(more)" + (waiting > 0 ? ", \(waiting) waiting" : "")
    }
}
