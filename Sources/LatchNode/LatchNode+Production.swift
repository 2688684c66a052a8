package import Logging
package import NIOCore
import NIOPosix
package import PeerTransport
package import RaftCore
package import RaftStorage
import Sockets

extension LatchNode {
    /// A large transaction holds all later entries back, so it must find a free thread. Beside it
    /// run at most two large reads, a search of leases, and short work.
    private static let background: BackgroundRunner = runner(threads: 6)
    /// glibc gives freed memory back to the heap of the thread that allocated it. So each thread
    /// that has worked on a snapshot or a backup would keep room for a whole state.
    private static let snapshots: BackgroundRunner = runner(threads: 1)

    private static func runner(threads: Int) -> BackgroundRunner {
        let pool: NIOThreadPool = NIOThreadPool(numberOfThreads: threads)
        pool.start()
        return { work in pool.submit { _ in work() } }
    }

    /// Creates a node with real storage, real sockets and real threads.
    ///
    /// - Throws: The errors of the designated initializer.
    package convenience init(
        settings: NodeSettings, storage: RaftStorage, recovered: PersistentState,
        transport configuration: PeerTransport.Configuration, loop: any EventLoop, seed: UInt64,
        logger: Logger,
        onHalt: @escaping @Sendable (HaltReason) -> Void
    ) throws {
        var configuration = configuration
        configuration.level = settings.level
        var links: PeerTransport?
        try self.init(
            settings: settings, disk: storage, recovered: recovered, loop: loop, seed: seed,
            logger: logger, runners: (Self.background, Self.snapshots), onHalt: onHalt,
            links: { onEvent in
                let transport = PeerTransport(
                    configuration: configuration, loop: loop, onEvent: onEvent)
                links = transport
                return transport
            })
        slowTurns.threadClock = SlowTurns.processorTimeOfThread
        links?.standing = { [weak self] server, disk in
            self?.raft.standing(of: server, disk: disk) ?? .accepted
        }
        let founders = storage.identity.members
        links?.onJoin = { [weak self] request, answer in self?.admit(request, founders, answer) }
    }

    /// Lets a node join, or says who can or why not.
    private func admit(
        _ request: JoinRequest, _ founders: [String],
        _ answer: @escaping @Sendable (JoinAnswer) -> Void
    ) {
        let reply = Reply<MemberAnswer>(on: loop) { [weak self] result in
            guard let self else { return }
            answer(self.answer(to: request.member, founders, result))
        }
        // The transport has checked that the certificate is that of the node.
        submit(.changeMembers(.join(request.member), reply), from: .unchecked)
    }

    func answer(
        to joiner: Member, _ founders: [String], _ result: Result<MemberAnswer, NodeFailure>
    ) -> JoinAnswer {
        switch result {
        case .success(.done(let configuration)):
            guard let member = configuration.members.first(where: { $0.disk == joiner.disk }) else {
                return .later("the members have changed again")
            }
            logger.notice(
                "a node has joined",
                metadata: ["peer": "\(member.id)", "address": "\(member.peer)"])
            return .admitted(
                member.id, founders: founders,
                text: configuration.prospects(of: member))
        case .success(.refused(let refusal)):
            if case .notNow(let leader?) = refusal,
                let endpoint = members.first(where: { $0.id == leader }).flatMap({
                    Endpoint($0.peer)
                })
            {
                return .elsewhere(leader.number, endpoint)
            }
            if case .notNow = refusal { return .later("\(refusal)") }
            return .refused("\(refusal)")
        case .failure:
            return .later("node \(settings.server.number) cannot decide now")
        }
    }
}

extension ClusterConfiguration {
    /// Says what becomes of a server that has just joined.
    fileprivate func prospects(of member: Member) -> String {
        if member.kind == .observer { return "an observer: it gets all data, and never votes" }
        if members.contains(where: { $0.id.number == member.id.number && $0.id != member.id }) {
            return "it takes the place of the node that had its number"
        }
        let ready = members.count { $0.kind == .learner && $0.departure == .stays }
        let missing = min((voters.count + 1) | 1, wantedVoters) - voters.count
        if missing <= 0 {
            return "a learner: \(voters.count) nodes vote. It takes the next free place"
        }
        return ready < missing
            ? "a learner. With one more node both will vote" : "it votes as soon as it has all data"
    }
}
