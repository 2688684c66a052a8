import Foundation
import GRPCEdge
import LatchMachine
import LatchNode
import NIOCore
import SwiftProtobuf

/// One Lock or Campaign call. It writes its key, and waits until no older key is in the queue.
///
/// It watches only its own key and the one before it. A repeated call writes the key again, and so
/// keeps its place.
final class Candidacy: Conversation, @unchecked Sendable {
    typealias Respond = (Etcd_LeaderKey, Etcd_ResponseHeader) -> any SwiftProtobuf.Message

    private let name: LockName
    private let value: ByteString
    private let respond: Respond
    /// 0 until the call has granted its own.
    private var lease: KeyLeaseID
    private var createRevision: Revision = 0
    /// The revision of this call's own write.
    private var written: Revision = 0
    /// The command that takes back what the call has done; nil if there is nothing.
    private var withdrawal: KeyCommand?
    private var ownWatcher: Watcher?
    private var predecessorWatcher: Watcher?

    /// The TTL of the lease for a call that names none.
    private static let defaultSeconds: UInt64 = 60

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

    override func begin() {
        guard lease == 0 else { return attempt(write) }
        change(.command(.grant(0, seconds: Self.defaultSeconds))) {
            [self] ruling throws(EtcdFailure) in
            lease = try ruling.lease().id
            withdrawal = .revoke(lease)
            if call.isOpen { try write() }
        }
    }

    override func end() {
        ownWatcher?.stop()
        predecessorWatcher?.stop()
        (ownWatcher, predecessorWatcher) = (nil, nil)
        if let command = withdrawal.take() { withdraw(command) }
    }

    /// Sends a command. `step` runs even if the call has ended, and its effect is then taken back.
    private func change(
        _ question: Question, _ step: @escaping (Ruling) throws(EtcdFailure) -> Void
    ) {
        // A node that is left out must drop it. Its late withdrawal would hit a repeated call.
        service.ask(question, for: call, isRepeatable: true) { [self] result in
            do throws(EtcdFailure) {
                try step(Ruling(result))
            } catch {
                call.fail(error)
            }
            if !call.isOpen { end() }
        }
    }

    /// A key that stayed would block the queue as long as its lease lives. So this outlasts an
    /// election or an overload.
    private func withdraw(_ command: KeyCommand, tries: Int = 20) {
        service.ask(.command(command), for: call) { [self] result in
            let ruling: Ruling = Ruling(result)
            guard case .undecided(let failure)? = ruling.failure, failure != .shuttingDown,
                ruling.failure?.isDenial == false, tries > 1
            else { return }
            call.loop.scheduleTask(in: .milliseconds(250)) {
                self.withdraw(command, tries: tries - 1)
            }
        }
    }

    // MARK: The way to the head of the queue

    private func write() throws(EtcdFailure) {
        let put = KeyPut(key.key, value: value, lease: lease, returnsPrevious: true)
        let transaction = Transaction(then: [.put(put), name.oldest, name.newest(2)])
        change(try Question(transaction)) { [self] ruling throws(EtcdFailure) in
            let previous = try ruling.result(0).pairs.first
            let isFirst =
                try ruling.result(1).pairs.first?.createRevision == previous?.createRevision
            createRevision = previous?.createRevision ?? ruling.revision
            written = ruling.revision
            // An earlier call may have got this lock, and its client relies on it.
            if previous != nil, isFirst { return win(at: ruling.revision) }
            // If a later call has written the key, it is that call's.
            let isOwn = KeyComparison(
                key, .modRevision, .equal, number: Int64(clamping: ruling.revision))
            if withdrawal != .revoke(lease) {
                withdrawal = .transact(Transaction(if: [isOwn], then: [.delete(key)]))
            }
            guard previous == nil else { return look() }
            wait(for: try ruling.result(2).pairs.dropFirst().first, after: ruling.revision)
        }
    }

    /// Reads the place again. This node has applied the write, and no older key can come after it.
    /// So the node's own state is enough to go on waiting. A win is confirmed with the leader,
    /// because a node that is behind may not know that the lease has ended.
    private func look(isConfirming: Bool = false) {
        let reads = KeyQuery.read(
            Transaction(then: [.range(RangeQuery(key)), name.newest(1, before: createRevision)]))
        ask(isConfirming ? .read(reads) : .readLocally(reads)) {
            [self] ruling throws(EtcdFailure) in
            // A waiter whose key is gone must not hear that it has won.
            guard let own = try ruling.result(0).pairs.first, own.createRevision == createRevision
            else { throw .refused(.leaseNotFound) }
            if let predecessor = try ruling.result(1).pairs.first {
                return wait(for: predecessor, after: ruling.revision)
            }
            // Another call has written the key, and may still take it back. A write stops that.
            guard own.modRevision == written else { return try write() }
            isConfirming ? win(at: ruling.revision) : look(isConfirming: true)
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
