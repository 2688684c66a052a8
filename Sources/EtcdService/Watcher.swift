import GRPCEdge
import LatchMachine
import LatchNode
import NIOCore

/// One watch at the node, for a conversation. Only the call's event loop may touch it.
final class Watcher: ResumingWatchSink, @unchecked Sendable {
    /// The steps of its conversation.
    struct Steps {
        /// The watch has begun, or is refused.
        var began: (Ruling) throws(EtcdFailure) -> Void = { ruling throws(EtcdFailure) in
            _ = try ruling.answer()
        }
        let news: (KeyNews) throws(EtcdFailure) -> Void
        /// The node has taken a snapshot. Only the watch of a range hears of it.
        var snapshot: () -> Void = {}
    }

    let interest: KeyInterest
    let loop: any EventLoop
    private let conversation: Conversation
    /// Nil after the end.
    private var steps: Steps?
    private var isKnownToNode: Bool = false

    /// Begins to watch. A watch without a start first asks the leader what is committed, because
    /// this node may be far behind.
    init(_ interest: KeyInterest, for conversation: Conversation, _ steps: Steps) {
        self.interest = interest
        self.conversation = conversation
        self.steps = steps
        loop = conversation.call.loop
        let asksLeader = interest.start == 0 && !conversation.service.node.isLeaderless()
        submit(asksLeader ? .read(.watch(self), self) : .keyed(.watch(self)))
    }

    private func submit(_ request: NodeRequest) {
        conversation.service.node.submit(request, from: conversation.call.caller)
    }

    func stop() {
        steps = nil
        if isKnownToNode { submit(.cancel(.keys(self))) }
        isKnownToNode = false
    }

    func complete(_ result: NodeResult) {
        let ruling = Ruling(result)
        isKnownToNode = ruling.failure == nil
        guard let steps else { return stop() }
        // A watch outlasts a time without a leader.
        if ruling.failure == .undecided(.noLeader) { return submit(.keyed(.watch(self))) }
        if !isKnownToNode { stop() }
        conversation.attempt { () throws(EtcdFailure) in try steps.began(ruling) }
    }

    func noteSnapshot() { steps?.snapshot() }

    func show(_ news: KeyNews) {
        guard let steps else { return }
        switch news {
        case .events: break
        case .compacted, .ended: (self.steps, isKnownToNode) = (nil, false)
        }
        conversation.attempt { () throws(EtcdFailure) in try steps.news(news) }
    }
}
