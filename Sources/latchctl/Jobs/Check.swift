import ArgumentParser
import LatchClient
import LatchConsole

/// `latchctl check`.
struct Check: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Says whether latches meet their expectations.",
        discussion: """
            Each latch with an expectation or a pause gets a line, if you may observe it. Violations come first. A \
            pause silences the expectation. Without an end, it is a violation itself after a day. A name without any \
            term is "unknown".

            Examples:
              latchctl check
              latchctl check report scheduler

            Exit status: 0 no violation, 2 a violation, 4 none, but a named latch has no expectation, or nothing \
            could be checked, 1 the cluster refused or did not answer.
            """)

    @Argument(help: ArgumentHelp("Check only these latches.", valueName: "name"))
    var names: [String] = []

    @Option(help: "Check only this namespace. Default: all, or \"default\" with names.")
    var namespace: String?

    @OptionGroup var cluster: ClusterOptions
    @OptionGroup var output: OutputOptions

    /// A job in another namespace must not stand in for a missing one.
    private var space: String? {
        namespace ?? (names.isEmpty ? nil : LatchCluster.defaultNamespace)
    }

    func run() async throws {
        try await cluster.withCluster { cluster in
            let wanted: Set<[UInt8]> = Set(names.map { Array($0.utf8) })
            let jobs: [LatchJob] =
                try await cluster.jobs(
                    namespace: space, prefix: names.count == 1 ? names[0] : ""
                )
                .filter { wanted.isEmpty || wanted.contains(Array($0.name.utf8)) }
                .sorted { $0.isViolated && !$1.isViolated }
            let found: Set<[UInt8]> = Set(
                jobs.filter { $0.expectation != nil }.map { Array($0.name.utf8) })
            let missing: [String] = names.filter { !found.contains(Array($0.utf8)) }
            let doubt: String? = names.isEmpty ? try await self.doubt(about: jobs, cluster) : nil
            output.show(
                text(jobs, missing, doubt),
                ["jobs": jobs.map(\.json), "missing": missing, "incomplete": doubt])
            if jobs.contains(where: \.isViolated) { throw Exit.unhealthy }
            if !missing.isEmpty || jobs.isEmpty && doubt != nil { throw Exit.notFound }
        }
    }

    /// The reason why the list may lack the jobs that the user means; nil if there is none.
    private func doubt(about jobs: [LatchJob], _ cluster: LatchCluster) async throws -> String? {
        if let part: String = try await cluster.partialView(namespace: namespace, "checked") {
            return part
        }
        guard jobs.isEmpty, let namespace,
            try await cluster.latches(namespace: namespace, pageSize: 1).latches.isEmpty
        else { return nil }
        return "Nothing is known in the namespace \(quoted(namespace))."
    }

    private func text(_ jobs: [LatchJob], _ missing: [String], _ doubt: String?) -> String {
        var table: Table = Table(Array(repeating: ("", .left), count: 4))
        for job in jobs {
            let (state, tone): (String, Tone) =
                job.isViolated
                ? ("VIOLATED", .bad)
                : job.pause != nil
                    ? ("paused", .doubtful)
                    : job.isUnused ? ("unknown", .doubtful) : ("ok", .good)
            table.add([state] + job.cells, tones: [0: tone], message: job.summary)
        }
        for name in missing {
            table.add(["MISSING", space ?? "-", name, "no expectation that you may see"])
        }
        return (table.rows.isEmpty ? "No expectations or pauses." : table.rendered(.output))
            + (doubt.map { "\n" + $0 } ?? "")
    }
}
