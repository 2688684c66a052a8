import LatchMachine
import LatchNode
import NIOCore
import RaftCore
import Sockets

/// The client's connection for one Join or Acquire of `latchd.v1` (I25).
///
/// The node must show the place together with the answer. It must tell the holder, the next in line
/// and a participant that is gone in the turn of the change. Other positions may take a second.
final class JoinSink: PlaceSink, @unchecked Sendable {
    let loop: any EventLoop
    let canAskElsewhere = true
    let interest: Interest
    private let simulation: Simulation
    private let process: SimulatedProcess
    private let life: Int
    private let answer: AnswerSink
    private let onPlace: (Place, UInt64) -> Void
    /// The answer that put the participant into the latch, and its index.
    private var joined: (answer: Answer, index: UInt64)?
    /// The newest place, and its index.
    private var shown: (place: Place, index: UInt64)?
    /// Whether the node or the client has ended the reports.
    private var isEnded = false { didSet { if isEnded { answer.call.end() } } }

    /// One second on a clock that is 5 % slow, and the delays of a timer and a delivery.
    private static let positionDelay: UInt64 = 1_100

    init(
        _ simulation: Simulation, _ process: SimulatedProcess, _ interest: Interest,
        answer: AnswerSink, onPlace: @escaping (Place, UInt64) -> Void
    ) {
        self.simulation = simulation
        self.process = process
        life = process.life
        self.interest = interest
        self.answer = answer
        self.onPlace = onPlace
        loop = answer.loop
    }

    func complete(_ result: NodeResult) {
        answer.complete(result)
        guard case .answer(let answer, let index) = result else { return }
        if case .refused = answer { return }
        joined = (answer, index)
        simulation.time.after(0) { [self] in
            expect(shown != nil, "is answered at \(index) without its place")
        }
        simulation.follow(process, while: { [self] in !isEnded }, expectNews(upTo:))
        let isPatient = simulation.generator.happens(permille: 300) || interest.groupSize > 1
        simulation.time.after(simulation.generator.draw(from: 0...(isPatient ? 3_000 : 500)), leave)
    }

    func show(_ place: Place, index: UInt64) {
        answer.call.judgeNews()
        guard !isEnded else { return }
        expect(
            joined.map { index >= max($0.index, shown?.index ?? 0) } == true,
            "is shown a place at \(index), before its join or before its last place")
        if shown == nil, case .placed(let reported)? = joined?.answer {
            // The model has checked the answer.
            expect(place == reported, "is answered with \(reported), and shown \(place)")
        } else {
            check(place, at: index)
        }
        if shown != nil, case .queued(let position) = place.standing {
            simulation.mark(position == 1 ? .toldNext : .toldPosition)
        }
        if let shown, shown.place.pause != place.pause {
            if case .queued = place.standing { simulation.mark(.toldPause) }
            if case .holding = place.standing { simulation.mark(.toldGrantAfterPause) }
        }
        shown = (place, index)
        isEnded = isLast(place.standing)
        onPlace(place, index)
    }

    func end(_ failure: NodeFailure) {
        answer.call.judge(failure)
        isEnded = true
    }

    /// A holder under a lease hears from its lease.
    private func isLast(_ standing: Place.Standing) -> Bool {
        switch standing {
        case .busy, .skipped, .out: true
        case .holding: interest.key.isOfLease
        case .queued: false
        }
    }

    private func leave() {
        guard !isEnded, process.life == life, let node = process.node else { return }
        answer.call.cancel()
        isEnded = true
        simulation.mark(.observedAfterJoin)
        node.submit(.cancel(.participant(self)), from: .unchecked)
    }

    // MARK: Checks

    private func expect(_ condition: Bool, _ text: @autoclosure () -> String) {
        guard !condition else { return }
        simulation.fail(Violation("I25 observers", "on \(process.id), \(interest) \(text())"))
    }

