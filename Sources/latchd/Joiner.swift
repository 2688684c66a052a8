import LatchNode
import Logging
import NIOCore
import NIOPosix
import PeerTransport
import RaftCore
import RaftStorage
import Sockets

/// Asks the members in the file to take this node, until the cluster has decided.
struct Joiner {
    let configuration: NodeConfiguration
    let credentials: LiveCredentials?
    /// The number of the new disk. The same one gets the same answer, if an answer was lost.
    let disk: UInt64
    /// Whether this node never votes.
    let observes: Bool
    let level: UInt8
    let logger: Logger

    /// The time for which a refusal may pass by itself: the number may belong to a node that died
    /// a moment ago.
    private var patience: Duration {
        let timeout = configuration.tuning.raft.electionTimeoutMilliseconds.upperBound
        return max(.seconds(3), .milliseconds(2 * timeout))
    }

    /// Returns who this node is now.
    ///
    /// - Throws: `StartFailure` if a person must do something first.
    func join() async throws -> StorageIdentity {
        guard var own = configuration.addresses[configuration.node], configuration.members.count > 1
        else {
            throw StartFailure(
                .badConfiguration,
                "--join needs a member to ask: add a running node to members, beside this one")
        }
        own.disk = disk
        own.kind = observes ? .observer : .learner
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        // The member that decides looks whether others can reach this node.
        let port: any Channel
        do {
            port = try await ServerBootstrap(group: loop)
                .childChannelInitializer { $0.close() }
                .listen(on: configuration.peerListen, group: loop)
        } catch {
            throw StartFailure(.addressUnavailable, "peer port: \(error)")
        }
        do {
            let identity = try await ask(own, on: loop)
            try? await port.close()
            return identity
        } catch {
            try? await port.close()
            throw error
        }
    }

    private func ask(_ own: Member, on loop: any EventLoop) async throws -> StorageIdentity {
        let request = JoinRequest(
            clusterID: configuration.clusterID, clusterName: configuration.cluster, level: level,
            member: own)
        let members = configuration.members.filter { $0.id != configuration.node }
            .map { (node: $0.id, endpoint: $0.peer) }
        let began = ContinuousClock.now
        var reminder = began
        var asked = members[0]
        var turn = 0
        var silences: Int = 0
        while true {
            turn += 1
            // No question runs out of time before this moment.
            let slow: ContinuousClock.Instant = .now + .seconds(2)
            let reason: String
            do {
                let answer = try await PeerTransport.ask(
                    asked.node, at: asked.endpoint, request, credentials: credentials?.current,
                    linkTimeoutMilliseconds: configuration.linkTimeoutMilliseconds,
                    silences: silences, on: loop)
                switch answer {
                case .admitted(let id, let founders, let text):
                    logger.notice(
                        "joined the cluster",
                        metadata: [
                            "cluster": "\(configuration.cluster)", "node": "\(configuration.node)",
                            "next": "\(text)",
                        ])
                    return StorageIdentity(
                        clusterName: configuration.cluster, serverID: id, members: founders)
                case .elsewhere(let node, let endpoint):
                    asked = (node, endpoint)
                    try await Task.sleep(for: .milliseconds(50))
                    continue
                case .later(let text): reason = text
                case .refused(let text):
                    guard ContinuousClock.now - began < patience else {
                        throw StartFailure(.notAMember, text)
                    }
                    reason = text
                }
                if ContinuousClock.now < slow { silences = 0 }
            } catch let failure as StartFailure {
                throw failure
            } catch let error as CancellationError {
                throw error
            } catch let failure as ConnectFailure {
                if ContinuousClock.now >= slow { silences += 1 }
                reason = "\(failure)"
            } catch {
                reason = "\(PeerTransport.silentPort) (\(error))"
            }
            if ContinuousClock.now >= reminder {
                reminder = ContinuousClock.now + .seconds(10)
                logger.info(
                    "waits to join",
                    metadata: ["asked": "\(asked.endpoint)", "reason": "\(reason)"])
            }
            asked = members[turn % members.count]
            try await Task.sleep(for: .milliseconds(200))
        }
    }
}

extension NodeConfiguration {
    /// Detects a dead link within two election timeouts, without waiting for TCP (N8).
    var linkTimeoutMilliseconds: UInt64 {
        UInt64(2 * tuning.raft.electionTimeoutMilliseconds.lowerBound)
    }

    /// The addresses of the members in this file, by number.
    var addresses: [UInt16: RaftCore.Member] {
        Dictionary(
            uniqueKeysWithValues: members.map { member in
                var told = RaftCore.Member(
                    id: ServerID(member.id), peer: member.peer, client: member.client)
                told.status = member.status.map { "\($0)" } ?? ""
                return (member.id, told)
            })
    }
}
