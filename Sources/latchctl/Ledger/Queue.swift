import ArgumentParser
import LatchClient
import LatchConsole

/// `latchctl queue`.
struct Queue: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Lists the participants of a latch, in order.",
        discussion: """
            Examples:
              latchctl queue nightly-report
              latchctl queue nightly-report --json | jq -r '.participants[1].name'

            Exit status: 0 found, 4 there is no such latch, 1 no answer.
            """)

    @OptionGroup var latch: LatchOptions
    @OptionGroup var cluster: ClusterOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await cluster.withCluster { cluster in
            let info = try await cluster.latch(latch.name, namespace: latch.namespace)
            output.show(queueText(info, .output), queueJSON(info))
        }
    }
}

/// Returns the queue as text for the user.
func queueText(_ latch: LatchInfo, _ paint: Paint = .none) -> String {
    guard !latch.participants.isEmpty else { return "Nobody takes part." }
    var table = Table([
        ("PLACE", .right), ("PARTICIPANT", .left), ("SESSION", .right), ("STATE", .left),
    ])
    for (place, participant) in latch.participants.enumerated() {
        let session = latch.session(at: place).map(String.init) ?? "-"
        let holder = latch.holder(at: place)
        let state = holder.map {
            "holds\(latch.slots > 1 && !latch.isShared ? " slot \($0.slot)" : ""), token \($0.fencingToken)"
        }
        let wait: String = latch.pause == nil ? "waits" : "waits in a pause"
        let words = ([state ?? wait] + latch.modeWords(at: place)).joined(separator: ", ")
        table.add(
            [
                holder == nil ? String(place + 1 - latch.holders.count) : "-", participant, session,
                words,
            ],
            tones: holder == nil ? [:] : [3: .good])
    }
    return table.rendered(paint)
}

func queueJSON(_ latch: LatchInfo) -> JSONObject {
    let participants = latch.participants.enumerated().map { place, name -> JSONObject in
        let holder = latch.slots > 1 ? latch.holder(at: place) : nil
        return [
            "place": place + 1, "name": name, "holds": place < latch.holders.count,
            "slot": holder?.slot, "fencing_token": holder.map { String($0.fencingToken) },
            "session_id": latch.session(at: place).map { String($0) },
        ]
    }
    return [
        "namespace": latch.namespace, "name": latch.name, "index": latch.index,
        "participants": participants, "slots": latch.slots > 1 ? latch.slots : nil,
        "shared": latch.isShared ? true : nil, "modes": latch.modesJSON, "drains": latch.drainsJSON,
    ]
}
