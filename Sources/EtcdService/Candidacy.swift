import Foundation
import GRPCEdge
import LatchMachine
import LatchNode
import LatchServiceSupport
import NIOCore
import SwiftProtobuf

/// One Lock or Campaign call. It writes its key, and waits until no older key is in the queue.
///
/// It watches only its own key and the one before it. A repeated call writes the key again, and so
/// keeps its place.
///
/// Several calls may share the key, also on different nodes. It belongs to the one that wrote it
/// last, and only that one deletes it. Each write names the version that it replaces, so a write
/// that comes late changes nothing.
final class Candidacy: Conversation, @unchecked Sendable {
    typealias Respond = (Etcd_LeaderKey, Etcd_ResponseHeader) -> any SwiftProtobuf.Message

    private let name: LockName
    private let value: ByteString
    private let respond: Respond
    /// 0 until the call has granted its own.
    private var lease: KeyLeaseID
    /// 0 until the call has written the key. It never changes afterwards.
    private var createRevision: Revision = 0
    /// The revision of this call's own write.
    private var written: Revision = 0
    /// Whether it has written the key at the head of the queue. No call takes it back after that.
    private var isKept: Bool = false
    /// The command that takes back what the call has done; nil if there is nothing.
    private var withdrawal: KeyCommand?
    private var ownWatcher: Watcher?
    private var predecessorWatcher: Watcher?
    private var wasDismissed: Bool = false

    /// The TTL of the lease for a call that names none.
    private static let defaultSeconds: UInt64 = 60
    /// The pauses for which the key of a dismissed call stays while its node has a leader. So a
    /// client that repeats the call after a loss of the quorum keeps its place.
    private static let gracePauses: Int = 12

    init(
        _ call: Call, of service: EtcdService, _ name: LockName, lease: KeyLeaseID,
        value: ByteString, respond: @escaping Respond
    ) {
        self.name = name
        self.lease = lease
        self.value = value
        self.respond = respond
        super.init(call, of: service)
    }

    private var key: KeyRange { KeyRange(name.key(of: lease)) }

    /// etcd looks for a leader only when the call begins.
    override var needsLeader: Bool { false }

    override func begin() {
        guard lease == 0 else { return attempt { () throws(EtcdFailure) in try write() } }
        change(.command(.grant(0, seconds: Self.defaultSeconds))) {
            [self] ruling throws(EtcdFailure) in
            lease = try ruling.lease().id
            withdrawal = .revoke(lease)
            if call.isOpen { try write() }
        }
    }

    override func dismiss(with failure: EtcdFailure) {
        if call.isOpen { wasDismissed = true }
        call.fail(failure)
    }

    override func end() {
        ownWatcher?.stop()
        predecessorWatcher?.stop()
        (ownWatcher, predecessorWatcher) = (nil, nil)
        guard let command = withdrawal.take() else { return }
        service.conversations.beginCommand()
        withdraw(command, after: wasDismissed ? Self.gracePauses : 0)
    }

    /// Sends a command. `step` runs even if the call has ended, and once more if the command is
    /// applied after it has timed out. Its effect is then taken back.
    private func change(
        _ question: Question, _ step: @escaping (Ruling) throws(EtcdFailure) -> Void
    ) {
        let late = ResultSink(on: loop) { [self] in take(Ruling($0), step) }
        service.conversations.beginCommand()
        // A node that is left out must drop it, so that the client repeats the call elsewhere.
        service.ask(question, for: call, isRepeatable: true, late: late) { [self] result in
            take(Ruling(result), step)
            service.conversations.endCommand()
        }
    }

    private func take(_ ruling: Ruling, _ step: (Ruling) throws(EtcdFailure) -> Void) {
        do throws(EtcdFailure) {
            if createRevision != 0, ruling.isWorthRepeating {
                pause { self.look() }
            } else {
                try step(ruling)
            }
        } catch {
            service.fail(call, error)
        }
        if !call.isOpen { end() }
    }

    /// A key that stayed would block the queue as long as its lease lives. So this outlasts any
    /// time without a leader.
    private func withdraw(_ command: KeyCommand, after pauses: Int) {
        if pauses > 0, !service.conversations.isStopping {
            let rest: Int = service.node.isLeaderless() ? pauses : pauses - 1
            return pause { self.withdraw(command, after: rest) }
        }
        service.ask(.command(command), for: call) { [self] result in
            if Ruling(result).isWorthRepeating {
                return pause { self.withdraw(command, after: 0) }
            }
            service.conversations.endCommand()
        }
    }

    private func pause(then step: @escaping @Sendable () -> Void) {
        loop.scheduleTask(in: Conversations.pause, step)
    }

    // MARK: The way to the head of the queue

