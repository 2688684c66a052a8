import EtcdService
import Foundation
import GRPCEdge
import LatchMachine
import LatchNode
import LatchService
import Logging
import NIOCore
import NIOPosix
import PeerTransport
import RaftCore
import RaftStorage
import ServiceLifecycle
import Sockets
import StatusSite
import UnixSignals

/// Builds one node from its modules, runs it until a signal, and stops it in order.
struct Server: Service {
    /// The path of the configuration.
    let file: String
    var configuration: NodeConfiguration
    /// Nil: all ports are plaintext.
    var credentials: LiveCredentials?
    /// Whether to create the data directory if it is missing, for the first start of a new cluster.
    let bootstrap: Bool
    /// Whether to join a running cluster if there is no data.
    var joins = false
    /// Whether to join as an observer, which never votes.
    var observes = false
    /// Whether to put existing data aside before.
    var setsAside = false
    /// The newest level that this node knows.
    var level = ClusterConfiguration.newestLevel
    let logger: Logger
    /// Nil unless the node runs with `--dev`.
    var development: DevelopmentNode?
    /// One element for each SIGHUP, except that several may be one.
    private(set) var hangups = AsyncStream<Void> { $0.finish() }

    /// Runs the node until SIGTERM or SIGINT.
    ///
    /// - Throws: `StartFailure` with the exit status of the process.
    func runUntilSignal() async throws {
        var server = self
        Signals.leaveChildrenToKernel()
        if development == nil { server.hangups = Signals.ignoreAllButEnding(logger) }
        DescriptorLimit.raise(toServe: configuration.tuning.limits.clientConnections, logger)
        let group = ServiceGroup(
            configuration: .init(
                services: [
                    .init(service: server, successTerminationBehavior: .gracefullyShutdownGroup)
                ],
                gracefulShutdownSignals: [.sigterm, .sigint], logger: logger))
        try await group.run()
    }

    func run() async throws {
        let storage: RaftStorage
        let recovered: PersistentState
        do {
            (storage, recovered) = try await openStorage()
        } catch is CancellationError {
            return logger.info("stopped before it has joined")
        }
        development?.unlinkData()
        // Two threads: one for the node and its peers, one for clients. So a flood of client bytes
        // never delays a heartbeat.
        let nodeGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let edgeGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let node: LatchNode
        do {
            node = try LatchNode(
                settings: nodeSettings(of: storage), storage: storage, recovered: recovered,
                transport: transportConfiguration(of: storage.identity),
                loop: nodeGroup.next(), seed: UInt64.random(in: .min ... .max), logger: logger,
                onHalt: { Self.halt($0) })
        } catch {
            throw StartFailure(
                .damagedData,
                "\(configuration.dataDirectory): \(error). Did another version of latchd write it? "
                    + "CHANGELOG.md says which versions fit together")
        }
        let id = storage.identity.serverID
        if joins, !observes, node.raft.configuration[id]?.kind == .observer {
            logger.warning(
                """
                --join did nothing: this node has data, and stays an observer. To let it vote: \
                latchctl members remove \(id.number), then \(Installation.waysToRejoin)
                """)
        }
        let terms = TermMeter(after: node.lastOldIndex)
        node.termObserver = terms
        let etcd = EtcdService(node: node, life: storage.identity.life)
        let edge = GRPCServer(
            methods: service(of: node, storage.identity).methods + etcd.methods,
            settings: edgeSettings(of: node, storage.identity), group: edgeGroup,
            onEvent: { [logger] in Self.report($0, logger, to: node) })
        do {
            try await node.start()
        } catch {
            throw StartFailure(.addressUnavailable, "peer port: \(error)")
        }
        do {
            let address = try await edge.start()
            logger.info(
                "node started",
                metadata: [
                    "cluster": "\(configuration.cluster)", "version": "\(latchdVersion)",
                    "clients": "\(Endpoint(address) ?? configuration.clientListen)",
                    "peers": "\(configuration.peerListen)",
                    "data": "\(configuration.dataDirectory)",
                    "tls": "\(configuration.tlsDirectory ?? "off")",
                ])
            if configuration.isInsecure { logger.warning("\(insecurity)") }
        } catch {
            await node.stop()
            throw StartFailure(.addressUnavailable, "client port: \(error)")
        }
        let site = try await startSite(node, edge, terms)
        let reloads = Task { [storage] in await reload(node, edge, storage) }
        defer { reloads.cancel() }
        let looks: Task<Void, Never> = Task { [storage] in await node.watchFiles(of: storage) }
        let manager = ServiceManager()
        manager?.attend(node)
        development?.announce(node)
        try? await gracefulShutdown()
        looks.cancel()
        manager?.stopping()
        await shutDown(node, etcd, edge)
        // All calls are decided and the disk is closed. The remaining clean-up must not delay the
        // end of the process, for example if a thread writes to a blocked standard error.
        MultiThreadedEventLoopGroup.singleton.any().scheduleTask(in: .milliseconds(300)) {
            LogSink.standardError.flush()
            _exit(ExitStatus.success.rawValue)
        }
        await site?.shutdown()
        try await edgeGroup.shutdownGracefully()
        try await nodeGroup.shutdownGracefully()
    }

