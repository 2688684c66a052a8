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
            and reports no failure.

            Examples:
              latchctl expect report --success-every 25h --max-held 2h
              latchctl expect scheduler --held
              latchctl expect report --drop
              latchctl expect

            Exit codes: 0 done, 1 the cluster refused or did not answer.
            """)

    @Argument(help: "The name of the latch. Without it, latchctl lists the expectations.")
    var name: String?

    @Option(help: "The namespace of the latch. A list has all by default.")
    var namespace: String?

    @Option(help: .duration("The longest time without a success."), transform: jobTime)
    var successEvery: Duration?

    @Option(help: .duration("The longest time for one holder."), transform: jobTime)
    var maxHeld: Duration?

    @Flag(help: "The latch must have a holder.")
    var held: Bool = false

    @Option(help: .duration("The longest gap for --held. Default: 30s."), transform: jobTime)
    var grace: Duration?

    @Flag(help: "Remove the expectation.")
    var drop: Bool = false

    @OptionGroup var cluster: ClusterOptions
    @OptionGroup var telling: TellingOptions

    private var limits: LatchJob.Expectation? {
        guard held || successEvery != nil || maxHeld != nil else { return nil }
        return (successEvery, maxHeld, held ? grace ?? .seconds(30) : nil)
    }

    func validate() throws {
        if grace != nil, !held { throw ValidationError("--grace needs --held.") }
        if name == nil, drop || limits != nil { throw ValidationError("Name the latch.") }
        if name != nil, drop == (limits != nil) {
            throw ValidationError(
                "Give either limits (--success-every, --max-held, --held) or --drop.")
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
        }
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
