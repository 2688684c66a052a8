import LatchMachine
import NIOCore
import RaftCore
import Sockets

// The watches of etcd's API: their beginning, their past and their end.
extension LatchNode {
    /// Begins a watch, answers its call, and shows it the past that it has asked for.
    func begin(_ sink: any KeyWatchSink, for caller: String?) {
        let most: Int = settings.maximumKeyWatches
        if let failure = objection(to: watchers.keys.count, "watches", most: most) {
            return outbox.complete(sink, with: .failed(failure))
        }
        // The rules may have changed while the watch waited for the leader.
        if let caller,
            case .refuse(let denial)? = ask({
                gate.refusal(caller, .observe, sink.interest.range, $0)
            })
        {
            return outbox.complete(sink, with: .failed(.denied(denial)))
        }
        let index: UInt64 = ask { $0.lastApplied }
        let start: Revision = sink.interest.start == 0 ? index + 1 : sink.interest.start
        let watch = watchers.keys.add(sink, of: caller, from: start)
        let isNext: Bool = watchers.keys.hasRoom && !watchers.keys.hasLaggards
        if let past = isNext ? past(of: watch, from: start) : shortPast(of: watch) {
            outbox.complete(sink, with: result(.done))
            return catchUp(watch, from: start, with: past)
        }
        // Some clients resume after this revision if the stream breaks before the events come.
        let revision: Revision = max(1, start - 1)
        outbox.complete(sink, with: .answer(.keyed(.done, revision: revision), index: index))
        watchers.keys.leaveBehind(watch, from: start)
    }

    private func past(of watch: KeyWatches.Watch, from start: Revision) -> KeyReplay {
        ask { $0.resume(watch.interest.range, from: start) }
    }

    /// The past of a new watch that may pass those that are behind, as that of a waiter does.
    private func shortPast(of watch: KeyWatches.Watch) -> KeyReplay? {
        let limits: Thresholds = settings.thresholds
        guard ask({ $0.keyEventCount(from: watch.start) }) <= limits.shortPast else { return nil }
        let replay: KeyReplay = past(of: watch, from: watch.start)
        if case .events(let events) = replay, events.count > limits.fewWatches { return nil }
        return replay
    }

    /// Goes on with the watches that are behind, and learns when their loop has room again.
    func paceWatches() {
        let (index, limit) = (committed.snapshotIndex.rawValue, settings.thresholds.newsPerTurn)
        if watchers.keys.noteSnapshot(at: index, limit: limit, into: &outbox) {
            schedule.leaveWork()
        }
        if watchers.keys.hasLaggards, schedule.isSliceDue(at: loop.now) { catchUpLaggards() }
        guard let (effort, clientLoop) = watchers.keys.takeBill() else { return }
        outbox.run(on: clientLoop) { [self] in
            loop.execute { [self] in
                watchers.keys.settle(effort)
                queueTurn()
            }
        }
    }

    func catchUpLaggards() {
        let end: NIODeadline = endOfSlice
        while watchers.keys.hasRoom, let (watch, start) = watchers.keys.resumeLaggard() {
            if !dismiss(watch) { catchUp(watch, from: start, with: past(of: watch, from: start)) }
            if watchers.keys.hasLaggards { schedule.leaveWork() }
            if loop.now >= end { break }
        }
    }

    private func catchUp(_ watch: KeyWatches.Watch, from start: Revision, with past: KeyReplay) {
        // To look at an event is much cheaper than to send it.
        watchers.keys.charge(1 + ask { $0.keyEventCount(from: start) } / 32, for: watch)
        switch past {
        case .compacted(let oldest):
            watchers.keys.end(watch, with: .compacted(oldest: oldest), into: &outbox)
        case .events(let events):
            watchers.keys.charge(events.count, for: watch)
            var rest = events.filter(watch.interest.wants)[...]
            while let revision = rest.first?.revision {
                let together = rest.prefix { $0.revision == revision }
                outbox.show(.events(Array(together)), to: watch.sink)
                rest = rest.dropFirst(together.count)
            }
        }
    }

    /// Ends the watches whose callers have lost the right to their keys. A crowd falls behind
    /// instead, and each is judged before it catches up.
    func dismissWatches() {
        if watchers.keys.count <= settings.thresholds.rightsPerPortion {
            for watch in watchers.keys.all { dismiss(watch) }
        } else if let garbage = watchers.keys.leaveAllBehind(from: machine.lastApplied + 1) {
            discard(garbage)
        }
    }

    /// Returns whether the watch has ended, because its caller lacks the right.
    @discardableResult
    private func dismiss(_ watch: KeyWatches.Watch) -> Bool {
        guard let who = watch.caller,
            case .refuse(let denial)? = ask({
                gate.refusal(who, .observe, watch.interest.range, $0)
            })
        else { return false }
        watchers.keys.charge(1, for: watch)
        watchers.keys.end(watch, with: .ended(.denied(denial)), into: &outbox)
        return true
    }
}
