import ArgumentParser
import LatchClient

/// The options for the mode in which `run` and `hold` take a latch.
struct ModeOptions: ParsableArguments {
    @Flag(help: "Hold the latch as a reader: together with other readers, and never with a writer.")
    var shared = false

    @Option(
        help: ArgumentHelp(
            "A further latch to hold at the same time: all or none. Repeat it for up to 64 latches in all.",
            valueName: "name"))
    var also: [String] = []

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "Wait before all participants of lower priority. It may be negative.",
            valueName: "number"))
    var priority: Int32 = 0

    @Flag(help: "Ask a holder of lower priority to finish its work and release the latch.")
    var preempt = false

    @Flag(help: "Refuse preemption: a waiter with --preempt has to wait for the release.")
    var noPreempt: Bool = false

    @Option(
        help: ArgumentHelp(
            "The time that --preempt gives the holder, 1ms to 24h. Default: 30s.",
            valueName: "duration"),
        transform: TimeSpan.parse)
    var drain: TimeSpan?

    var mode: ParticipationMode {
        ParticipationMode(
            shared: shared, priority: Int(priority),
            preempt: preempt ? drain?.duration ?? LatchCluster.defaultDrain : nil, also: also,
            preemptible: !noPreempt)
    }

    /// Throws if the options make no sense together with the others of the verb.
    func check(name: String, slots: Int, hasInterval: Bool = false, isTry: Bool = false) throws {
        try checkDrain(drain)
        if drain != nil, !preempt {
            throw ValidationError(
                "--drain is the time that --preempt gives the holder, so it needs --preempt.")
        }
        if preempt, isTry {
            throw ValidationError(
                "--preempt waits for the holder, and --if-free (--once, --wait 0s) does not. Use only one of them."
            )
        }
        if preempt, hasInterval {
            throw ValidationError(
                "--preempt does not go with --min-interval: it could end a run, and then be skipped."
            )
        }
        let others = [
            ("--slots", slots > 1), ("--priority", priority != 0), ("--preempt", preempt),
            ("--min-interval", hasInterval),
        ]
        if let other = others.first(where: { $0.1 })?.0, shared || !also.isEmpty {
            throw ValidationError(
                shared
                    ? "--shared does not go with \(other): readers hold together, in the order of their arrival."
                    : "--also does not go with \(other): a group takes whole latches, in the order of its arrival."
            )
        }
        guard also.count < 64 else {
            throw ValidationError("--also allows 64 latches in all, not \(also.count + 1).")
        }
        // Compare the bytes, as the servers do: `==` also accepts equivalent spellings.
        var names: Set<[UInt8]> = [Array(name.utf8)]
        for other in also {
            guard !other.isEmpty else { throw ValidationError("--also is empty.") }
            guard names.insert(Array(other.utf8)).inserted else {
                throw ValidationError("--also names the latch \(quoted(other)) a second time.")
            }
        }
    }
}

/// Throws if the cluster would refuse this time for a drain.
func checkDrain(_ drain: TimeSpan?) throws {
    guard let drain, !(.milliseconds(1) ... .seconds(86_400)).contains(drain.duration) else {
        return
    }
    throw ValidationError("--drain must be between 1ms and 24h, not \(drain).")
}
