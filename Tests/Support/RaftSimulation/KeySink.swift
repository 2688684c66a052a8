import LatchMachine
import LatchNode
import NIOCore
import RaftCore
import Sockets

/// The client's connection for one watch of keys (I52). It must get every change from its start on,
/// once, in order, and in the turn that applies it, unless the node has no room for events.
///
/// A node may lack the history, at the beginning of the watch or after it has installed a snapshot.
/// It must then say what the model says at one of the indexes that the node may have had.
final class KeySink: KeyWatchSink, @unchecked Sendable {
    private typealias Change = MachineModel.KeyChange

    let loop: any EventLoop
    let canAskElsewhere = true
    let interest: KeyInterest
    private let simulation: Simulation
    private let process: SimulatedProcess
    private let life: Int
    private let answer: AnswerSink
    private let onEvents: () -> Void
    /// The index at which the watch began, and the first revision that it has not seen.
    private var began: UInt64 = 0
    private var next = UInt64.max
    /// The value of `next` before a deletion that stood for lost history. A put may follow it.
    private var gapFrom: UInt64?
    /// Whether the node or the client has ended the watch.
    private var isEnded = false

    init(
        _ simulation: Simulation, _ process: SimulatedProcess, _ interest: KeyInterest,
        answer: AnswerSink, onEvents: @escaping () -> Void
    ) {
        self.simulation = simulation
        self.process = process
        life = process.life
        self.interest = interest
        self.answer = answer
        self.onEvents = onEvents
        loop = answer.loop
    }

    private var log: ModelLog { simulation.truth.models }

    func complete(_ result: NodeResult) {
        answer.complete(result)
        guard case .answer(.keyed(.done, _), let index) = result else { return }
        (began, next) = (index, interest.start == 0 ? index + 1 : interest.start)
        answer.call.record.keySinks.append(self)
        simulation.follow(process, while: { [self] in !isEnded }, expectNews(upTo:))
        simulation.time.after(simulation.generator.draw(from: 0...2_000), leave)
    }

    func show(_ news: KeyNews) {
        if case .events = news { answer.call.judgeNews() }
        guard !isEnded else { return }
        switch news {
        case .events(let events):
            check(events.map { Change($0) }.ordered)
            onEvents()
        case .compacted(let oldest):
            simulation.mark(.compactedWatch)
            let isTrue = lostHistory(from: next) { $0 == .compacted(oldest: oldest) }
            expect(isTrue, "is told \(news) after \(next - 1)")
            end()
        case .ended(let failure):
            if case .denied = failure { simulation.mark(.dismissedWatch) }
            answer.call.judge(failure)
            end()
        }
    }

    private func check(_ shown: [Change]) {
        guard let first = shown.first, first.revision >= next else {
            return expect(false, "is shown \(shown) after \(next - 1)")
        }
        let (unseen, from) = (missing(upTo: first.revision), gapFrom.take() ?? next)
        defer { next = first.revision + 1 }
        if shown == unseen {
            let isInSnapshot = began < first.revision && first.revision <= process.restoredAt
            return simulation.mark(isInSnapshot ? .keyEventInSnapshot : .keyEvent)
        }
        simulation.mark(.keyStateForEvents)
        if first.new == nil { gapFrom = from }
        let hidesDeletion = first.new != nil && unseen.contains { $0.new == nil }
        let isState = lostHistory(from: from) { replay in
            if case .events(let changes) = replay { changes.contains(first) } else { false }
        }
        expect(
            shown.count == 1 && first.old == nil && isState && !hidesDeletion,
            "is shown \(shown), not \(unseen)")
    }

    /// Whether the node has had a state whose history lacks `start`, and whose replay `fits`.
    private func lostHistory(from start: UInt64, _ fits: (MachineModel.Replay) -> Bool) -> Bool {
        // Only a snapshot, or the lack of room, makes a running watch read the history again.
        let record = answer.call.record
        let mayLag = simulation.options.hasSlowWatches || record.installs > 0
        return (began...max(began, mayLag ? record.applied : 0)).contains { index in
            let model = log[index]
            return start <= model.lostRevision && fits(model.replay(interest.range, from: start))
        }
    }

    /// The changes that the watch has still to see.
    private func missing(upTo index: UInt64) -> [Change] {
        log.keyChanges.reversed().prefix { $0.revision >= next }.filter {
            $0.revision <= index && interest.range.covers($0.key)
                && ($0.new == nil || interest.wantsPuts)
        }.ordered
    }

    private func expectNews(upTo applied: UInt64) {
        if !answer.call.isAllowed(at: applied) {
            simulation.after(Simulation.deliveryDelay, ifUndisturbed: process) { [self] in
                expect(isEnded, "goes on at \(applied) without the right", "I43 rights")
            }
        }
        guard !missing(upTo: applied).isEmpty else { return }
        // Watches that are behind take turns. Each needs a task on both loops, and a turn.
        let turns = simulation.options.hasSlowWatches ? answer.call.record.keySinks.count + 3 : 0
        simulation.after(Simulation.deliveryDelay + 25 * UInt64(turns), ifUndisturbed: process) {
            [self] in expectEvents(upTo: applied)
        }
    }

    func expectEvents(upTo revision: UInt64) {
        expect(isEnded || missing(upTo: revision).isEmpty, "misses \(missing(upTo: revision))")
    }

    private func expect(
        _ condition: Bool, _ text: @autoclosure () -> String,
        _ invariant: String = "I52 watches of keys"
    ) {
        guard !condition else { return }
        simulation.fail(Violation(invariant, "on \(process.id), \(interest) \(text())"))
    }

    private func end() {
        isEnded = true
        answer.call.end()
        answer.call.record.causes.endedWatch = process.clock
        answer.call.record.keySinks.removeAll { $0 === self }
    }

    private func leave() {
        guard !isEnded, process.life == life, let node = process.node else { return }
        answer.call.cancel()
        end()
        node.submit(.cancel(.keys(self)), from: .unchecked)
    }
}
