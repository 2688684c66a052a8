import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import LatchServiceSupport
import RaftCore
import Sockets
import SwiftProtobuf

// `latchd.v1.Cluster`: questions about the cluster and its latches. They need no session.
extension LatchService {
    var clusterMethods: [Method] {
        let desk = BackupDesk()
        return [
            method("Cluster/Status", for: .certified, status),
            method("Cluster/ListLatches", listLatches), method("Cluster/GetLatch", getLatch),
            method("Cluster/ChangeMembers", changeMembers),
            method("Cluster/Expect", expect), method("Cluster/ListJobs", listJobs),
            method("Cluster/Pause", pause), method("Cluster/Resume", resume),
            // A node knows the whole state anyway.
            method("Cluster/Backup", kind: .serverStreaming, for: .certified) {
                (call: Call, request: Latchd_V1_BackupRequest) throws(Failure) in
                BackupStream(call, request, of: self, at: desk).start()
            },
            method("Cluster/ConfirmBackup", for: .certified, confirmBackup),
        ]
    }

    @Sendable private func status(_ call: Call, _ request: Latchd_V1_StatusRequest) {
        guard request.write else { return reportStatus(to: call) }
        let sink = ResultSink(on: call.loop, canAskElsewhere: true) { result in
            guard call.isOpen else { return }
            if case .failed(let failure) = result { return call.fail(Failure(failure)) }
            reportStatus(to: call)
        }
        // No session has this id, so the command needs no right.
        let name = PrimitiveName(namespace: "", name: "latchctl-doctor")
        node.submit(.command(.closeSession(name, .max), sink), from: .unchecked)
    }

    private func reportStatus(to call: Call) {
        let (cluster, version, settings, life) = (cluster, version, node.settings, life)
        let reply = Reply<NodeStatus>(to: call) { status in
            Latchd_V1_StatusResponse.with {
                $0.cluster = cluster
                $0.identity = Latchd_V1_Identity(status, of: settings.introduction, life: life)
                $0.node = Latchd_V1_NodeStatus(status, server: settings.server, version: version)
                $0.node.knownLevel = UInt32(settings.level)
                if let certificates = call.certificates {
                    $0.node.certificateSeconds = Int64(certificates.secondsLeft)
                    $0.node.certificateWarnings = certificates.warnings
                    $0.node.authority = certificates.authority
                    $0.node.trustedAuthorities = certificates.trustedAuthorities
                    $0.node.trustsOldAuthority = certificates.trustsOldAuthority
                    $0.node.outdatedClients = certificates.outdatedClients
                    $0.node.certificateProblem = certificates.problem.map { "\($0)" } ?? ""
                }
                $0.node.insecure = call.servesStrangers
                $0.members = status.members.map { member in
                    var told = Latchd_V1_MemberStatus(member, status)
                    told.linked =
                        member.id == settings.server || status.connectedPeers.contains(member.id)
                    return told
                }
                $0.size = UInt32(status.raft.configuration.wantedVoters)
                $0.replaced = status.replaced.map { Latchd_V1_MemberStatus($0, status) }
            }
        }
        node.submit(.status(reply), from: call.caller)
    }

    @Sendable private func changeMembers(
        _ call: Call, _ request: Latchd_V1_ChangeMembersRequest
    ) throws(Failure) {
        let change: MemberRequest
        switch request.change {
        case .remove(let id):
            // A repetition may remove the replacement, which has the same number.
            call.isRepeatable = false
            change = .remove(number: UInt16(clamping: id), isForced: request.force)
        case .size(let count) where [1, 3, 5, 7].contains(count):
            change = .resize(Int(count))
        case .size: throw .invalid("size is 1, 3, 5 or 7: an even number stands no more losses")
        case .level(let level): change = .raise(to: UInt8(clamping: level))
        case nil: throw .invalid("name a member to remove, a size, or a cluster version (level)")
        }
        let reply = Reply<MemberAnswer>(to: call) {
            answer throws(Failure) -> any SwiftProtobuf.Message in
            guard case .refused(let refusal) = answer else {
                return Latchd_V1_ChangeMembersResponse()
            }
            if case .notNow = refusal {
                throw Failure(.noLeader, "nothing was done: \(refusal)")
            }
            return Latchd_V1_ChangeMembersResponse.with { $0.refusal = "\(refusal)" }
        }
        node.submit(.changeMembers(change, reply), from: call.caller)
    }

    @Sendable private func listLatches(
        _ call: Call, _ request: Latchd_V1_ListLatchesRequest
    ) throws(Failure) {
        let (after, size): (PrimitiveName?, Int) = try LatchRequest.page(
            request, atMost: Self.maximumPageSize)
        let query = ReadQuery.list(
            namespace: request.hasNamespace ? request.namespace : nil, prefix: request.prefix,
            after: after,
            // The extra row shows whether another page follows.
            limit: size + 1)
        let sink = call.sink { result in
            guard case .latches(let rows, let index) = result else { return nil }
            let now: UInt64 = node.settings.wallClock()
            let page = rows.prefix(Self.rowsOfPage(rows, atMost: size))
            return Latchd_V1_ListLatchesResponse.with {
                $0.latches = page.map {
                    Latchd_V1_LatchEntry(
                        $0, Latchd_V1_LatchState($0, hasSessions: false), atWallTime: now)
                }
                $0.index = index
                if page.count < rows.count, let last = page.last {
                    $0.nextPageToken = last.name.pageToken
                }
            }
        }
        node.submit(.read(query, sink), from: call.caller)
    }

