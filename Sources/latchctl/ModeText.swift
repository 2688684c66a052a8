import CommandGuard
import ConsoleOutput
import LatchClient

extension LatchInfo.Mode {
    /// The mode for people. Empty if it is the ordinary one.
    var words: [String] {
        let words: [String?] = [
            isShared ? "reader" : nil, priority != 0 ? "priority \(priority)" : nil,
            preempts ? "preempts" : nil, groupSize > 0 ? "group of \(groupSize)" : nil,
        ]
        return words.compactMap { $0 }
    }
}

extension LatchInfo {
    /// Returns the mode of the participant at a position of the queue, and whether it drains.
    func modeWords(at place: Int) -> [String] {
        let isDraining = drains.contains { $0.slot == holder(at: place)?.slot }
        return mode(at: place).words + (isDraining ? ["draining"] : [])
    }

    /// Returns the name of the participant at a position of the queue, with its mode.
    func label(at place: Int) -> String {
        let name = place < participants.count ? participants[place] : holder(at: place)?.name
        let words = modeWords(at: place).joined(separator: ", ")
        return printable(name ?? "") + (words.isEmpty ? "" : " (\(words))")
    }

    /// The waiting participants with their modes.
    var waitingLabels: [String] { waiting.indices.map { label(at: $0) } }

    /// The running drains and a pause of the priorities, as clauses.
    var modeNotes: [String] {
        let asked = drains.map { drain in
            "\(printable(holder(ofSlot: drain.slot)?.name ?? "")) is asked to drain: \(drain.words)"
        }
        guard priorityPause > .zero else { return asked }
        return asked + [
            "priorities are paused for \(readable(priorityPause)), because preferred holders failed again and again"
        ]
    }

    /// The participants whose mode is not the ordinary one. Nil if there is none.
    var modesJSON: [JSONObject]? {
        let places = participants.indices.filter { !mode(at: $0).words.isEmpty }
        guard !places.isEmpty else { return nil }
        return places.map { place in
            let mode = mode(at: place)
            return [
                "place": place + 1, "name": participants[place],
                "shared": mode.isShared ? true : nil,
                "priority": mode.priority != 0 ? mode.priority : nil,
                "preempts": mode.preempts ? true : nil,
                "group_size": mode.groupSize > 0 ? mode.groupSize : nil,
            ]
        }
    }

    var drainsJSON: [JSONObject]? { drains.isEmpty ? nil : drains.map { $0.json() } }
}

extension Drain {
    func json(event: String? = nil) -> JSONObject {
        [
            "event": event, "slot": slot, "fencing_token": String(fencingToken),
            "kind": kind == .handOver ? "hand-over" : kind.rawValue, "successor": successor,
            "remaining_ms": milliseconds(remaining),
        ]
    }
}

extension LatchTerm.DrainEnd {
    var json: String { self == .inTime ? "in-time" : rawValue }
    var words: String { self == .inTime ? "in time" : rawValue }
}
