import ArgumentParser
import LatchClient
import LatchConsole

/// `latchctl watch`.
struct Watch: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Prints the state of a latch now and after every change.",
        discussion: """
            When a node fails, latchctl continues with another one. The states go to standard output, and reports \
            about the connection to standard error. If the latch does not exist yet, latchctl waits for it. Ctrl-C \
            ends the watch.

            Examples:
              latchctl watch nightly-report
              latchctl watch nightly-report --json | jq --unbuffered -r .latch.holder

            Exit status: 0 ended by Ctrl-C or SIGTERM, 1 the watch could not start.
            """)

    @OptionGroup var latch: LatchOptions
    @OptionGroup var cluster: ClusterOptions

    @Flag(help: "Print each state as one line of JSON.")
    var json = false

    func run() async throws {
        let interrupts = Interrupts()
        try await cluster.withCluster { cluster in
            let observations = try cluster.observe(latch.name, namespace: latch.namespace)
            try await interrupts.run { () -> LatchInfo? in
                var latest: LatchInfo?
                for try await observation in observations { show(observation, after: &latest) }
                return latest
            }
        }
    }

    /// Prints the news of an observation: an interruption, a gap, and the state if it is new.
    private func show(_ observation: LatchObservation, after latest: inout LatchInfo?) {
        if let reason = observation.interruption {
            tell(
                "(\(reason); continuing with another node)",
                ["event": "interrupted", "reason": reason])
        }
        if observation.isReset {
            tell("(changes may have been missed)", ["event": "resynchronized"])
        }
        let state =
            observation.latch
            ?? LatchInfo(
                namespace: latch.namespace, name: latch.name, term: 0, holder: nil,
                participants: [], fencingToken: 0, index: observation.index)
        guard latest?.shows(state) != true else { return }
        if latest == nil, observation.latch == nil, !json {
            Console.complain("latchctl: \(noLatch((latch.namespace, latch.name))) Waiting for it.")
        }
        latest = state
        Console.say(json ? watchJSON(state).text(pretty: false) : watchText(state, .output))
    }

    /// Reports something about the connection.
    private func tell(_ line: String, _ value: JSONObject) {
        guard json else { return Console.complain(Paint.complaints(line, .doubtful)) }
        Console.say(value.text(pretty: false))
    }
}

func watchJSON(_ latch: LatchInfo) -> JSONObject { ["event": "state", "latch": latch.json] }

/// Returns the state of a watched latch as one line.
func watchText(_ latch: LatchInfo, _ paint: Paint = .none) -> String {
    let token = latch.fencingToken.map { "token \($0)" } ?? "token unknown"
    let waiting = latch.waitingLabels
    let line = waiting.isEmpty ? "nobody waits" : "waiting: " + waiting.joined(separator: ", ")
    let pause: [String] = latch.pause.map { [$0.description] } ?? []
    let queue = ([line] + latch.modeNotes + pause).joined(separator: "  ")
    guard latch.holder != nil else {
        return "term \(latch.term)  " + paint("nobody holds it", .doubtful)
            + (pause.isEmpty && waiting.isEmpty ? "" : "  \(queue)")
    }
    guard latch.slots == 1 else {
        let holders = latch.holders.enumerated().map { place, holder in
            let value = holder.value.isEmpty ? "" : ", published: \(printable(holder.value))"
            let slot = latch.isShared ? "" : "slot \(holder.slot): "
            return "\(slot)\(paint(latch.label(at: place), .good)) "
                + "(term \(holder.term), token \(holder.fencingToken)\(value))"
        }
        let count =
            latch.isShared
            ? counted(holders.count, "reader", "readers")
            : "\(holders.count) of \(latch.slots) slots held"
        return "\(count)  \(holders.joined(separator: "  "))  \(queue)"
    }
    let held = paint("held by \(latch.label(at: 0))", .good)
    let value = latch.value.isEmpty ? "" : "  published: \(printable(latch.value))"
    return "term \(latch.term)  \(token)  \(held)  \(queue)\(value)"
}