    private func truePlace(at index: UInt64) -> Place? {
        let place = simulation.truth.models[index].place(
            of: interest.key, named: interest.participant, in: interest.latch)
        // A withdrawn grant and an ended group are gone for their client.
        return place?.session == 0 ? nil : place
    }

    private func check(_ place: Place, at index: UInt64) {
        if let cause = simulation.truth.models[index].remains[interest.key.owner]?.cause {
            // It may have left its latch for another reason before.
            let isOut = [.out(cause), simulation.truth.leases.ends[interest.key]].contains(
                place.standing)
            return expect(isOut && place.isOwnerOver, "is shown \(place) after its lease")
        }
        if let truth = truePlace(at: index) {
            return expect(place == truth, "is shown \(place) at \(index), not \(truth)")
        }
        let (facts, key) = (simulation.truth.leases, interest.key)
        let model = simulation.truth.models[index]
        if model.place(of: key, named: interest.participant, in: interest.latch)?.standing
            == place.standing
        {
            return
        }
        // A snapshot does not say why an acquisition is gone. A hand-over in the same turn may hide
        // the reason too.
        let isCauseKnown =
            key.isOfLease && !facts.handedOver.contains(key)
            && process.restoredAt <= joined?.index ?? 0
        let isOut = if case .out = place.standing { !isCauseKnown } else { false }
        let isOver = simulation.truth.models[index].sessions[key.owner] == nil
        expect(
            (isOut || place.standing == facts.ends[key]) && place.isOwnerOver == isOver,
            "is gone at \(index) as \(String(describing: facts.ends[key])), and is shown \(place)")
    }

    /// I57: a waiter hears of the beginning and the end of a pause as it does of its position.
    private func expectPause(upTo applied: UInt64) {
        guard interest.reportsPosition, let place = truePlace(at: applied), let last = shown,
            case .queued = place.standing, last.index < applied, last.place.pause != place.pause
        else { return }
        simulation.after(Self.positionDelay, ifUndisturbed: process) { [self] in
            guard !isEnded, let shown, shown.index < applied else { return }
            let models = simulation.truth.models
            expect(
                models.newest.remains[interest.key.owner] != nil
                    || (applied...models.lastIndex).contains {
                        truePlace(at: $0)?.pause == shown.place.pause
                    }, "has not heard that its pause changed by \(applied)")
        }
    }

    /// The node has applied `applied`. Checks later that it has told the participant what it must.
    private func expectNews(upTo applied: UInt64) {
        if simulation.options.clients.hasJobs { expectPause(upTo: applied) }
        let standing = truePlace(at: applied)?.standing
        guard let last = shown, last.index < applied, last.place.standing != standing else {
            return
        }
        // The waiter of a lease that is over may wait for its portion.
        guard simulation.truth.models[applied].remains[interest.key.owner] == nil else { return }
        var delay = Simulation.deliveryDelay
        if case .queued(let position) = standing {
            guard interest.reportsPosition else { return }
            if position > 1 || interest.groupSize > 1 { delay = Self.positionDelay }
        }
        // A turn tells only so many participants.
        let room: Int = GivenCall.Room.participant.rawValue
        let waiting: Int = process.record.begun[room] - process.record.ended[room]
        let turns: UInt64 = UInt64(waiting / simulation.options.thresholds.newsPerTurn)
        simulation.after(delay + 4 * turns, ifUndisturbed: process) { [self] in
            guard !isEnded, let shown else { return }
            // A position may have returned to the one that was shown.
            let last = delay == Self.positionDelay ? simulation.truth.models.lastIndex : applied
            expect(
                shown.index >= applied || shown.place.standing == standing
                    || (applied...last).contains {
                        truePlace(at: $0)?.standing == shown.place.standing
                    },
                "is \(String(describing: standing)) at \(applied), and after \(delay) ms still "
                    + "knows \(shown)")
        }
    }
}
