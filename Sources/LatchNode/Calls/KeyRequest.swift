package import LatchMachine
import NIOCore
import RaftCore
import Sockets
import Synchronization

/// A call of etcd's API that is neither a plain command nor a linearizable read. Each answer is
/// ``Answer/keyed(_:revision:)``.
package enum KeyRequest: Sendable {
    /// A keep-alive. The answer is "alive" or "lease not found", and the log decides both. A late
    /// "alive" has only the seconds that are left, as for a grant. They may be 0.
    case renew(KeyLeaseID, any ReplySink)
    /// A read of what this node has applied.
    case readLocally(KeyQuery, any ReplySink)
    /// Asks for a revision up to which all watches have got their events. It fails as overloaded
    /// while a watch is behind.
    case progress(any ReplySink)
    /// Begins a watch at once. ``ReadQuery/watch(_:)`` first asks the leader what is committed.
    case watch(any KeyWatchSink)

    var caller: any ReplySink {
        switch self {
        case .renew(_, let sink), .readLocally(_, let sink), .progress(let sink): sink
        case .watch(let sink): sink
        }
    }
}

/// The events that one watch wants.
package struct KeyInterest: Sendable {
    package let range: KeyRange
    /// The first revision; 0 for the one after the beginning of the watch.
    package let start: Revision
    package let wantsPuts: Bool
    package let wantsDeletions: Bool

    package init(
        _ range: KeyRange, from start: Revision, wantsPuts: Bool = true, wantsDeletions: Bool = true
    ) {
        self.range = range
        self.start = start
        self.wantsPuts = wantsPuts
        self.wantsDeletions = wantsDeletions
    }

    func wants(_ event: KeyEvent) -> Bool { event.current == nil ? wantsDeletions : wantsPuts }
}

/// One watch. It gets the answer "done" when it begins, and then its news, on `loop` and in order.
///
/// A few calls may still arrive after the sink has stopped watching.
package protocol KeyWatchSink: ReplySink {
    var interest: KeyInterest { get }
    func show(_ news: KeyNews)
}

/// A watch that hears when its node takes a snapshot. After a restart the node knows nothing of the
/// events that the snapshot lacks, so the client should be able to resume behind them.
package protocol ResumingWatchSink: KeyWatchSink {
    func noteSnapshot()
}

/// The news for one watch. The node forgets the watch after anything but events.
package enum KeyNews: Sendable, Equatable {
    /// All its events of one revision, at least one.
    case events([KeyEvent])
    /// Events are lost. The history is complete from `oldest` on.
    case compacted(oldest: Revision)
    /// The node is stopping, or the caller has lost the right to the keys.
    case ended(NodeFailure)
}

/// The facts that every answer of etcd's API needs, for any thread. They are those of the last
/// turn, and cost no lock.
package final class Beacon: Sendable {
    private let currentTerm: Atomic<UInt64> = Atomic(0)
    private let currentRevision: Atomic<Revision> = Atomic(1)
    private let lastDropped: Atomic<Revision> = Atomic(0)
    /// In milliseconds on the node's clock; the largest number while there is a leader.
    private let leaderlessSince: Atomic<UInt64> = Atomic(.max)
    private let hasReasonToAskElsewhere: Atomic<Bool> = Atomic(false)

    package var term: UInt64 { currentTerm.load(ordering: .relaxed) }
    package var revision: Revision { currentRevision.load(ordering: .relaxed) }
    /// The newest revision whose events the history lacks.
    package var droppedRevision: Revision { lastDropped.load(ordering: .relaxed) }
    /// Whether the others commit entries which the node does not get, or may have done so for long.
    package var isLeftBehind: Bool { hasReasonToAskElsewhere.load(ordering: .relaxed) }

    func update(
        term: Term, revision: Revision, hasLeader: Bool, isLeftBehind: Bool, dropped: Revision,
        at now: Instant
    ) {
        lastDropped.store(dropped, ordering: .relaxed)
        hasReasonToAskElsewhere.store(isLeftBehind, ordering: .relaxed)
        currentTerm.store(term.rawValue, ordering: .relaxed)
        currentRevision.store(revision, ordering: .relaxed)
        let since = min(leaderlessSince.load(ordering: .relaxed), now.milliseconds)
        leaderlessSince.store(hasLeader ? .max : since, ordering: .relaxed)
    }

    fileprivate var lossOfLeader: UInt64 { leaderlessSince.load(ordering: .relaxed) }
}

extension LatchNode {
    /// Whether this node has known no leader for `times` as long as an election may take. Any
    /// thread may ask.
    package func isLeaderless(times: UInt64 = 1) -> Bool {
        let since = beacon.lossOfLeader
        return since != .max
            && now.milliseconds(since: Instant(milliseconds: since)) >= times * longestWait
    }
}
