import Foundation
import Logging
import NIOCore
import NIOPosix
import PeerTransport
import RaftCore
import RaftStorage
import Sockets

/// Asks the other members of a stopped node whether they live, and whether they know more.
///
/// It connects as this node, and asks for pre-votes, which change nothing (thesis §9.6). A member
/// grants one only if its own log is not newer.
final class Inquiry: @unchecked Sendable {
    struct Result: Sendable {
        var alive: Set<ServerID> = []
        var knowingMore: Set<ServerID> = []
        /// Whether a member hears a leader.
        var hearsLeader = false
        /// The members that have said what they know.
        var answered: Set<ServerID> = []
        /// Why a member does not accept this node. It is alive all the same.
        var refusal: String?
    }

    private static let patience = Duration.seconds(4)
    private static let pause = Duration.milliseconds(200)
    /// Higher than any term, so that it is never too old.
    private static let term = Term(1 << 61)

    private let server: ServerID
    private let position: LogPosition
    private var transport: PeerTransport?
    // Used on the transport's loop only.
    private var result = Result()

    private init(_ server: ServerID, _ position: LogPosition) {
        self.server = server
        self.position = position
    }

    /// - Parameters:
    ///   - others: The other members. Those in the file may have other addresses now.
    ///   - position: The last entry that this node has.
    static func ask(
        _ others: [Member], _ loaded: LoadedConfiguration, _ file: String,
        _ identity: StorageIdentity,
        _ position: LogPosition
    ) async throws(StartFailure) -> Result {
        let settings = loaded.configuration
        let peers = peers(others, of: settings.node, file: settings.addresses)
        guard !peers.isEmpty else { return Result() }
        var server = Server(
            file: file, configuration: settings, bootstrap: false, logger: Logger(label: "latchd"))
        var loaded = loaded
        do throws(ConfigurationFailure) {
            server.credentials = try loaded.readCredentials(file: file)
        } catch {
            throw StartFailure(.badConfiguration, error.description)
        }
        let inquiry = Inquiry(identity.serverID, position)
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let links: PeerTransport.Configuration = server.transportConfiguration(
            of: identity, peers: peers)
        let transport = PeerTransport(
            configuration: links, loop: loop, onEvent: { inquiry.handle($0) })
        inquiry.transport = transport
        do {
            try await transport.start()
        } catch {
            throw StartFailure(
                .addressUnavailable, "peer port: \(error). If this node runs, stop it first")
        }
        let end = ContinuousClock.now + patience
        // A member behind a slow link must not count as dead. Each side connects and says hello.
        let slowEnd: ContinuousClock.Instant =
            .now + .nanoseconds(4 * links.attemptTimeout.nanoseconds)
        while ContinuousClock.now < max(end, slowEnd) {
            try? await Task.sleep(for: pause)
            let isDone = try? await loop.submit {
                inquiry.askAgain()
                return inquiry.result.answered.count == peers.count
                    || ContinuousClock.now >= end && !inquiry.expectsMore
            }.get()
            if isDone == true { break }
        }
        let result = try? await loop.submit { inquiry.result }.get()
        await transport.shutdown()
        return result ?? Result()
    }

    /// Returns where `node` looks for the others. It leaves out addresses that belong to itself or
    /// to a member's successor now: their refusal would look like a sign of life.
    static func peers(
        _ others: [Member], of node: UInt16, file: [UInt16: Member]
    ) -> [PeerTransport.Peer] {
        others.compactMap { member in
            let heirs = others.filter { $0.succeeds(member) } + [file[node]].compactMap(\.self)
            let addresses = [member.peer, file[member.id.number]?.peer].compactMap(\.self)
                .filter { !heirs.map(\.peer).contains($0) }
            return PeerTransport.Peer(
                id: member.id, endpoints: addresses.compactMap { Endpoint($0) })
        }
    }

    private func handle(_ event: PeerEvent) {
        switch event {
        case .linkUp(let peer):
            result.alive.insert(peer)
        case .received(.raft(let message), let peer):
            guard case .requestVoteReply(let reply) = message.body else { return }
            result.answered.insert(peer)
            result.hearsLeader = result.hearsLeader || reply.hearsLeader
            if !reply.voteGranted, !reply.hearsLeader { result.knowingMore.insert(peer) }
        case .handshakeRefused(let peer?, let reason), .outlived(let peer, let reason):
            result.alive.insert(peer)
            result.refusal = reason
        // default: open set (only these events say something about a member)
        default:
            break
        }
    }

    /// Whether a connection or an answer is on its way.
    private var expectsMore: Bool {
        transport?.isConnecting == true
            || result.alive.subtracting(result.answered).contains {
                transport?.isConnected($0) == true
            }
    }

    /// Asks those that live and have not answered. Their own links may come up later.
    private func askAgain() {
        let request = RequestVote(
            lastLogIndex: position.index, lastLogTerm: position.term, isPreVote: true, round: 1,
            isLeadershipTransfer: false)
        let message = Message(from: server, term: Self.term, body: .requestVote(request))
        for peer in result.alive.subtracting(result.answered).sorted() {
            transport?.send(.raft(message), to: peer)
        }
        transport?.flush()
    }
}
