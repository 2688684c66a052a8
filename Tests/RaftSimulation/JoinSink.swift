import LatchMachine
import LatchNode
import NIOCore
import RaftCore
import Sockets

/// The client's connection for one Join of `latchd.v1` (I25).
///
/// The node must show the latch together with the answer, and then after every change.
final class JoinSink: PlaceSink, @unchecked Sendable {
    let loop: any EventLoop
    let canAskElsewhere = true
    private let simulation: Simulation
    private let process: SimulatedProcess
    private let life: Int
    let interest: Interest
    private var name: PrimitiveName { interest.latch }
    private let answer: AnswerSink
    /// The index of the entry that joined the latch. Nil until the answer says that it did.
    private var joinedAt: UInt64?
    /// The index of the newest view.
    private var shownAt: UInt64 = 0
    /// Whether the node or the client has ended the observation.
    private var isEnded = false

    init(
        _ simulation: Simulation, _ process: SimulatedProcess, _ interest: Interest,
        answer: AnswerSink
    ) {
        self.simulation = simulation
        self.process = process
        life = process.life
        self.interest = interest
        self.answer = answer
        loop = answer.loop
    }

    func complete(_ result: NodeResult) {
        answer.complete(result)
        guard case .answer(.latched, let index) = result else { return }
        joinedAt = index
        simulation.time.after(0) { [self] in checkProgress(to: index) }
        simulation.time.after(simulation.generator.draw(from: 0...500)) { [self] in leave() }
    }

    func show(_ place: Place, index: UInt64) {
        guard !isEnded else { return }
        simulation.check { () throws(Violation) in
            try require(
                joinedAt.map { index >= max($0, shownAt) } == true, "I25 observers",
                "\(process.id) shows \(name) at \(index) to a participant who joined at "
                    + "\(joinedAt ?? 0) and has seen \(shownAt)")
        }
        shownAt = index
        isEnded = interest.isLast(place)
    }

    func end(_ failure: NodeFailure) { isEnded = true }

    /// Stops to observe. All that the node has applied by now must be shown before.
    private func leave() {
        guard process.life == life, process.isRunning, let node = process.node else { return }
        // A delivery may begin 5 ms late.
        simulation.after(10, ifUndisturbed: process) { [self] in
            isEnded = true
            simulation.mark(.observedAfterJoin)
            node.submit(.stopFollowing(self), from: .unchecked)
        }
    }

    private func checkProgress(to index: UInt64) {
        guard !isEnded else { return }
        simulation.check { () throws(Violation) in
            let change = simulation.truth.lastChange(of: name, upTo: index)
            try require(
                shownAt >= change, "I25 observers",
                "\(process.id) has applied \(index) and shows a participant \(name) at \(shownAt), it "
                    + "changed at \(change)")
        }
    }
}
