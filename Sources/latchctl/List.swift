import ArgumentParser
import Foundation
import LatchClient
import LatchConsole

/// `latchctl list`.
struct List: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Lists latches with their holders and the number of waiting participants.",
        discussion: """
            A latch with several slots or with readers has one line for each holder. MODE is the mode of the holder. \
            HELD is the time of the oldest holder. STATE names a pause or violations, which latchctl check explains.

            Examples:
              latchctl list
              latchctl list --prefix billing- --namespace default
              latchctl list --json | jq -r '.latches[] | select(.holder) | .name'

            Exit status: 0 listed, 1 no answer.
            """)

    @OptionGroup var cluster: ClusterOptions

    @Option(help: "List only names that start with this text.")
    var prefix: String = ""

    @Option(help: "List only this namespace. Default: all.")
    var namespace: String?

    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await cluster.withCluster { cluster in
            let latches = try await cluster.allLatches(namespace: namespace, prefix: prefix)
            let jobs: [LatchJob] =
                try await unlessTooOld {
                    try await cluster.jobs(namespace: namespace, prefix: prefix)
                } ?? []
            let part: String? = try await cluster.partialView(
                namespace: namespace, prefix: prefix, "listed")
            output.show(
                latches.isEmpty ? "No latches." : listText(latches, .output, jobs: jobs),
                [
                    "latches": zip(latches, match(jobs, to: latches)).map { $0.json(with: $1) },
                    "incomplete": part,
                ])
            // A line on each call would make cron send mail.
            if let part, !output.json, latches.isEmpty || isatty(2) == 1 { Console.complain(part) }
        }
    }
}

/// Returns the list as text for the user.
func listText(_ latches: [LatchInfo], _ paint: Paint = .none, jobs: [LatchJob] = []) -> String {
    var columns: [(title: String, alignment: Table.Alignment)] = [
        ("NAMESPACE", .left), ("NAME", .left), ("HOLDER", .left), ("WAITING", .right),
        ("TERM", .right), ("TOKEN", .right),
    ]
    let hasModes = latches.contains { latch in
        latch.holders.indices.contains { !latch.modeWords(at: $0).isEmpty }
    }
    if hasModes { columns.append(("MODE", .left)) }
    if latches.contains(where: { $0.slots > 1 && !$0.holders.isEmpty && !$0.isShared }) {
        columns.append(("SLOT", .left))
    }
    let states: [String] = zip(latches, match(jobs, to: latches)).map { latch, job in
        let kinds: [String] = job?.violations.map(\.kind) ?? []
        guard kinds.isEmpty else { return "VIOLATED: " + kinds.joined(separator: ", ") }
        return latch.pause == nil ? "" : "paused"
    }
    let (width, hasStates): (Int, Bool) = (columns.count, !states.allSatisfy(\.isEmpty))
    if hasStates || latches.contains(where: { $0.heldFor != nil }) {
        columns += [("HELD", .right)] + (hasStates ? [("STATE", .left)] : [])
    }
    var table = Table(columns)
    for (latch, state) in zip(latches, states) {
        func whole(_ cells: [String]) -> [String] {
            cells + Array(repeating: "", count: width - cells.count)
                + [latch.heldFor.map { readable($0) } ?? "-", state]
        }
        let names = [latch.namespace.isEmpty ? "\"\"" : latch.namespace, latch.name]
        let waiting = String(latch.waiting.count)
        func mode(_ place: Int) -> [String] {
            hasModes ? [latch.modeWords(at: place).joined(separator: ", ")] : []
        }
        guard latch.slots > 1, !latch.holders.isEmpty else {
            let token = latch.fencingToken.map { String($0) } ?? "-"
            let cells = [latch.holder ?? "-", waiting, String(latch.term), token]
            table.add(whole(names + cells + mode(0)), tones: latch.holder == nil ? [:] : [2: .good])
            continue
        }
        for (row, holder) in latch.holders.enumerated() {
            let cells = [
                holder.name, row == 0 ? waiting : "", String(holder.term),
                String(holder.fencingToken),
            ]
            let slot = latch.isShared ? [] : ["\(holder.slot) (of \(latch.slots) slots)"]
            let own: [String] = names + cells + mode(row) + slot
            table.add(row == 0 ? whole(own) : own, tones: [2: .good])
        }
    }
    return table.rendered(paint)
}
