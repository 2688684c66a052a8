import LatchMachine
import Logging
import NIOCore
import NIOPosix
import PeerTransport
import RaftCore
package import RaftStorage

/// A reason why a node cannot do its part. The status, the page and the metrics show the same ones.
package struct NodeProblem: Sendable, Equatable {
    /// The names are keys of the status and labels of a metric, so they never change.
    package enum Kind: String, Sendable, CaseIterable {
        /// A write waits too long for the disk, or the data files are gone.
        case disk
        /// This node leads, and its entries wait too long for a majority.
        case commit
        /// A peer has another state at the same index.
        case state
        /// The node turns new clients away.
        case clients
        /// The node meets another cluster of its name.
        case rival
        /// The disk answers, but slowly. The node still does its part.
        case slow
    }

    package let kind: Kind
    /// The problem, as a text for the user.
    package let text: String
}

/// The facts from which a node derives its problems.
struct ProblemWatch {
    /// The commit index, and the last moment at which it moved or no entry waited.
    var progress: (index: LogIndex, moment: Instant)?
    /// The last peer with another digest. It counts until its link goes down.
    var difference: (peer: ServerID, index: LogIndex)?
    var refusal: (reason: String, moment: Instant)?
    var lostFile: String?
    var nextHandOver: Instant = Instant(milliseconds: 0)
    var disk: Reminder = Reminder(first: 1_000)
    var commit: Reminder = Reminder(first: 1_000)
}

// The problems of a node, and the hand-over of a leader whose disk hangs.
extension LatchNode {
    /// How long a refused connection counts as a problem.
    private static let refusalMilliseconds: UInt64 = 15_000

    /// The longest time for which work may wait for the disk or for a majority, in milliseconds.
    var longestWait: UInt64 {
        let election: UInt64 = settings.raft.electionTimeoutMilliseconds.upperBound
        return max(settings.thresholds.stuckMilliseconds, election)
    }

    /// Notes that the client port took no new connection. Any thread may call this.
    package func noteRefusedClient(because reason: String) {
        loop.execute { [self] in watch.refusal = (reason, now) }
    }

    /// Looks at the data files once a second, until the task is cancelled. A node without them runs
    /// on, because its memory may have the last copy of the state.
    package func watchFiles(of storage: RaftStorage) async {
        while let files: FileWatch = storage.watch, (try? await Task.sleep(for: .seconds(1))) != nil
        {
            let loss: String? = try? await NIOThreadPool.singleton.runIfActive { files.findLoss() }
            // The storage empties a file when it closes.
            if Task.isCancelled { return }
            loop.execute { [self] in note(lostFile: loss) }
        }
    }

    private func note(lostFile loss: String?) {
        guard loss != watch.lostFile else { return }
        watch.lostFile = loss
        guard let loss else { return logger.notice("over: the data files are gone") }
        logger.error(
            "the data files are gone",
            metadata: ["reason": "\(loss)", "check": "run latchctl backup before any restart"])
    }

    /// How long the oldest write has waited for the disk, in milliseconds.
    func diskWait(at now: Instant) -> UInt64 {
        guard let began = meters.persistsUnderWay.first?.began else { return 0 }
        return now.milliseconds(since: Instant(milliseconds: began / 1_000_000))
    }

    /// How long entries have waited without any commit, in milliseconds.
    func commitWait(at now: Instant) -> UInt64 {
        guard let progress = watch.progress, now > progress.moment,
            progress.index == raft.commitIndex, hasUncommitted
        else { return 0 }
        return now.milliseconds(since: progress.moment)
    }

    private var hasUncommitted: Bool { askRaft { $0.log.lastIndex > $0.commitIndex } }

    /// By how much the present sync has outlasted the usual ones, in milliseconds.
    private func diskDelay(at now: Instant) -> UInt64 {
        guard let began = meters.syncBegan else { return 0 }
        let due: UInt64 = began / 1_000_000 + meters.syncMilliseconds
        return now.milliseconds(since: Instant(milliseconds: due))
    }

    private func isDiskStuck(at now: Instant) -> Bool { diskDelay(at: now) > longestWait }

    /// The longest wait for a commit. It grows while all commits are slow.
    var longestCommitWait: UInt64 { longestWait + askRaft { $0.commitMilliseconds } }

    private func isCommitStuck(at now: Instant) -> Bool {
        let wait: UInt64 = commitWait(at: now)
        return wait > 0 && raft.role == .leader && wait > longestCommitWait
    }

    /// Whether the others have gone on without this node's disk. A majority has stored each
    /// committed entry, so this never holds for all nodes together.
    func isDiskBehind(at now: Instant) -> Bool {
        isDiskStuck(at: now) && raft.commitIndex > raft.status.durableIndex
    }

    /// Why this node can decide no call, although the others have a leader. Nil if it may.
    func reasonToAskElsewhere(at now: Instant) -> NodeFailure? {
        guard raft.leader != nil else { return askRaft { $0.isLeftOut } ? .leftOut : nil }
        // The leader sends only a few entries to a follower that stores none.
        guard diskWait(at: now) > longestWait, raft.role == .follower, !isCurrent(at: now)
        else { return nil }
        return .stuckDisk
    }

