import NIOCore
import RaftCore
import Sockets

/// A node that has the name of this cluster, but another log.
package struct Rival: Hashable, Sendable, CustomStringConvertible {
    package let number: UInt16
    /// The address at which it has refused this node, or else the IP address of its Hello.
    package var address: String
    /// The digest of its first members. Nil unless its Hello has shown another one than this
    /// node's.
    package var life: UInt64?
    /// Whether this cluster was restored from the rival's.
    package var isFormer: Bool

    package init(number: UInt16, address: String, life: UInt64? = nil, isFormer: Bool = false) {
        self.number = number
        self.address = address
        self.life = life
        self.isFormer = isFormer
    }

    package var description: String { "node \(number) at \(address)" }
}

/// The rivals that this node has met lately.
struct RivalTable {
    private struct Entry {
        var rival: Rival
        var contacts: Int = 0
        var metAt: NIODeadline
    }

    /// An outlived or dismissed node ends at its first refusal, so it has fewer contacts.
    private static let contactsOfLasting: Int = 3

    private var entries: [UInt16: Entry] = [:]

    /// The rivals in ascending order of their numbers, without those that may be ending.
    var rivals: [Rival] {
        entries.values.filter {
            $0.contacts >= Self.contactsOfLasting || $0.rival.life != nil && !$0.rival.isFormer
        }.map(\.rival).sorted { $0.number < $1.number }
    }

    /// Notes one contact. Returns whether it is one of the first with this rival.
    /// - Parameter isDialled: Whether this node made the connection, and so knows the port.
    mutating func note(_ rival: Rival, isDialled: Bool, at now: NIODeadline) -> Bool {
        guard entries[rival.number] != nil || entries.count < ClusterConfiguration.maximumMembers
        else { return false }
        var entry = entries[rival.number] ?? Entry(rival: rival, metAt: now)
        if isDialled {
            entry.rival.address = rival.address
        } else {
            (entry.rival.life, entry.rival.isFormer) = (rival.life, rival.isFormer)
        }
        entry.contacts += 1
        entry.metAt = now
        entries[rival.number] = entry
        return entry.contacts < Self.contactsOfLasting
    }

    mutating func forgetSilent(for time: TimeAmount, at now: NIODeadline) {
        entries = entries.filter { now - $0.value.metAt < time }
    }
}

extension Hello {
    /// Whether the dialler wants no link. It only shows its digest to a node that is no member.
    var isVisit: Bool { linkTimeoutMilliseconds == 0 }
}

extension HandshakeRefusal {
    /// Whether the two sides have the same cluster name, but not the same log.
    var showsRival: Bool { [.memberDigestDiffers, .outlived, .otherDisk].contains(code) }
}

extension PeerTransport {
    /// Makes `nodes` the nodes to visit about once a second. They are no members, so no link would
    /// find out that they run as another cluster.
    package func visit(_ nodes: [Peer]) {
        loop.assertInEventLoop()
        guard isRunning else { return }
        for (number, link) in visits where !nodes.contains(link.peer) {
            _ = link.stop()
            visits[number] = nil
        }
        for node in nodes where visits[node.id.number] == nil {
            let link = OutboundLink(to: node, kind: .main, of: self, isVisit: true)
            visits[node.id.number] = link
            link.dial()
        }
    }

    /// Notes a Hello that this node has refused.
    func noteRival(_ hello: Hello, from address: String) {
        // `latchd restore` asks without a disk.
        guard hello.disk != 0, hello.receiver.number == rules.serverID.number else { return }
        let rival = Rival(
            number: hello.sender.number, address: address,
            life: hello.memberDigest == rules.memberDigest ? nil : hello.memberDigest,
            isFormer: rules.formerLives.contains(hello.memberDigest))
        if rivalTable.note(rival, isDialled: false, at: .now()) {
            // The rival may be serving clients until it hears of this node.
            for link in Array(mainLinks.values) + visits.values
            where link.peer.id.number == rival.number {
                link.dialNow()
            }
        }
        reportRivals()
    }

    /// Notes that a rival has refused this node.
    func noteRival(_ server: ServerID, at endpoint: Endpoint) {
        let rival = Rival(number: server.number, address: "\(endpoint)")
        _ = rivalTable.note(rival, isDialled: true, at: .now())
        reportRivals()
    }

    func reportRivals() {
        rivalTable.forgetSilent(
            for: .bounded(milliseconds: configuration.rivalMemoryMilliseconds), at: .now())
        let rivals = rivalTable.rivals
        guard rivals != reportedRivals else { return }
        reportedRivals = rivals
        emit(.rivals(rivals))
    }
}
