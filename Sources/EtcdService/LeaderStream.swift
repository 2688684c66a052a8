import GRPCEdge
import LatchMachine
import LatchNode
import SwiftProtobuf

/// One Observe call. It sends the leader of an election at once, and then each new leader or value.
final class LeaderStream: Conversation, @unchecked Sendable {
    private let name: LockName
    private var watcher: Watcher?

    init(_ call: Call, of service: EtcdService, _ name: LockName) {
        self.name = name
        super.init(call, of: service)
    }

    private var leaderQuery: KeyQuery { .read(Transaction(then: [name.oldest])) }

    override func begin() { look(.read(leaderQuery)) }

    override func end() { watcher.take()?.stop() }

    private func look(_ question: Question) {
        end()
        ask(question) { [self] ruling throws(EtcdFailure) in
            try follow(try ruling.result().pairs.first, after: ruling.revision)
        }
    }

    /// Shows the leader and watches its key. Without a leader, it watches for the first candidate.
    private func follow(_ leader: KeyValue?, after revision: Revision) throws(EtcdFailure) {
        end()
        if let leader { try show(leader, at: revision) }
        guard call.isOpen else { return }
        let steps = Watcher.Steps(news: { [self] news throws(EtcdFailure) in
            if case .ended(let failure) = news { throw .undecided(failure) }
            // The candidates of one revision stand in the order of their keys.
            guard case .events(let events) = news,
                let pair = events.min(by: { $0.key < $1.key })?.current
            else { return look(.readLocally(leaderQuery)) }
            guard leader != nil else { return try follow(pair, after: pair.modRevision) }
            try show(pair, at: pair.modRevision)
        })
        let range = leader.map { KeyRange($0.key) } ?? name.queue
        watcher = Watcher(KeyInterest(range, from: revision + 1), for: self, steps)
    }

    private func show(_ leader: KeyValue, at revision: Revision) throws(EtcdFailure) {
        try requireReader()
        var response = Etcd_LeaderResponse()
        (response.header, response.kv) = (service.header(revision), Etcd_KeyValue(leader))
        call.send(response)
    }
}
