import LatchMachine
import LatchNode
import NIOCore
import RaftCore
import Sockets

/// A program that watches one latch through different nodes, one after the other (I25).
///
/// Its views must never go back and never be older than its question. Each view must show the true
/// state at its index, and no term may be missing that the ledger can hold.
final class SimulatedObserver {
    private let simulation: Simulation
    private let name: PrimitiveName
    private let caller: Caller
    var attached: (process: SimulatedProcess, life: Int, sink: Sink)?
    /// The log index of the newest view, from any node.
    private var lastIndex: UInt64 = 0
    private var lastToken: UInt64 = 0
    private(set) var lastState: LatchState?

    init(_ simulation: Simulation, of name: PrimitiveName) {
        self.simulation = simulation
        self.name = name
        caller = simulation.caller(ofClient: 0)
    }

    func schedule() {
        simulation.time.after(simulation.generator.draw(from: 10...80)) { [self] in
            schedule()
            tend()
        }
    }

    /// Returns whether the observer has seen the latch in this state.
    func knows(_ state: LatchState?) -> Bool { attached != nil && lastState == state }

    private func tend() {
        if let attached {
            let isGone = attached.process.life != attached.life || !attached.process.isAlive
            guard isGone || attached.sink.isEnded || wantsToLeave(attached.sink) else {
                return expectNews(from: attached.process, on: attached.sink)
            }
        }
        move(to: simulation.server())
    }

    private var isPatient: Bool { simulation.options.clients.areObserversPatient }

    private func wantsToLeave(_ sink: Sink) -> Bool {
        // A cluster at rest may never reach a future index.
        simulation.areFaultsOver
            ? sink.minimumIndex > simulation.observer.commitIndex.rawValue
            : simulation.generator.happens(permille: isPatient ? 10 : 100)
    }

    /// A node that has applied a change of the latch must show it within a few turns.
    private func expectNews(from process: SimulatedProcess, on sink: Sink) {
        guard sink.hasView, process.isRunning, let applied = process.node?.machine.lastApplied
        else { return }
        let index = simulation.truth.lastChange(of: name, upTo: applied)
        guard lastIndex < index else { return }
        simulation.after(30, ifUndisturbed: process) { [self] in
            guard !sink.isLeft, !sink.isEnded, lastIndex < index else { return }
            simulation.fail(
                Violation(
                    "I25 observers", "\(process.id) does not show \(name) as it is at \(index)"))
        }
    }

    /// Leaves the present node, and asks another one.
    func move(to process: SimulatedProcess) {
        if let attached {
            attached.sink.isLeft = true
            if attached.process.life == attached.life, attached.process.isAlive {
                attached.sink.call.cancel()
                attached.process.node?.submit(
                    .cancel(.observer(name, attached.sink)), from: caller)
            }
            self.attached = nil
            simulation.mark(.observedElsewhere)
        }
        guard process.isAlive, let node = process.node, let edge = process.edge else { return }
        // A node that was restarted, stopped or cut off may know less, and must detect that.
        let committed = simulation.observer.commitIndex.rawValue
        let isAhead =
            isPatient && !simulation.areFaultsOver && simulation.generator.happens(permille: 300)
        let wanted = isAhead ? committed + 10 : lastIndex
        let minimum = max(wanted, committed)
        let call = GivenCall(.observe(name), to: process, by: caller, in: simulation)
        let sink = Sink(simulation, call, loop: edge, minimumIndex: minimum) {
            [self] view, index, sink in
            simulation.check { () throws(Violation) in
                try take(view, index, on: sink, of: process)
            }
        }
        if node.machine.lastApplied < wanted { simulation.mark(.observedWhenApplied) }
        attached = (process, process.life, sink)
        node.submit(.observe(name, minimumIndex: wanted, sink), from: caller)
        simulation.submit(to: process, .localView(name), as: caller)
    }

    private func take(
        _ view: LatchView?, _ index: UInt64, on sink: Sink, of process: SimulatedProcess
    ) throws(Violation) {
        guard !sink.isLeft else { return }
        try require(
            index >= lastIndex && index >= sink.minimumIndex, "I25 observers",
            "\(process.id) shows \(name) at \(index) to somebody who has seen \(lastIndex) and must "
                + "see at least \(sink.minimumIndex)")
        try simulation.truth.check(view, of: name, at: index)
        simulation.mark(.observed)
        if view == nil, lastState != nil { simulation.mark(.observedDeletion) }
        if process.restoredAt > 0, index >= process.restoredAt {
            simulation.mark(.observedAfterInstall)
        }
        if let view { try checkTerms(view, index) }
        lastIndex = index
        lastState = view?.state
        lastToken = max(lastToken, view?.state.fencingToken ?? 0)
    }

    /// Checks that all terms after the newest known one are in the view, unless the ledger has
    /// dropped them because there were too many.
    private func checkTerms(_ view: LatchView, _ index: UInt64) throws(Violation) {
        guard !simulation.truth.ledgers.semaphores.contains(name) else { return }
        let known = simulation.truth.ledgers.tokens(of: name, after: lastToken, at: index)
        let shown = view.ledger.map(\.fencingToken).filter { $0 > lastToken }
        try require(
            known.suffix(shown.count) == shown[...]
                && (shown.count == known.count || view.ledger.count == 64),
            "I25 observers", "\(name) at \(index): terms \(known) began, \(shown) are shown")
    }

    final class Sink: ObserverSink, @unchecked Sendable {
        let loop: any EventLoop
        let minimumIndex: UInt64
        /// Whether the observer has moved to another node.
        var isLeft = false { didSet { call.end() } }
        private(set) var isEnded = false
        private(set) var hasView = false
        private let simulation: Simulation
        let call: GivenCall
        private let onShow: (LatchView?, UInt64, Sink) -> Void

        init(
            _ simulation: Simulation, _ call: GivenCall, loop: any EventLoop, minimumIndex: UInt64,
            onShow: @escaping (LatchView?, UInt64, Sink) -> Void
        ) {
            self.simulation = simulation
            self.call = call
            self.loop = loop
            self.minimumIndex = minimumIndex
            self.onShow = onShow
        }

        func show(_ view: LatchView?, index: UInt64) {
            if !hasView { call.judgeService() }
            call.judgeView(at: index)
            hasView = true
            onShow(view, index, self)
        }
        func end(_ failure: NodeFailure) {
            call.judge(failure)
            isEnded = true
            if case .denied = failure { simulation.mark(.dismissedObserver) }
        }
    }
}
