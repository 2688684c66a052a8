import ArgumentParser
import LatchClient
import LatchConsole

/// `latchctl members ok-to-stop`.
struct OkToStop: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "ok-to-stop", abstract: "Says whether the cluster can spare these nodes now.",
        discussion: """
            The answer is yes if a majority of the voters is left that work and reach each other. It reserves \
            nothing, so name all nodes that you will stop together. On slow disks, the leader may stop only \
            if all TTLs outlast an election. It needs no right.

            Examples:
              latchctl members ok-to-stop 2
              latchctl members ok-to-stop 4 5 --wait 2m

            Exit status: 0 yes, 4 no or unknown, 3 a node is no member and the others may stop, 2 the cluster has no \
            working majority anyway or no node answered, 1 another failure.
            """)

    @Argument(help: ArgumentHelp("The numbers of the nodes.", valueName: "node"))
    var nodes: [UInt32]

    @Option(help: .duration("Wait so long for a yes."), transform: TimeSpan.parse)
    var wait: TimeSpan?

    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var output: OutputOptions

    func run() async throws {
        let question: MemberQuestion = MemberQuestion(
            wait: wait?.duration ?? .zero, goals: [.yes, .noMember],
            rule: { [nodes] in $0.judge(stopping: Set(nodes)) })
        try await question.answer(cluster, output)
    }
}

/// `latchctl members wait`.
struct AwaitMembers: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "wait", abstract: "Waits until a restart or a replacement is done.",
        discussion: """
            A node is done when it works and has caught up. A learner that is about to get a vote is done when it \
            votes. It needs no right.

            Examples:
              latchctl members wait
              latchctl members wait 3 --wait 5m

            Exit status: 0 done, 4 not done in time, 3 a node is still no member, 2 the cluster has no working \
            majority or no node answered, 1 another failure.
            """)

    @Argument(help: ArgumentHelp("The numbers of the nodes. Default: all.", valueName: "node"))
    var nodes: [UInt32] = []

    @Option(help: .duration("Give up after this time. Default: 1m."), transform: TimeSpan.parse)
    var wait: TimeSpan?

    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var output: OutputOptions

    func run() async throws {
        let question: MemberQuestion = MemberQuestion(
            wait: wait?.duration ?? .seconds(60), goals: [.yes],
            rule: { [nodes] in $0.judge(awaiting: Set(nodes)) })
        try await question.answer(cluster, output)
    }
}

/// Applies a rule to the cluster's status until its verdict is firm.
private struct MemberQuestion {
    typealias Verdict = ClusterStatus.Verdict

    /// In this time a node that stops is gone, a dead one is silent, and new links are up.
    static let settlingTime: Duration = .seconds(5)

    let wait: Duration
    /// The outcomes that end the wait.
    let goals: Set<Verdict.Outcome>
    let rule: @Sendable (ClusterStatus) -> Verdict

    func answer(_ options: ClusterOptions, _ output: OutputOptions) async throws {
        try await options.orInstalledNode().withCluster { cluster in
            let verdict: Verdict = try await firmVerdict(of: cluster)
            let text: String = verdict.lines.map { printable($0) }.joined(separator: "\n")
            output.show(
                text,
                [
                    "ok": verdict.outcome == .yes, "answer": verdict.outcome.rawValue,
                    "reason": verdict.lines.joined(separator: " "),
                ])
            switch verdict.outcome {
            case .yes: return
            case .noMajority, .noAnswer: throw Exit.unhealthy
            case .noMember: throw Exit.noMember
            case .no: throw Exit.notNow
            }
        }
    }

    /// A verdict that lets a caller go on must come twice. The write of the second look commits
    /// each change of the voters that the first one has seen.
    private func firmVerdict(of cluster: LatchCluster) async throws -> Verdict {
        let start: ContinuousClock.Instant = .now
        var first: (verdict: Verdict, seen: ContinuousClock.Instant)?
        var lateChanges: Int = 0
        while lateChanges < 4 {
            let asked: ContinuousClock.Instant = .now
            let status: ClusterStatus = try await cluster.statusAfterWrite()
            if status.certificateTrouble != nil { try status.requireAnswer() }
            let verdict: Verdict = rule(status)
            let isLate: Bool = start.duration(to: .now) >= wait
            let isGoal: Bool = goals.contains(verdict.outcome)
            if isLate, verdict.outcome == .no || verdict.outcome == .noAnswer { return verdict }
            let isDoubtful: Bool = verdict.outcome == .noMajority || !verdict.unasked.isEmpty
            if let known = first, known.verdict.outcome == verdict.outcome,
                known.verdict.unasked == verdict.unasked
            {
                let isFirm: Bool =
                    !isDoubtful || known.seen.duration(to: asked) >= Self.settlingTime
                if isFirm, isGoal || isLate { return verdict }
            } else {
                first = (verdict, ContinuousClock.now)
                if isLate { lateChanges += 1 }
            }
            if isDoubtful || !isGoal {
                try await Task.sleep(for: .milliseconds(300), clock: .continuous)
            }
        }
        return Verdict(outcome: .no, lines: ["Not now: the state of the nodes keeps changing."])
    }
}

extension Exit {
    fileprivate static let noMember: ExitCode = ExitCode(3)
    fileprivate static let notNow: ExitCode = ExitCode(4)
}