    /// Stops the node in less than five seconds.
    ///
    /// It first takes etcd's waiters out of their queues, which needs the log. It hands leadership
    /// over, so that the cluster continues at once. Then each caller gets an answer, and each open
    /// stream the address of another node. The client port closes last.
    private func shutDown(_ node: LatchNode, _ etcd: EtcdService, _ edge: GRPCServer) async {
        // A second signal has no effect: the process already stops, and within a time limit.
        signal(SIGTERM, SIG_IGN)
        signal(SIGINT, SIG_IGN)
        logger.info("stopping: handing leadership over")
        let limit = MultiThreadedEventLoopGroup.singleton.any().scheduleTask(
            in: .milliseconds(4_500)
        ) {
            // A hanging disk must not delay the end of the process. Only unacknowledged data can be
            // lost.
            LogSink.standardError.end(with: "stopping took too long; was the disk hanging?")
            _exit(ExitStatus.tryAgain.rawValue)
        }
        try? await etcd.retire(within: .milliseconds(1_000)).get()
        await node.retire(within: .milliseconds(1_500))
        await node.stop()
        await edge.shutdown(drainTimeout: .milliseconds(1_000))
        limit.cancel()
        logger.info("stopped")
    }

    private typealias Opened = (storage: RaftStorage, recovered: PersistentState)

    private func openStorage() async throws -> Opened {
        let owner: DataOwner = DataOwner(of: configuration.dataDirectory)
        defer { owner.giveBack { logger.warning("\($0)") } }
        var founders = configuration.memberLines
        // Nobody can tell a lost disk of a single founder. So the node that begins anew must not be
        // taken for the old one by those that have joined since.
        if founders.count == 1 { founders.append("founded=\(UInt64.random(in: 1 ... .max))") }
        let identity = StorageIdentity(
            clusterName: configuration.cluster, serverID: ServerID(configuration.node),
            members: founders)
        var options = StorageOptions()
        options.bootstrap = bootstrap
        options.level = level
        options.watchesFiles = development == nil
        // Each member has its own checkpoint interval, so that two members seldom pause at once.
        // The others still form a quorum.
        let rank = configuration.members.firstIndex { $0.id == configuration.node } ?? 0
        options.checkpointPages += 350 * rank
        if !setsAside {
            do throws(StartFailure) {
                return try open(identity, options)
            } catch {
                guard joins, error.status == .noData else { throw error }
            }
        }
        // The cluster gives the id, so the data directory is created after its answer. Until then
        // the old data stays in its place.
        let joiner = Joiner(
            configuration: configuration, credentials: credentials, disk: options.newDisk,
            observes: observes, level: level, logger: logger)
        let admitted = try await cancelWhenGracefulShutdown { try await joiner.join() }
        if setsAside { try setDataAside(for: admitted, disk: options.newDisk) }
        options.bootstrap = true
        return try open(admitted, options)
    }

