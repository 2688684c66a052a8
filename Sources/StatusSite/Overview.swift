import LatchMachine
import LatchNode
import RaftCore
import Sockets

/// The data of the page, which requests it once a second: `/api/overview`.
struct Overview: Codable, Sendable {
    /// One member, whether or not it answers.
    struct Member: Codable, Sendable {
        var id: UInt16
        var isSelf: Bool
        var peerAddress: String
        var clientAddress: String
        /// `voter`, `learner`, `observer` or `leaving`.
        var standing: String
        /// The address of the member's own page, if it is configured.
        var page: String?
        /// The member's status. Nil if it did not answer.
        var node: NodePicture?
        /// The name of another cluster whose node answered at the member's address. Nil if there is
        /// none.
        var otherCluster: String?
    }

    /// One line of the timeline.
    struct Event: Codable, Sendable {
        /// The id of the line. The page does not draw a known line again.
        var key: String
        /// Milliseconds since 1970. 0 if the time is not known.
        var time: UInt64
        /// `server` or `latch`.
        var kind: String
        var text: String
        /// The following fields are only for events of latches.
        var namespace: String?
        var name: String?
        var participant: String?
        var cause: String?
        var token: String?
        var gapMs: UInt64?
        /// Nil for slot 0.
        var slot: Int?
    }

    var me: UInt16
    var cluster: String
    var version: String
    /// The level of the cluster. Nil if the node does not answer.
    var level: UInt8?
    var time: UInt64
    var members: [Member]
    /// The events, newest first.
    var events: [Event]
    /// The same without the events of latches, which could push all others out.
    var serverEvents: [Event]

    init(
        _ reading: Reading, own: NodePicture, others: [UInt16: NodePicture],
        _ settings: SiteSettings, _ node: NodeSettings
    ) {
        me = own.id
        cluster = settings.cluster
        version = settings.version
        level = reading.node?.status.raft.configuration.level
        time = reading.wallMilliseconds
        members = (reading.node?.status.members ?? node.members).map { member in
            let isSelf = member.id == node.server
            let told = isSelf ? own : others[member.id.number]
            let isOurs = told?.cluster == settings.cluster
            return Member(
                id: member.id.number, isSelf: isSelf,
                peerAddress: member.peer,
                clientAddress: member.client, standing: member.standing,
                page: Endpoint(member.status).map(settings.page),
                node: isOurs ? told : nil, otherCluster: isOurs ? nil : told?.cluster)
        }
        let ofServer = Self.serverEvents(reading)
        events = Self.newest(ofServer + Self.latchEvents(reading.terms))
        serverEvents = Self.newest(ofServer)
    }

    private static let eventsShown = 120

    private static func latchEvents(_ terms: TermMeter.Reading) -> [Event] {
        terms.changes.suffix(eventsShown).map(Event.init)
            + terms.deletions.suffix(eventsShown).map { Event($0.deleted, number: $0.number) }
    }

    private static func serverEvents(_ reading: Reading) -> [Event] {
        guard let node = reading.node else { return [] }
        return node.meters.events.suffix(eventsShown).map { timed in
            let age = (node.nanoseconds &- min(timed.nanoseconds, node.nanoseconds)) / 1_000_000
            return Event(timed, at: reading.wallMilliseconds &- age)
        }
    }

    private static func newest(_ events: [Event]) -> [Event] {
        let sorted = events.sorted {
            ($0.time, $0.key.count, $0.key) > ($1.time, $1.key.count, $1.key)
        }
        return Array(sorted.prefix(eventsShown))
    }
}

extension Member {
    /// One word about the member, for the page and the metrics.
    var standing: String { departure == .stays ? "\(kind)" : "leaving" }
}

extension Overview.Event {
    init(_ timed: TimedEvent, at time: UInt64) {
        key = "s\(timed.number)"
        self.time = time
        kind = "server"
        switch timed.event {
        case .leadership(let role, let term, let leader):
            text =
                if role == .leader {
                    "this node leads in Raft term \(term)"
                } else if let leader {
                    "node \(leader) leads in Raft term \(term)"
                } else {
                    "nobody leads in Raft term \(term); this node is a \(role)"
                }
        case .linkUp(let peer): text = "link to node \(peer) is up"
        case .linkDown(let peer): text = "link to node \(peer) is down"
        case .snapshotTaken(let index, let bytes):
            text = "took a snapshot of \(bytes) bytes through entry \(index)"
        case .snapshotInstalled(let index, let bytes):
            text = "got the leader's snapshot of \(bytes) bytes through entry \(index)"
        }
    }

    init(_ deleted: DeletedLatch, number: UInt64) {
        key = "l\(number)"
        time = deleted.edge.wallTimeMilliseconds
        kind = "latch"
        namespace = deleted.latch.name.namespace
        name = deleted.latch.name.name
        cause = deleted.edge.cause.word
        let holder = deleted.latch.holders.first
        text = holder == nil ? "was deleted" : "no longer holds: it \(deleted.edge.cause.ending)"
        participant = holder?.name
        token = holder.map { "\($0.fencingToken)" }
        if let holder, holder.slot > 0 { slot = holder.slot }
    }

    init(_ change: TermMeter.Change) {
        let (record, edge) = (change.term, change.term.edge)
        let ending: String = record.isByCrash ? "crashed" : edge.cause.ending
        key = "l\(change.number)"
        time = edge.wallTimeMilliseconds
        kind = "latch"
        text =
            record.isEnd
            ? "no longer holds: it \(ending)"
            : edge.cause == .joined
                ? "holds: nobody held it" : "holds: the previous holder \(ending)"
        namespace = record.name.namespace
        name = record.name.name
        participant = record.holder
        cause = edge.cause.word
        token = "\(record.fencingToken)"
        if record.slot > 0 { slot = record.slot }
        if !record.isEnd, edge.cause != .joined { gapMs = record.gapMilliseconds }
    }
}

extension Cause {
    /// The end of the sentence "the holder …".
    var ending: String {
        switch self {
        case .joined: "joined"
        case .resigned: "resigned"
        case .closed: "released it"
        case .expired: "did not renew in time"
        case .evicted: "was evicted"
        case .handedOver: "handed over"
        case .deleted: "lost the latch, which was deleted"
        case .restored: "lost it in a restore"
        }
    }
}