    /// Returns the number of rows of a page, at least one. The names stay below 2 MiB, since many
    /// clients accept at most 4 MiB per message.
    private static func rowsOfPage(_ rows: [LatchView], atMost size: Int) -> Int {
        var bytes = 0
        for (position, row) in rows.prefix(size).enumerated() {
            bytes += row.state.participants.reduce(100) { $0 + $1.utf8.count + 4 }
            bytes += row.holders.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count + 60 }
            bytes += row.drains.reduce(0) { $0 + $1.successor.utf8.count + 30 }
            bytes += row.pause.map { $0.author.utf8.count + $0.reason.utf8.count } ?? 0
            if bytes > 2 << 20 { return max(position, 1) }
        }
        return min(rows.count, size)
    }

    private static let maximumPageSize = 1_000

    @Sendable private func getLatch(
        _ call: Call, _ request: Latchd_V1_GetLatchRequest
    ) throws(Failure) {
        try LatchRequest.check(request.namespace, "namespace")
        try LatchRequest.check(request.name, "name")
        let name = PrimitiveName(namespace: request.namespace, name: request.name)
        let subject = Subject(name: name)
        let (node, caller): (LatchNode, Caller) = (self.node, call.caller)
        @Sendable func answer(_ local: LocalView) throws(Failure) -> Latchd_V1_GetLatchResponse {
            guard let view = local.latch else { throw subject.noSuchLatch }
            let state: Latchd_V1_LatchState = Latchd_V1_LatchState(view) { other in
                caller.name.map { node.access.allows($0, .observe, on: other) } ?? true
            }
            return .with {
                $0.latch = Latchd_V1_LatchEntry(view, state, atWallTime: node.settings.wallClock())
                $0.index = local.index
                if let age = local.ageMilliseconds { $0.ageMs = age }
            }
        }
        if request.stale {
            return node.submit(.localView(name, Reply(to: call, answer: answer)), from: call.caller)
        }
        let sink = call.sink(about: subject) { result throws(Failure) in
            guard case .view(let view, let index) = result else { return nil }
            return try answer(LocalView(view, index: index, ageMilliseconds: nil))
        }
        node.submit(.read(.view(name), sink), from: call.caller)
    }
}

extension Latchd_V1_LatchEntry {
    fileprivate init(_ view: LatchView, _ state: Latchd_V1_LatchState, atWallTime now: UInt64) {
        self.init()
        (namespace, name, self.state) = (view.name.namespace, view.name.name, state)
        guard let since: Stamp = view.heldSince else { return }
        heldMs = since.age(at: Stamp(log: view.logTimeMilliseconds, wall: now))
    }
}

extension Latchd_V1_NodeStatus {
    fileprivate init(_ status: NodeStatus, server: ServerID, version: String) {
        self.init()
        id = UInt32(server.number)
        self.version = version
        role = Latchd_V1_Role(status.raft.role)
        ready = status.isSound
        uptimeMs = status.uptimeMilliseconds
        level = UInt32(status.raft.configuration.level)
        currentTerm = status.raft.currentTerm.rawValue
        leaderID = UInt32(status.raft.leader?.number ?? 0)
        commitIndex = status.raft.commitIndex.rawValue
        lastApplied = status.lastApplied
        lastLogIndex = status.raft.lastLogIndex.rawValue
        snapshotIndex = status.raft.snapshotIndex.rawValue
        durableIndex = status.raft.durableIndex.rawValue
        syncMs = status.syncMilliseconds
        shortestTtlMs = status.shortestTTLMilliseconds ?? 0
        for problem in status.problems { problems[problem.kind.rawValue] = problem.text }
        sessions = UInt64(status.sessions)
        latches = UInt64(status.primitives)
        stateDigest = status.digest
        configurationAgeMs = status.moment.milliseconds(since: status.file.readAt)
        configurationProblem = status.file.refusal
    }
}

extension Latchd_V1_Role {
    fileprivate init(_ role: Role) {
        switch role {
        case .follower: self = .follower
        case .preCandidate: self = .preCandidate
        case .candidate: self = .candidate
        case .leader: self = .leader
        }
    }
}

extension Latchd_V1_MemberStatus {
    fileprivate init(_ member: Member, _ status: NodeStatus) {
        self.init()
        id = UInt32(member.id.number)
        peerAddress = member.peer
        clientAddress = member.client
        leaving = member.departure != .stays
        role =
            switch member.kind {
            case .voter: .voter
            case .learner: .learner
            case .observer: .observer
            }
        guard let follower = status.raft.followers.first(where: { $0.id == member.id }) else {
            return
        }
        replication = .with {
            $0.matchIndex = follower.matchIndex.rawValue
            $0.nextIndex = follower.nextIndex.rawValue
            $0.lastHeardMs = status.moment.milliseconds(since: follower.lastHeard)
            switch follower.mode {
            case .probe: $0.state = .probe
            case .replicate: $0.state = .replicate
            case .snapshot: $0.state = .snapshot
            }
        }
    }
}
