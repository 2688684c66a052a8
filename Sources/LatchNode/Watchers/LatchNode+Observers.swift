import LatchMachine
import NIOCore
import RaftCore

// Observers of latches on this node. They see the log that this node has applied.
extension LatchNode {
    /// Adds an observer of a latch. Returns false if it was refused.
    ///
    /// The node first asks the leader what is committed. It may have been restarted, paused or cut
    /// off, and would show an old holder.
    func observe(_ name: PrimitiveName, _ minimumIndex: UInt64, _ sink: any ObserverSink) -> Bool {
        let most: Int = settings.maximumObservers
        if let failure = objection(to: watchers.observers.count, "observers", most: most) {
            outbox.end(sink, because: failure)
            return false
        }
        requests.reads.addObservers(
            upTo: watchers.observers.add(
                sink, to: name, minimumIndex: minimumIndex, isAdmitted: false))
        return true
    }

    /// Shows a portion of the news to each kind of watcher.
    func showNews(at now: Instant) {
        guard !watchers.isCutShort || schedule.isSliceDue(at: loop.now) else { return }
        let limit: Int = settings.thresholds.newsPerTurn
        let hasMore: Bool = watchers.observers.count > 0 && showViews(limit: limit)
        if watchers.contenders.hasNews || watchers.contenders.nextPass != nil {
            ask { watchers.contenders.show(from: $0, at: now, limit: limit, into: &outbox) }
        }
        if watchers.leases.hasNews {
            ask { watchers.leases.show(from: $0, limit: limit, into: &outbox) }
        }
        watchers.isCutShort = hasMore || watchers.contenders.hasNews || watchers.leases.hasNews
        if watchers.isCutShort { schedule.leaveWork() }
    }

    /// Returns whether more observers can be served at once. While the clients' loop is behind,
    /// changes wait, and are shown together later.
    private func showViews(limit: Int) -> Bool {
        watchers.observers.admit(upTo: requests.reads.confirmedObservers)
        let index: UInt64 = ask { $0.lastApplied }
        let shows = watchers.observers.takeShows(
            lastApplied: index, changes: watchers.viewBacklog.hasRoom ? limit : 0, newcomers: limit)
        var count: Int = 0
        for (name, clientLoop, sinks) in shows {
            outbox.show(ask { $0.view(name) }, index: index, to: sinks, on: clientLoop)
            count += sinks.count
        }
        if let last = shows.last { charge(count, to: watchers.viewBacklog, on: last.loop) }
        return shows.count >= limit || watchers.observers.hasChanges && watchers.viewBacklog.hasRoom
    }

    /// The latch in the state that this node has applied, without the leader.
    func localView(of name: PrimitiveName, at now: Instant) -> LocalView {
        LocalView(machine.view(name), index: machine.lastApplied, ageMilliseconds: age(at: now))
    }

    // MARK: How current the machine is

    /// The age of this node's state in milliseconds. Everything that was committed before that is
    /// applied. Nil if the node was never up to date.
    func age(at now: Instant) -> UInt64? {
        guard let moment = committed.freshness.moment else { return nil }
        let age = now.milliseconds(since: moment)
        // A leader knows every commit, unless its process was paused. Then it may no longer lead.
        let isLeading = leadership.isServing && committed.isApplied
        return isLeading && age < settings.raft.electionTimeoutMilliseconds.lowerBound ? 0 : age
    }

    /// Whether this node keeps up with its leader. A few lost heartbeats do no harm.
    func isCurrent(at now: Instant) -> Bool {
        let bound = 2 * settings.raft.electionTimeoutMilliseconds.upperBound
        return age(at: now).map { $0 <= bound } ?? false
    }

    /// Notes the commit index in a message from the leader of the current term.
    func updateFreshness(from message: Message, at now: Instant) {
        guard case .appendEntries(let append) = message.body, raft.leader == message.from,
            raft.currentTerm == message.term
        else { return }
        committed.freshness.leaderReported(committed: append.leaderCommit.rawValue, at: now)
    }
}