    private func setDataAside(for identity: StorageIdentity, disk: UInt64) throws(StartFailure) {
        let name = Beginning.setAsideName(at: WallClock.now())
        do throws(StorageFailure) {
            let folder = try RaftStorage.replaceState(
                in: configuration.dataDirectory, with: nil, identity: identity, disk: disk,
                settingAside: name)
            guard let folder else { return }
            logger.notice("the old data is set aside", metadata: ["path": "\(folder)"])
        } catch {
            throw StartFailure(ExitStatus(error), "\(error)")
        }
    }

    private func open(
        _ identity: StorageIdentity, _ options: StorageOptions
    ) throws(StartFailure) -> Opened {
        let opened: Opened
        do throws(StorageFailure) {
            opened = try RaftStorage.open(
                directory: configuration.dataDirectory, identity: identity, options: options)
        } catch {
            throw StartFailure(ExitStatus(error), "\(error)")
        }
        logger.info(
            "data opened",
            metadata: [
                "term": "\(opened.recovered.currentTerm)",
                "entries": "\(opened.recovered.entries.count)",
                "snapshot": "\(opened.recovered.snapshot?.lastIncludedIndex ?? .zero)",
            ])
        if !opened.storage.narrowed.isEmpty {
            logger.notice(
                "a group could write to the data; it no longer can",
                metadata: ["paths": "\(opened.storage.narrowed.joined(separator: " "))"])
        }
        if bootstrap, opened.recovered.currentTerm > .zero {
            logger.warning(
                """
                --bootstrap did nothing: there is data. Take it out of the command: a node that \
                is started with it after its data was lost votes as if it had never voted
                """)
        }
        return opened
    }

    // MARK: Settings

    func nodeSettings(of storage: RaftStorage) -> NodeSettings {
        let addresses = configuration.addresses
        var settings = NodeSettings(
            server: storage.identity.serverID,
            members: storage.identity.members.compactMap { line in
                let parts = line.split(separator: "=", maxSplits: 1).map(String.init)
                guard parts.count == 2, let number = UInt16(parts[0]) else { return nil }
                var member = Member(id: ServerID(number), peer: parts[1])
                member.client = addresses[number]?.client ?? ""
                member.status = addresses[number]?.status ?? ""
                return member
            })
        settings.level = level
        // A rival that runs connects at least once a second. None knows the port of `--dev`.
        settings.lookoutMilliseconds = development == nil ? 1_100 : 0
        settings.tuning.addresses = addresses
        settings.introduction = introduction(of: storage.identity)
        let tuning = configuration.tuning
        settings.tuning.logsHolders = tuning.log.holders
        let raft = tuning.raft
        let election = raft.electionTimeoutMilliseconds
        settings.raft.heartbeatIntervalMilliseconds = UInt64(raft.heartbeatMilliseconds)
        settings.raft.electionTimeoutMilliseconds =
            UInt64(election.lowerBound)...UInt64(election.upperBound)
        settings.raft.unreachableLeaderDelayMilliseconds = UInt64(
            raft.unreachableLeaderDelayMilliseconds)
        settings.raft.maximumUncommittedBytes = tuning.limits.uncommittedBytes
        settings.raft.entriesKeptBehindSnapshot = tuning.snapshot.keepEntries
        settings.tuning.graceMilliseconds = UInt64(tuning.sessions.graceMilliseconds)
        settings.servesStrangers = configuration.isInsecure
        settings.requestTimeoutMilliseconds = UInt64(
            tuning.limits.requestTimeoutMilliseconds)
        settings.tuning.maximumPendingCalls = tuning.limits.requestsInFlight
        settings.tuning.maximumSubscribers = tuning.limits.eventStreams
        settings.tuning.snapshotEveryEntries = UInt64(tuning.snapshot.everyEntries)
        // An operator who asks for more entries than the default gets 1 KiB for each.
        settings.tuning.snapshotEveryBytes = max(
            settings.tuning.snapshotEveryBytes, tuning.snapshot.everyEntries << 10)
        settings.raft.bytesKeptBehindSnapshot = max(
            settings.raft.bytesKeptBehindSnapshot, tuning.snapshot.keepEntries << 10)
        return settings
    }

