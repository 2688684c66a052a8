import PeerTransport
import RaftCore

/// Messages that the network holds back and delivers much later.
struct Hold {
    enum Manner {
        /// The held message is the original, which arrives only late.
        case originals
        /// The held message is a second copy, and the original arrives as usual. Only Raft's own
        /// messages tolerate duplicates, so all others arrive only late.
        case copies
    }

    struct Kept {
        let frame: PeerFrame
        let sender: ServerID
        let target: Int
        let links: SimulatedLinks?
        /// The epoch of the link on which the frame was sent.
        let epoch: Int
        /// The life of the target at that time.
        let life: Int
    }

    var manner = Manner.originals
    /// The server whose messages are held: those from it if `isOutward`, else those to it.
    var server = 0
    var isOutward = false
    /// Whether only answers are held: replies to a leader, refusals and read indexes.
    var isOfRepliesOnly = false
    var isOpen = false
    var kept: [Kept] = []
    /// Refusals that are delayed one by one.
    var refusals: [Kept] = []
    /// Grows with each hold, so that the end of an earlier hold does not end a newer one.
    var epoch = 0

    /// The limit on held messages. The network handles further ones as usual.
    static let limit = 300

    func covers(_ frame: PeerFrame, from: Int, to: Int) -> Bool {
        isOpen && (isOutward ? from : to) == server && kept.count < Hold.limit
            && (!isOfRepliesOnly || frame.isAnswer)
    }
}

// Old messages arrive after the leader has changed.

extension Simulation {
    /// Holds the messages to or from one server for several election timeouts.
    ///
    /// - Parameter isFarewell: holds only the answers from the server, for a leader that retires.
    func beginHold(at process: SimulatedProcess, isFarewell: Bool = false) {
        guard processes.count > 1, !options.network.isStream, !hold.isOpen, hold.kept.isEmpty
        else { return }
        let timeout = options.settings.electionTimeoutMilliseconds.upperBound
        hold.manner = generator.happens(permille: 600) && !isFarewell ? .copies : .originals
        hold.server = process.position
        hold.isOutward = generator.happens(permille: 300) || isFarewell
        hold.isOfRepliesOnly = generator.happens(permille: 700) || isFarewell
        hold.isOpen = true
        hold.epoch += 1
        mark(.heldMessages)
        trace.note(
            "the network keeps messages \(hold.isOutward ? "from" : "to") \(process.id): "
                + "\(hold.manner), replies only: \(hold.isOfRepliesOnly)")
        let epoch = hold.epoch
        let window = generator.draw(from: (timeout / 2)...(4 * timeout))
        time.after(window) { [self] in if hold.epoch == epoch { hold.isOpen = false } }
        time.after(window + generator.draw(from: 0...(6 * timeout))) { [self] in
            if hold.epoch == epoch { releaseHold() }
        }
    }

    /// Holds a message back if it should. Returns true if the message must not arrive now.
    func keepsBack(_ frame: PeerFrame, from process: SimulatedProcess, to target: Int) -> Bool {
        let item = Hold.Kept(
            frame: frame, sender: process.id, target: target, links: process.links,
            epoch: process.links?.links[target].epoch ?? 0, life: processes[target].life)
        if delays(frame) {
            delay(item)
            return true
        }
        guard hold.covers(frame, from: process.position, to: target) else { return false }
        hold.kept.append(item)
        if case .raft = frame { return hold.manner == .originals }
        return true
    }

    /// Delivers the held messages, in their order or in a random one.
    func releaseHold() {
        let kept = hold.kept
        hold.kept = []
        hold.isOpen = false
        guard !kept.isEmpty else { return }
        trace.note("the network lets go of \(kept.count) messages")
        let spread = generator.pick([0, 20, 200] as [UInt64])
        let isInOrder = generator.happens(permille: 500)
        var last = now
        for item in kept {
            let arrival = now + generator.draw(from: 0...spread)
            last = isInOrder ? max(last, arrival) : arrival
            time.at(last) { [self] in deliver(item) }
        }
    }

    // MARK: Refusals

    /// Returns whether to delay this refusal alone.
    private func delays(_ frame: PeerFrame) -> Bool {
        guard case .proposalsRefused = frame, options.nemesis.hold > 0, !areFaultsOver,
            !options.network.isStream
        else { return false }
        return generator.happens(permille: 300)
    }

    private func delay(_ refusal: Hold.Kept) {
        hold.refusals.append(refusal)
        let timeout = options.settings.electionTimeoutMilliseconds.upperBound
        time.after(generator.draw(from: timeout...(6 * timeout))) { [self] in
            if !hold.refusals.isEmpty { deliver(hold.refusals.removeFirst()) }
        }
    }

    /// Delivers a delayed refusal soon after the node has forwarded the same calls to the next
    /// leader. This order of events is common in practice.
    func releaseRefusal(of handed: PeerFrame, by process: SimulatedProcess) {
        guard case .proposals(let proposals) = handed, !hold.refusals.isEmpty else { return }
        let numbers = Set(proposals.proposals.map(\.number))
        let overdue = hold.refusals.firstIndex { item in
            guard case .proposalsRefused(let refused) = item.frame else { return false }
            return item.target == process.position && refused.term < proposals.term
                && !numbers.isDisjoint(with: refused.numbers)
        }
        guard let overdue else { return }
        let item = hold.refusals.remove(at: overdue)
        time.after(generator.draw(from: 0...2)) { [self] in deliver(item) }
    }

    private func deliver(_ item: Hold.Kept) {
        if item.links?.isLost(item.frame, to: item.target, sentIn: item.epoch) == true { return }
        deliver(item.frame, from: item.sender, to: processes[item.target], life: item.life)
    }

    /// Often delivers the messages of an earlier term to a server that has just begun to lead
    /// again.
    func planRelease(to leader: SimulatedProcess) {
        guard !hold.kept.isEmpty, leader.ledTerm > .zero || hold.isOutward,
            generator.happens(permille: 500)
        else { return }
        let reach = options.settings.heartbeatIntervalMilliseconds
        let epoch = hold.epoch
        time.after(generator.draw(from: 0...(2 * reach))) { [self] in
            if hold.epoch == epoch { releaseHold() }
        }
    }
}

extension PeerFrame {
    fileprivate var isAnswer: Bool {
        if case .raft(let message) = self { return message.isReplyToLeader }
        return isAnswerToNode
    }

    /// Whether this is a leader's answer to a request for another node's clients.
    var isAnswerToNode: Bool {
        switch self {
        case .proposalsRefused, .readIndexReply, .renewalsPromised: true
        case .raft, .proposals, .readIndexRequest, .stateDigest: false
        }
    }
}
