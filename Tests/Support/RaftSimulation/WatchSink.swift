import LatchMachine
import LatchNode
import NIOCore
import RaftCore
import Sockets

/// The client's connection for one WatchLease (I40). The node must report each loss, each drain and
/// the end of the lease in the turn that applies it.
final class WatchSink: ReplySink, LeaseSink, @unchecked Sendable {
    let loop: any EventLoop
    let canAskElsewhere = true
    private let simulation: Simulation
    private let process: SimulatedProcess
    private let life: Int
    private let lease: LeaseID
    private let answer: AnswerSink
    private let onReport: (LeaseReport) -> Void
    private var shown: LeaseReport?
    /// Whether the node or the client has ended the watch.
    private var isEnded = false { didSet { if isEnded { answer.call.end() } } }

    init(
        _ simulation: Simulation, _ process: SimulatedProcess, _ lease: LeaseID,
        answer: AnswerSink, onReport: @escaping (LeaseReport) -> Void
    ) {
        self.simulation = simulation
        self.process = process
        life = process.life
        self.lease = lease
        self.answer = answer
        self.onReport = onReport
        loop = answer.loop
    }

    func complete(_ result: NodeResult) {
        answer.complete(result)
        guard case .lease(let report) = result, report.losses != nil else { return }
        shown = report
        simulation.follow(process, while: { [self] in !isEnded }, expectNews(upTo:))
        simulation.time.after(simulation.generator.draw(from: 0...3_000), leave)
    }

    func show(_ report: LeaseReport) {
        answer.call.judgeNews()
        guard !isEnded else { return }
        simulation.check { () throws(Violation) in
            try require(
                shown.map { report.index >= $0.index } == true, "I40 losses",
                "\(process.id) shows \(report) after \(String(describing: shown))")
            try simulation.truth.models.check(report, of: lease)
        }
        isEnded = report.losses == nil
        if isEnded || report.losses?.count != shown?.losses?.count {
            simulation.mark(isEnded ? .watchedEnd : .watchedLoss)
        }
        shown = report
        onReport(report)
    }

    func end(_ failure: NodeFailure) {
        answer.call.judge(failure)
        isEnded = true
    }

    private func leave() {
        guard !isEnded, process.life == life, let node = process.node else { return }
        answer.call.cancel()
        isEnded = true
        node.submit(.cancel(.lease(lease, self)), from: .unchecked)
    }

    /// I55: a request to a holder reaches its watch at once, unless it is over by then.
    private func expectDrains(at applied: UInt64) {
        func tokens(at index: UInt64) -> [UInt64] {
            simulation.truth.models[index].drains(of: lease).map(\.token)
        }
        guard let index = shown?.index, index < applied,
            !tokens(at: applied).allSatisfy(tokens(at: index).contains)
        else { return }
        simulation.after(Simulation.deliveryDelay, ifUndisturbed: process) { [self] in
            guard !isEnded, shown?.index == index else { return }
            simulation.fail(
                Violation("I55 drains", "\(process.id) hides a drain at \(applied) from \(lease)"))
        }
    }

    private func expectNews(upTo applied: UInt64) {
        expectDrains(at: applied)
        let count = simulation.truth.models.losses(of: lease, at: applied).map { UInt64($0.count) }
        guard shown?.losses?.count != count else { return }
        simulation.after(Simulation.deliveryDelay, ifUndisturbed: process) { [self] in
            guard !isEnded, shown?.losses?.count ?? 0 < count ?? .max else { return }
            simulation.fail(
                Violation(
                    "I40 losses",
                    "\(process.id) has applied \(applied), and does not tell the watch of lease "
                        + "\(lease), which knows \(String(describing: shown))"))
        }
    }
}
