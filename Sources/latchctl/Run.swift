import ArgumentParser
import CommandGuard
import Foundation
import LatchClient
import LatchConsole

/// `latchctl run`.
struct Run: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Runs a command while it holds a latch, and never longer.",
        discussion: """
            latchctl waits for the latch, and then runs the command without a shell. It \
            renews its lease while the command runs, and leaves the latch at the end. If the latch is lost, all \
            processes of the command get SIGTERM and then SIGKILL. They end before another participant can hold the \
            latch. A second process, the guard, does this too, even if latchctl is stopped \
            or killed. If latchctl is killed, the guard then releases the latch.

            The command gets these environment variables: LATCHD_LATCH, LATCHD_NAMESPACE, LATCHD_PARTICIPANT, \
            LATCHD_TERM, LATCHCTL_ENDPOINTS, LATCHD_FENCING_TOKEN (send it to the protected resource, which must \
            refuse smaller ones), LATCHD_FENCING_TOKENS (those of the latch and of each --also, with spaces between \
            them), LATCHD_MODE (exclusive or shared), LATCHD_SLOT, LATCHD_SLOTS, and LATCHD_DEADLINE_FILE (a JSON file \
            with the time until which the latch is certainly held; every renewal replaces it).

            An operator (handover --drain, evict --drain) or a waiter with --preempt may ask the holder to drain. All \
            processes of the command then get SIGTERM, and latchctl keeps the latch until they have ended. If that \
            takes longer than the drain, the latch is lost. Give --no-preempt to a job that must finish.

            With --max-time, latchctl ends a command that has run that long as after a loss, and then releases the \
            latch. It exits with 118, also with --retry, and the history shows 118 whatever the command's own code is.

            With --slots, that many commands run at once, each in its own slot from 0 up. Each slot has its own tokens.

            With --min-interval, latchctl skips the command if a term of the latch began less than that long ago, even \
            if that command failed. The cluster measures this by its own time, which stands still while it has no \
            leader. So choose less than the period: 4m for every five minutes, 23h for daily. After a loss, --retry \
            waits for the end of the interval. latchctl checks the command before it asks for the latch, so a machine \
            that cannot run it leaves the interval to the others. To repeat a job by hand, add --extra to its line.

            latchctl passes the signals HUP, INT, QUIT, TERM, USR1, USR2 and WINCH on to the command's process group. \
            While it waits for the latch, the first four end latchctl. A run that they cut short is no success for \
            latchctl check, even with code 0. Half a second after the command's end, latchctl ends the processes that \
            it has left behind, and names them in a warning.

            With --kill-mode mixed, these signals and the SIGTERM of a drain go only to the command's first process. \
            Use it for a server that ends its own children, such as gunicorn or Celery. A loss and --max-time still \
            end all processes, and a terminal's keys reach all.

            On a terminal the command is part of the caller's job, as under flock. Ctrl-Z stops the renewals too, so \
            a job that stays stopped loses its latch. Without a terminal the command has its own process group.

            Examples:
              latchctl run --no-preempt nightly-report -- /usr/local/bin/report --all
              latchctl run --retry --kill-mode mixed --ttl 5s worker -- ./worker --queue mail
              latchctl run --no-preempt --if-free --max-time 2h backup -- rsync -a /srv /backup
              latchctl run --no-preempt --if-free --min-interval 23h --conflict-exit-code 0 --quiet report -- ./report
              latchctl run --slots 3 shards -- sh -c './worker --shard "$LATCHD_SLOT"'
              latchctl run --retry --priority 10 --preempt worker -- ./worker
              latchctl run --no-preempt accounts --also invoices -- ./settle
              latchctl run --no-preempt --shared catalog -- ./export
              latchctl run --no-preempt --wait 30s migrate -- sh -c './migrate --fence "$LATCHD_FENCING_TOKEN"'
              latchctl run --on-jeopardy 'pkill -USR1 -x worker' worker -- ./worker

            Exit status: that of the command, or 128 plus the number of the signal that ended the command or the \
            wait; 118 --max-time is over, 119 the latch was released at a drain, 120 --min-interval: skipped, 121 the \
            latch was lost, 122 the cluster did not answer or refused, 123 --if-free, --once: the latch is held or \
            paused, 124 --wait is over, 125 latchctl or its guard failed, 126 the command cannot be executed, 127 the \
            command was not found, 64 wrong usage.
            """)

    enum KillMode: String, CaseIterable, ExpressibleByArgument {
        case group
        case mixed
    }

    @OptionGroup var latch: LatchOptions
    @OptionGroup var cluster: ClusterOptions

    @Argument(
        parsing: .postTerminator,
        help: ArgumentHelp("The command and its arguments, after --.", valueName: "command"))
    var command: [String] = []

    @OptionGroup var participant: ParticipantOptions
    @OptionGroup var holding: HoldingOptions
    @OptionGroup var modes: ModeOptions

    @Option(
        help: ArgumentHelp(
            "The time that the lease lives after its last renewal, 200ms to 24h. Default: 10s.",
            valueName: "duration"),
        transform: TimeSpan.parse)
    var ttl: TimeSpan = TimeSpan(.seconds(10))

    @Option(
        help: ArgumentHelp(
            "The time from SIGTERM to SIGKILL after a loss or --max-time. Default: a quarter of the TTL, at most 10s.",
            valueName: "duration"),
        transform: TimeSpan.parse)
    var killGrace: TimeSpan?

    @Option(
        help: ArgumentHelp(
            "Whether signals and drains reach the command's children too (group), or only the command (mixed).",
            valueName: "mode"))
    var killMode: KillMode = .group

    @Flag(help: "If latchctl is killed, keep the latch for the rest of the TTL, for remote work.")
    var holdIfKilled: Bool = false

    @Option(
        help: ArgumentHelp(
            "End the command this long after its start, and exit with 118. 1ms to 400d. Default: no limit.",
            valueName: "duration"),
        transform: TimeSpan.parse)
    var maxTime: TimeSpan?

    @Option(
        help: ArgumentHelp(
            "The longest time to wait. Default: no limit for the latch, 5s for an answer of the cluster.",
            valueName: "duration"),
        transform: TimeSpan.parse)
    var wait: TimeSpan?

    @Flag(
        name: [.customLong("if-free"), .customLong("once")],
        help: "Do not wait: exit with 123 if the latch is held or paused. Like --wait 0s.")
    var ifFree = false

    @Option(
        help: ArgumentHelp(
            "Skip the command, and exit with 120, if a term of the latch began less than this long ago. At most 400d.",
            valueName: "duration"),
        transform: TimeSpan.parse)
    var minInterval: TimeSpan?

    @Flag(help: "An extra run: it ignores --min-interval and -E 0, and no interval counts from it.")
    var extra: Bool = false

    @Option(
        name: [.customShort("E"), .long],
        help: ArgumentHelp(
            "The exit status instead of 120, 123 and 124: the run was skipped, or the latch was busy. 0 to 255.",
            valueName: "code"))
    var conflictExitCode: Int32?

    @Flag(
        help:
            "Wait for the latch and run the command again after a loss or a drain, or if the cluster does not answer."
    )
    var retry = false

    @Option(
        help: ArgumentHelp(
            "A command to run when half of the TTL has passed without a renewal. Put words with spaces in quotes.",
            valueName: "command"))
    var onJeopardy: String?

    @Flag(name: .shortAndLong, help: "Print only errors on standard error.")
    var quiet = false

    private var budget: RunBudget { RunBudget(ttl: ttl.duration, killGrace: killGrace?.duration) }

    /// The user's options as rules.
    var rules: RunRules {
        let isWaiting = wait?.duration != .zero
        var rules = RunRules(
            budget: budget, wait: isWaiting ? wait?.duration : nil,
            isOnlyIfFree: ifFree || !isWaiting, isRetried: retry)
        rules.maxTime = maxTime?.duration
        rules.slots = holding.slots
        rules.mode = modes.mode
        rules.mode.endsWork = true
        rules.mode.isExtra = extra
        if !extra { rules.minimumInterval = minInterval?.duration ?? .zero }
        rules.sparesChildren = killMode == .mixed
        rules.holdsIfKilled = holdIfKilled
        // No other machine stands in for an extra run.
        rules.conflictCode = extra && conflictExitCode == 0 ? nil : conflictExitCode
        return rules
    }

    mutating func validate() throws {
        guard !command.isEmpty else {
            throw ValidationError("Name the command after --, as in: latchctl run NAME -- CMD ARG…")
        }
        guard ttl.duration <= .seconds(86_400) else {
            throw ValidationError("--ttl may be at most 24h, not \(ttl).")
        }
        if let objection = budget.objection { throw ValidationError(objection + ".") }
        if let minInterval, minInterval.duration > LatchCluster.longestInterval {
            throw ValidationError("--min-interval may be at most 400d, not \(minInterval).")
        }
        let limits: ClosedRange<Duration> = .milliseconds(1)...LatchCluster.longestInterval
        if let maxTime, !limits.contains(maxTime.duration) {
            throw ValidationError("--max-time must be between 1ms and 400d, not \(maxTime).")
        }
        if let code = conflictExitCode, !(0...255).contains(code) {
            throw ValidationError("--conflict-exit-code must be between 0 and 255, not \(code).")
        }
        if retry, rules.isOnlyIfFree {
            throw ValidationError(
                "--retry waits for the latch, and --if-free (--once, --wait 0s) does not. Use only one of them."
            )
        }
        try modes.check(
            name: latch.name, slots: holding.slots, hasInterval: rules.minimumInterval > .zero,
            isTry: rules.isOnlyIfFree)
        if let onJeopardy, (commandWords(onJeopardy) ?? []).isEmpty {
            throw ValidationError("--on-jeopardy is empty, or a quote in it is not closed.")
        }
    }

    func run() async throws {
        let code = await runCommand()
        Console.finishMentions(within: 1)
        RunSignals.dieIfInterrupted(code: code)
        throw ExitCode(code)
    }

    /// Runs the command, and returns the exit code. An error here is neither a usage error nor a
    /// result of the command.
    private func runCommand() async -> Int32 {
        do {
            #if !os(Linux)
            throw RunFailure(
                "latchctl run needs Linux, because its guard uses system calls that only Linux has"
            )
            #else
            var plan = RunSession.Plan(
                name: latch.name, participant: participant.makeName(), rules: rules,
                will: try cluster.will())
            (plan.namespace, plan.value) = (latch.namespace, holding.publish ?? "")
            plan.isNameUnique = participant.participant == nil
            plan.command = Array(rawArguments.suffix(command.count))
            plan.jeopardyCommand = onJeopardy.flatMap(commandWords) ?? []
            (plan.timeout, plan.isQuiet) = (cluster.timeout.duration, quiet)
            plan.explain = explain
            let cluster = try cluster.makeCluster(
                wait: rules.isOnlyIfFree ? nil : wait?.duration, workTime: budget.untilTerm,
                registers: !holdIfKilled)
            let code = try await RunSession(plan, cluster: cluster).run()
            await cluster.shutdown()
            return code
            #endif
        } catch {
            Console.mention("latchctl: \((error as? RunFailure)?.message ?? "\(error)")")
            return RunExit.failure
        }
    }
}