    /// - Parameter seen: The version that the key must have; nil if it must be new.
    private func write(over seen: KeyValue? = nil) throws(EtcdFailure) {
        let hasPlace: Bool = createRevision != 0
        // Another call may have won, and proclaimed a newer value.
        let put = KeyPut(
            key.key, value: hasPlace ? nil : value, lease: lease, returnsPrevious: true)
        let transaction = Transaction(
            if: [wasWritten(at: seen?.modRevision ?? 0)],
            then: [.put(put), name.oldest, name.newest(2)],
            else: [.range(RangeQuery(key))])
        change(try Question(transaction)) { [self] ruling throws(EtcdFailure) in
            let previous = try ruling.result(0).pairs.first
            guard try ruling.transaction().succeeded else {
                // A call that has had a place takes no other: its client may have unlocked.
                guard !hasPlace else { return look() }
                if call.isOpen { try write(over: previous) }
                return
            }
            let isFirst =
                try ruling.result(1).pairs.first?.createRevision == previous?.createRevision
            createRevision = previous?.createRevision ?? ruling.revision
            written = ruling.revision
            // An earlier call may have got this lock, and its client relies on it.
            if previous != nil, isFirst {
                isKept = true
                // The answer to a second write may be old, because the call outlasts its timeout.
                return hasPlace ? look(isConfirming: true) : win(at: ruling.revision)
            }
            if withdrawal != .revoke(lease) {
                let isOwn: KeyComparison = wasWritten(at: written)
                withdrawal = .transact(Transaction(if: [isOwn], then: [.delete(key)]))
            }
            guard previous == nil else { return look() }
            wait(for: try ruling.result(2).pairs.dropFirst().first, after: ruling.revision)
        }
    }

    private func wasWritten(at revision: Revision) -> KeyComparison {
        KeyComparison(key, .modRevision, .equal, number: Int64(clamping: revision))
    }

    /// Reads the place again. This node has applied the write, and no older key can come after it.
    /// So the node's own state is enough to go on waiting. A win is confirmed with the leader,
    /// because a node that is behind may not know that the lease has ended.
    private func look(isConfirming: Bool = false) {
        guard call.isOpen else { return }
        let reads = KeyQuery.read(
            Transaction(then: [.range(RangeQuery(key)), name.newest(1, before: createRevision)]))
        ask(isConfirming ? .read(reads) : .readLocally(reads)) {
            [self] ruling throws(EtcdFailure) in
            if ruling.isWorthRepeating { return pause { self.look() } }
            // A waiter whose key is gone must not hear that it has won.
            guard let own = try ruling.result(0).pairs.first, own.createRevision == createRevision
            else { return reportLoss() }
            if let predecessor = try ruling.result(1).pairs.first {
                return wait(for: predecessor, after: ruling.revision)
            }
            // Another call has written the key, and may still take it back. A write stops that.
            guard isKept || own.modRevision == written else { return try write(over: own) }
            isConfirming ? win(at: ruling.revision) : look(isConfirming: true)
        }
    }

    /// Says "lease not found" only if that is true.
    private func reportLoss() {
        ask(.readLocally(.timeToLive(lease, listsKeys: false))) { ruling throws(EtcdFailure) in
            _ = try ruling.answer()
            throw .other(.aborted, "latchd: the key of this call was deleted; call again")
        }
    }

    private func wait(for predecessor: KeyValue?, after revision: Revision) {
        guard call.isOpen else { return }
        guard let predecessor else { return win(at: revision) }
        if ownWatcher == nil { ownWatcher = watchDeletion(of: key, after: revision) }
        predecessorWatcher?.stop()
        predecessorWatcher = watchDeletion(of: KeyRange(predecessor.key), after: revision)
    }

    private func watchDeletion(of key: KeyRange, after revision: Revision) -> Watcher {
        let steps = Watcher.Steps(news: { [self] news throws(EtcdFailure) in
            if case .ended(let failure) = news { throw .undecided(failure) }
            look()
        })
        return Watcher(KeyInterest(key, from: revision + 1, wantsPuts: false), for: self, steps)
    }

    private func win(at revision: Revision) {
        guard call.isOpen else { return }
        var leader = Etcd_LeaderKey()
        (leader.name, leader.key) = (name.name, key.key.data)
        (leader.rev, leader.lease) = (Int64(clamping: createRevision), lease)
        call.send(respond(leader, service.header(revision)))
        withdrawal = nil
        succeed()
    }
}

extension Ruling {
    /// Whether the node could not decide, but may do so later.
    fileprivate var isWorthRepeating: Bool {
        guard case .undecided(let reason)? = failure else { return false }
        return reason != .shuttingDown && reason != .notUnderstood && failure?.isDenial == false
    }
}
