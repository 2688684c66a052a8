import LatchMachine
import LatchNode
import RaftCore

// I17 at the node: its duties to the subscribers, even if no client listens any more.

extension Simulation {
    /// Checks the subscribers after a snapshot has replaced the state machine. Each one must soon
    /// have all frames up to now, or an end of its stream.
    func expectStreamsToResume(at process: SimulatedProcess, _ node: LatchNode) {
        process.restoring = nil
        process.restoredAt = node.machine.lastApplied
        process.sinks.removeAll { $0.isEnded }
        let owed = process.sinks.compactMap { sink in
            sink.stream.map { (sink: sink, last: node.machine.lastResponseID(of: $0)) }
        }
        guard !owed.isEmpty else { return }
        after(60, ifUndisturbed: process) { [self] in
            check { () throws(Violation) in
                for (sink, last) in owed where !sink.isEnded {
                    let has = sink.lastResponseID ?? .max
                    try require(
                        sink.gap == nil && last.map { has >= $0 } == true, "I17 event streams",
                        "\(process.id) installs a snapshot and leaves a subscriber at frame "
                            + "\(has) of \(last ?? 0) \(sink.gap ?? "")")
                }
            }
        }
    }
}