    private var insecurity: String {
        credentials == nil
            ? "insecure: true: whoever reaches the peer port can vote, and whoever reaches the client port can evict"
            : "insecure: true: clients without a certificate or a right are served; the log names them"
    }

    /// This node's disk and addresses, as it tells them to the others.
    private func introduction(of identity: StorageIdentity) -> Member {
        let own = configuration.addresses[configuration.node]
        return Member(
            id: identity.serverID, disk: identity.disk, peer: own?.peer ?? "",
            client: own?.client ?? "", status: own?.status ?? "")
    }

    /// - Parameter peers: The members to connect to from the start. A node finds them by itself.
    func transportConfiguration(
        of identity: StorageIdentity, peers: [PeerTransport.Peer] = []
    ) -> PeerTransport.Configuration {
        var transport = PeerTransport.Configuration(
            clusterID: configuration.clusterID, clusterName: configuration.cluster,
            serverID: identity.serverID, peers: peers,
            endpoint: configuration.peerListen,
            memberDigest: identity.life,
            linkTimeoutMilliseconds: configuration.linkTimeoutMilliseconds)
        transport.formerLives = identity.formerLives
        transport.disk = identity.disk
        transport.introduction = introduction(of: identity)
        transport.credentials = credentials
        return transport
    }

    private func service(of node: LatchNode, _ identity: StorageIdentity) -> LatchService {
        LatchService(
            node: node, cluster: configuration.cluster, version: latchdVersion, life: identity.life)
    }

    func edgeSettings(of node: LatchNode, _ identity: StorageIdentity) -> EdgeSettings {
        var settings = EdgeSettings(endpoint: configuration.clientListen)
        let limits = configuration.tuning.limits
        settings.maximumConnections =
            DescriptorLimit.shares(wanted: limits.clientConnections).clients
        settings.maximumConnectionsPerAddress = limits.clientConnectionsPerAddress
        settings.credentials = credentials
        settings.gateway = EtcdService.gateway(of: node)
        settings.servesStrangers = configuration.isInsecure
        settings.admitsStrangers = { node.admitsStrangers }
        settings.addressee = service(of: node, identity).addressee
        return settings
    }

    // MARK: Events

    /// Ends the process at once and without clean-up, because the node must not send any more
    /// answers.
    private static func halt(_ reason: LatchNode.HaltReason) {
        let code: ExitStatus
        switch reason {
        case .storage: code = .diskFailure
        case .invariant: code = .invariantViolated
        case .outlived: code = .notAMember
        }
        LogSink.standardError.end(with: "halted", ["reason": "\(reason)"])
        _exit(code.rawValue)
    }

    private static func report(_ event: EdgeEvent, _ logger: Logger, to node: LatchNode) {
        switch event {
        case .connectionRefused(let limit):
            logger.warning("client connection refused", metadata: ["limit": "\(limit)"])
            node.noteRefusedClient(because: "the limit on connections is \(limit)")
        case .acceptFailed(let reason):
            logger.warning("cannot accept a client connection", metadata: ["reason": "\(reason)"])
            node.noteRefusedClient(because: reason)
        case .hostilePeer(let reason, let address):
            logger.warning(
                "client connection closed",
                metadata: ["reason": "\(reason)", "address": "\(address)"])
        case .silentPeer(let address):
            logger.info("client answered no ping", metadata: ["address": "\(address)"])
        case .connectionFailed(let reason, let address):
            logger.info(
                "client connection failed",
                metadata: ["reason": "\(reason)", "address": "\(address)"])
        case .strangerServed(let method, let reason, let address):
            logger.warning(
                "a stranger was served, because the configuration says insecure: true",
                metadata: [
                    "method": "\(method)", "reason": "\(reason)", "address": "\(address)",
                ])
        case .drainCut(let openCalls):
            logger.info("open calls were cut", metadata: ["calls": "\(openCalls)"])
        case .suppressed(let count):
            logger.warning("client events left out of the log", metadata: ["count": "\(count)"])
        }
    }
}

extension StorageIdentity {
    /// The digest of the first members, which names the life of the cluster. Nodes refuse a peer
    /// with another one.
    var life: UInt64 { digest(ofMembers: members) }
}