    func problems(at now: Instant) -> [NodeProblem] {
        var problems: [NodeProblem] = []
        func add(_ kind: NodeProblem.Kind, _ text: String) {
            problems.append(NodeProblem(kind: kind, text: text))
        }
        if let loss = watch.lostFile {
            // latchctl knows the first words.
            add(.disk, "the data files are gone (\(loss)). Run latchctl backup before any restart")
        } else if isDiskStuck(at: now) {
            add(.disk, "the disk has not answered for \(diskWait(at: now)) ms")
        }
        if isCommitStuck(at: now) {
            add(.commit, "entries have waited \(commitWait(at: now)) ms for a majority")
        }
        if let (peer, index) = watch.difference {
            add(.state, "its state differs from that of node \(peer.number) at index \(index)")
        }
        if let (reason, moment) = watch.refusal,
            now.milliseconds(since: moment) < Self.refusalMilliseconds
        {
            add(.clients, "it turns new clients away: \(reason)")
        }
        if !peers.rivalWatch.rivalry.rivals.isEmpty { add(.rival, peers.rivalWatch.rivalry.reason) }
        if meters.syncMilliseconds > settings.thresholds.slowSyncMilliseconds {
            add(.slow, "the disk takes \(meters.syncMilliseconds) ms for a sync")
        }
        return problems
    }

    /// Logs a disk or a commit that is stuck, and hands over if that helps. Runs in every turn.
    func watchProblems(at now: Instant) {
        let (commitIndex, last): (LogIndex, LogIndex) = askRaft {
            ($0.commitIndex, $0.log.lastIndex)
        }
        let hasCommitted: Bool = watch.progress?.index != commitIndex
        // A new leader does not count the time for which entries waited without a leader.
        if hasCommitted || last == commitIndex
            || raft.role == .leader && leadership.role != .leader
        {
            watch.progress = (commitIndex, now)
        }
        let isDiskStuck = isDiskStuck(at: now)
        if let news = watch.disk.look(isThere: isDiskStuck, at: now.milliseconds) {
            log(
                news, "the disk does not answer", waited: diskWait(at: now),
                check: "the kernel log, and the other users of that disk")
        }
        if let news = watch.commit.look(isThere: isCommitStuck(at: now), at: now.milliseconds) {
            log(
                news, "nothing is committed", waited: commitWait(at: now),
                check: "latchctl status names the nodes that store no entries")
        }
        if isDiskStuck { handOverIfStuck(at: now, hasCommitted: hasCommitted) }
    }

    private func log(_ news: Reminder.News, _ message: String, waited: UInt64, check: String) {
        switch news {
        case .lasts:
            logger.warning(
                "\(message)", metadata: ["check": "\(check)", "seconds": "\(waited / 1_000)"])
        case .isOver(let milliseconds):
            let seconds = (milliseconds + longestWait) / 1_000
            logger.notice("over: \(message)", metadata: ["seconds": "\(seconds)"])
        }
    }

    /// Hands leadership over (thesis §3.10), which needs no write of this node. This node cannot
    /// vote without its disk. So it stays leader unless the other voters alone are a majority.
    private func handOverIfStuck(at now: Instant, hasCommitted: Bool) {
        // After a stall of all disks, this one may only be the last to come back.
        if isCommitStuck(at: now) {
            watch.nextHandOver = max(watch.nextHandOver, now.advanced(byMilliseconds: longestWait))
        }
        guard raft.role == .leader, !raft.isTransferring, now >= watch.nextHandOver,
            diskDelay(at: now) > settings.thresholds.handOverMilliseconds, isDiskBehind(at: now)
        else { return }
        // No renewal is confirmed during an election, and the other disks may be the next to stop.
        // So with clients the leader waits two minutes, unless the backlog of its disk fills up.
        let isDue: Bool =
            diskDelay(at: now) > 24 * settings.thresholds.handOverMilliseconds && hasCommitted
            && raft.commitMilliseconds <= settings.thresholds.slowSyncMilliseconds
        guard isDue || raft.isHalfFull || !machine.needsLogTime else { return }
        let patience = settings.raft.electionTimeoutMilliseconds.lowerBound
        let able = raft.status.followers.count { follower in
            raft.configuration.voters.contains(follower.id) && !follower.isUnreachable
                && follower.matchIndex >= raft.commitIndex
                && now.milliseconds(since: follower.lastHeard) < patience
        }
        guard able >= raft.configuration.majority else { return }
        // A transfer refuses all commands, so one that fails must not be repeated at once.
        watch.nextHandOver = now.advanced(byMilliseconds: 4 * longestWait)
        logger.warning("handing leadership over, because the disk does not answer")
        raft.step(.transferLeadership(to: nil), at: now, into: &effects)
    }
}
