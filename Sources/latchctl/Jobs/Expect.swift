import ArgumentParser
import LatchClient
import LatchConsole

/// `latchctl expect`.
struct Expect: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Sets the limits within which a latch is healthy, or lists them.",
        discussion: """
            latchctl check, the page and the metrics show violations. An expectation never changes a grant, and its \
            latch need not exist. A further call replaces all limits. A holder succeeds if it releases the latch \
            and reports no failure. Any other end of a term is a failure.

            Examples:
              latchctl expect report --success-every 25h --max-held 2h --max-failures 0
              latchctl expect scheduler --held
              latchctl expect report --drop
              latchctl expect

            Exit status: 0 done, 1 the cluster refused or did not answer.
            """)

    @Argument(help: "The name of the latch. Without it, latchctl lists the expectations.")
    var name: String?

    @Option(help: "The namespace of the latch. A list has all by default.")
    var namespace: String?

    @Option(help: .duration("The longest time without a success."), transform: jobTime)
    var successEvery: Duration?

    @Option(help: .duration("The longest time for one holder."), transform: jobTime)
    var maxHeld: Duration?

    @Option(
        help: ArgumentHelp(
            "The number of runs in a row that may fail. Not for services.", valueName: "count"))
    var maxFailures: UInt32?

    @Flag(help: "The latch must have a holder. One that fails at its start does not count.")
    var held: Bool = false

    @Option(help: .duration("The longest gap for --held. Default: 30s."), transform: jobTime)
    var grace: Duration?

    @Flag(help: "Remove the expectation.")
    var drop: Bool = false

    @OptionGroup var cluster: ClusterOptions
    @OptionGroup var telling: TellingOptions

    private var limits: LatchJob.Expectation? {
        guard held || successEvery != nil || maxHeld != nil || maxFailures != nil else {
            return nil
        }
        return (successEvery, maxHeld, held ? grace ?? .seconds(30) : nil, maxFailures)
    }

    func validate() throws {
        if grace != nil, !held { throw ValidationError("--grace needs --held.") }
        if name == nil, drop || limits != nil { throw ValidationError("Name the latch.") }
        if name != nil, drop == (limits != nil) {
            throw ValidationError(
                "Give either limits (--success-every, --max-held, --max-failures, --held) or --drop."
            )
        }
    }

    func run() async throws {
        try await cluster.withCluster { cluster in
            guard let name else { return list(try await cluster.jobs(namespace: namespace)) }
            let space: String = namespace ?? LatchCluster.defaultNamespace
            let old: LatchJob.Expectation? = try await cluster.job(name, namespace: space)?
                .expectation
            if namespace == nil, old == nil {
                try await cluster.refuseEtcdLock(name, "so add --namespace etcd.v3")
            }
            try await cluster.expect(limits, of: name, namespace: space)
            let new: String = limits.map(expectationText) ?? "nothing"
            let former: String = old.map(expectationText) ?? "nothing"
            telling.say(
                "expecting of \(printable(name)): \(new)"
                    + (old != nil || drop ? " (before: \(former))" : ""),
                [
                    "done": drop ? "dropped" : "expected", "namespace": space, "name": name,
                    "expectation": limits.map(expectationJSON), "former": old.map(expectationJSON),
                ])
            if successEvery != nil { await warnOfReaders((space, name), on: cluster) }
            guard old == nil,
                let job: LatchJob = try? await cluster.job(name, namespace: space), job.isUnused
            else { return }
            await cluster.warn(ofUnknown: (space, name))
        }
    }

    /// The cluster cannot know whose success the user expects.
    private func warnOfReaders(_ name: FullName, on cluster: LatchCluster) async {
        guard let terms: [LatchTerm] = try? await cluster.past(of: name)?.terms,
            Set(terms.map(\.isShared)).count > 1
        else { return }
        Console.complain(
            """
            latchctl: WARNING: the successes of its readers and writers all count. To notice that one \
            job no longer starts, give it a latch of its own with run --also.
            """)
    }

    private func list(_ all: [LatchJob]) {
        let jobs: [LatchJob] = all.filter { $0.expectation != nil }
        var table: Table = Table([("NAMESPACE", .left), ("NAME", .left), ("EXPECTED", .left)])
        for job in jobs { table.add(job.cells + [job.expectation.map(expectationText) ?? ""]) }
        telling.say(
            jobs.isEmpty ? "No expectations." : table.rendered(), ["jobs": jobs.map(\.json)])
    }
}

/// Reads a limit, or the length of a pause.
@Sendable func jobTime(_ text: String) throws -> Duration {
    let time: Duration = try TimeSpan.parse(text).duration
    guard time > .zero, time <= .seconds(400 * 86_400) else {
        throw ValidationError("It must be between 1ms and 400d.")
    }
    return time
}

extension ArgumentHelp {
    static func duration(_ text: String) -> Self { Self(text, valueName: "duration") }
}
