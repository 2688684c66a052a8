import ArgumentParser
import LatchClient

/// `latchctl get`.
struct Get: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Shows one latch: its holder, token, published text and waiting participants.",
        discussion: """
            The answer contains every change that was acknowledged before the question. A latch with several slots \
            or with readers shows all its holders. Modes, running drains, a pause and an expectation are shown too.

            Examples:
              latchctl get nightly-report
              latchctl get nightly-report --json | jq -r .holder

            Exit status: 0 found, 4 there is no such latch, 1 no answer.
            """)

    @OptionGroup var latch: LatchOptions
    @OptionGroup var cluster: ClusterOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await cluster.withCluster { cluster in
            let info = try await cluster.latch(latch.name, namespace: latch.namespace)
            let job: LatchJob? = try await unlessTooOld {
                try await cluster.job(latch.name, namespace: latch.namespace)
            }
            output.show(latchText(info, job), info.json(with: job))
        }
    }
}

/// Returns one latch as text for the user.
func latchText(_ latch: LatchInfo, _ job: LatchJob? = nil) -> String {
    var lines = [
        "name       \(printable(latch.name))",
        "namespace  \(printable(latch.namespace))",
    ]
    if latch.slots > 1, latch.holder != nil || !latch.isShared {
        if !latch.isShared {
            lines.append("slots      \(latch.holders.count) of \(latch.slots) held")
        }
        for (place, holder) in latch.holders.enumerated() {
            let value = holder.value.isEmpty ? "" : ", value \(printable(holder.value))"
            let slot = latch.isShared ? "" : "slot \(holder.slot): "
            lines.append(
                "\(place == 0 ? "holders" : "       ")    \(slot)\(latch.label(at: place)), "
                    + "token \(holder.fencingToken), term \(holder.term)\(value)")
        }
        lines.append("index      \(latch.index)")
    } else {
        lines += [
            "holder     \(latch.holder == nil ? "nobody" : latch.label(at: 0))",
            "token      \(latch.fencingToken.map(String.init) ?? "unknown")",
            "term       \(latch.term)",
            "index      \(latch.index)",
        ]
        if let revision = latch.createRevision {
            lines.append("revision   \(revision) (the create revision of the holder's key)")
        }
        if !latch.value.isEmpty { lines.append("value      \(printable(latch.value))") }
    }
    let waiting = latch.waitingLabels
    if waiting.isEmpty {
        lines.append("waiting    nobody")
    } else {
        for (place, participant) in waiting.enumerated() {
            let title = place == 0 ? "waiting  " : "         "
            lines.append("\(title)  \(place + 1). \(participant)")
        }
    }
    if let time: Duration = latch.heldFor { lines.append("held       \(readable(time))") }
    lines += latch.modeNotes.map { "note       \($0)" }
    if let pause: LatchPause = latch.pause { lines.append("note       \(pause)") }
    lines += job?.notes.map { "\($0.title.lowercased())   \($0.text)" } ?? []
    return lines.joined(separator: "\n")
}
