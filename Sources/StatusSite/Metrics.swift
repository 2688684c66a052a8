import LatchMachine
import LatchNode
import RaftCore
import Sockets

/// The page `/metrics`, made from a reading. Dashboards and alerts use the names of the metrics, so
/// do not change them.
enum Metrics {
    static func text(
        _ reading: Reading, health: Health, settings: SiteSettings, node: NodeSettings
    ) -> String {
        var page = Exposition()
        page.gauges(
            "latchd_build_info", "The version of latchd, as a label; always 1.",
            [(["version": settings.version], 1)])
        page.gauges(
            "latchd_node_info", "The cluster and the node, as labels; always 1.",
            [(["cluster": settings.cluster, "node": "\(node.server.number)"], 1)])
        page.gauges(
            "latchd_check_passing",
            "1 if the health check passes: alive, ready, quorum or progress.",
            health.checks.map { (["check": $0.name.rawValue], $0.passes ? 1 : 0) })
        page.gauge(
            "latchd_known_level", "The newest cluster version that the node knows.",
            UInt64(node.level))
        let members = reading.node?.status.members ?? node.members
        page.gauges(
            "latchd_members", "Members of the cluster, by standing.",
            ["voter", "learner", "observer", "leaving"].map { standing in
                (["standing": standing], Double(members.count { $0.standing == standing }))
            })
        if let own = reading.node {
            page.gauge(
                "latchd_voters_wanted", "The number of voters that the cluster wants.",
                UInt64(own.status.raft.configuration.wantedVoters))
            page.gauge(
                "latchd_backup_timestamp_seconds",
                "Time of the newest stored backup; 0 if the node was told of none since its start.",
                own.meters.backupMilliseconds / 1_000)
        }
        if let credentials = settings.credentials { certificates(credentials, &page) }
        page.gauge(
            "latchd_insecure", "1 if the configuration says insecure: true.",
            settings.servesStrangers ? 1 : 0)
        if let read = reading.node {
            page.gauges(
                "latchd_problem",
                "1 if the node has the problem: disk, commit, state, clients, rival or slow.",
                NodeProblem.Kind.allCases.map { kind in
                    let isThere = read.status.problems.contains { $0.kind == kind }
                    return (["kind": kind.rawValue], isThere ? 1 : 0)
                })
            raft(read, node, &page)
            work(read, node, &page)
            disk(read, &page)
        }
        terms(reading.terms, &page)
        if let edge = reading.edge { calls(edge, &page) }
        process(reading, &page)
        return page.text
    }

    private static func certificates(_ credentials: LiveCredentials, _ page: inout Exposition) {
        let current: Credentials = credentials.current
        page.gauge(
            "latchd_certificate_seconds",
            "Time until the node's certificate or a CA above it ends.", current.secondsLeft)
        page.gauge(
            "latchd_certificates_ending",
            "Certificates near their end or past it: the node's, CAs' and clients'.",
            current.nearEnds.count)
        page.gauge(
            "latchd_certificate_unusable", "1 if its newest files cannot be used.",
            credentials.problem == nil ? 0 : 1)
        let keys: [UInt64] = current.trustedAuthorities
        let digest: UInt64 = keys.reduce(0, ^) >> 32
        page.gauge(
            "latchd_trusts_old_ca", "1 if the node trusts both CAs of a rotation.",
            current.trustsOldAuthority ? 1 : 0)
        page.gauge("latchd_trusted_cas_digest", "Equal on nodes that trust the same CAs.", digest)
    }

    private static func raft(
        _ read: NodeReading, _ node: NodeSettings, _ page: inout Exposition
    ) {
        let (raft, meters) = (read.status.raft, read.meters)
        page.gauge(
            "latchd_level", "The cluster version; it rises at the end of an upgrade.",
            UInt64(raft.configuration.level))
        page.gauge("latchd_raft_term", "The Raft term.", raft.currentTerm.rawValue)
        page.gauges(
            "latchd_raft_role", "1 for the role that the node has.",
            Role.allCases.map { (["role": "\($0)"], $0 == raft.role ? 1 : 0) })
        page.gauge(
            "latchd_raft_leader_known", "1 if the node knows a leader of its Raft term.",
            raft.leader == nil ? 0 : 1)
        page.gauge(
            "latchd_raft_leader_id", "The leader's id; 0 if none is known.",
            raft.leader?.number ?? 0)
        page.counter(
            "latchd_raft_leader_changes_total",
            "Changes of the leader that the node saw.",
            meters.leaderChanges)
        page.counter(
            "latchd_raft_elections_started_total", "Elections that the node began.",
            meters.electionsStarted)
        page.counter(
            "latchd_raft_elections_won_total", "Elections that the node won.", meters.electionsWon)
        page.counter(
            "latchd_raft_quorum_losses_total",
            "Times that the node stopped leading because it heard no majority.",
            meters.quorumLosses)
        page.gauge(
            "latchd_raft_commit_index", "The last entry known to be committed.",
            raft.commitIndex.rawValue)
        page.gauge(
            "latchd_raft_applied_index", "The last entry applied to the latches.",
            read.status.lastApplied)
        page.gauge(
            "latchd_raft_last_log_index", "The last entry in the log.", raft.lastLogIndex.rawValue)
        page.gauge(
            "latchd_raft_durable_index", "The last entry known to be on the node's disk.",
            raft.durableIndex.rawValue)
        page.gauge(
            "latchd_raft_snapshot_index", "The last entry in the snapshot.",
            raft.snapshotIndex.rawValue)
        peers(read, node, &page)
    }

    static func peers(
        _ read: NodeReading, _ node: NodeSettings, _ page: inout Exposition
    ) {
        let status = read.status
        let others = status.members.map(\.id).filter { $0 != node.server }
        // A lost server and its successor have one number, and a label must not come twice.
        let followers = status.raft.followers.filter { others.contains($0.id) }
        page.gauges(
            "latchd_peer_connected", "1 if the node's link to the peer works.",
            others.map { peer in
                (["peer": "\(peer.number)"], status.connectedPeers.contains(peer) ? 1 : 0)
            })
        page.counter(
            "latchd_peer_links_lost_total", "Links to peers that were lost.",
            read.meters.linksLost)
        page.gauges(
            "latchd_peer_lag_entries",
            "Entries in the leader's log that the peer is not known to have; on the leader only.",
            followers.map { follower in
                let last = status.raft.lastLogIndex.rawValue
                let match = follower.matchIndex.rawValue
                return (["peer": "\(follower.id.number)"], Double(last >= match ? last - match : 0))
            })
        page.gauges(
            "latchd_peer_last_heard_seconds",
            "Time since the leader heard the peer; on the leader only.",
            followers.map { follower in
                let silence = status.moment.milliseconds(since: follower.lastHeard)
                return (["peer": "\(follower.id.number)"], Double(silence) / 1_000)
            })
    }

    private static func work(
        _ read: NodeReading, _ node: NodeSettings, _ page: inout Exposition
    ) {
        let (status, meters) = (read.status, read.meters)
        page.counter(
            "latchd_proposals_total", "Commands that the node put into the log as leader.",
            meters.proposals)
        page.counter(
            "latchd_proposals_refused_total", "Commands that the node refused as leader.",
            meters.proposalsRefused)
        page.counters(
            "latchd_refused_total", "Requests refused for lack of a right.",
            zip(Right.allCases, meters.refusals).map { (["right": "\($0)"], $1) })
        page.counter(
            "latchd_entries_applied_total", "Entries applied to the latches.", meters.applied)
        page.gauge(
            "latchd_pending_calls", "Calls accepted and not yet answered.", status.pendingCalls)
        page.gauge(
            "latchd_pending_calls_limit", "Limit of calls not yet answered.",
            status.tuning.maximumPendingCalls)
        page.gauge("latchd_latches", "Latches.", status.primitives)
        page.gauge("latchd_latches_limit", "Limit of latches.", node.limits.primitives)
        page.gauge("latchd_holders", "Holders of all latches, one for each slot.", status.holders)
        page.counter(
            "latchd_acquisitions_skipped_total", "Acquisitions within their minimum interval.",
            meters.skips)
        page.gauge("latchd_etcd_keys", "Keys of etcd's API.", status.keys)
        page.gauge("latchd_etcd_keys_limit", "Limit of keys.", node.limits.keysInAll)
        page.gauge("latchd_etcd_watches", "Watches of etcd's API on this node.", status.keyWatches)
        page.gauge("latchd_leases", "Leases.", status.leases)
        page.gauge("latchd_acquisitions", "Acquisitions that hold or wait.", status.acquisitions)
        page.gauge("latchd_acquisitions_limit", "Limit of acquisitions.", node.limits.acquisitions)
        page.gauge(
            "latchd_renewal_demand", "Renewals a second that all leases need.",
            status.renewalsPerSecond)
        page.gauge(
            "latchd_renewal_demand_limit", "Limit of renewals a second.",
            node.maximumRenewalsPerSecond)
        page.gauge(
            "latchd_sessions", "Open sessions and leases.",
            status.sessions - status.acquisitions + status.leases)
        page.gauge("latchd_sessions_limit", "Limit of open sessions.", node.limits.sessions)
        page.counter("latchd_sessions_opened_total", "Sessions opened.", meters.sessionsOpened)
        page.counter(
            "latchd_sessions_ended_total", "Sessions that ended for any reason.",
            meters.sessionsEnded)
        page.counter(
            "latchd_sessions_expired_total", "Sessions that ended because nobody kept them alive.",
            meters.expiries)
        page.counter("latchd_renewals_total", "Keep-alives of sessions.", meters.renewals)
        page.gauge(
            "latchd_event_streams", "Atomix event streams served by the node.", status.subscribers)
        page.gauge(
            "latchd_event_streams_limit", "Limit of Atomix event streams.",
            status.tuning.maximumSubscribers)
        page.histogram(
            "latchd_turn_duration_seconds", "Duration of the node's turns.", meters.turns,
            unit: 1e9)
    }

    private static func disk(_ read: NodeReading, _ page: inout Exposition) {
        let meters = read.meters
        page.histogram(
            "latchd_persist_duration_seconds",
            "Time until a write is durable: queue, write and fsync.",
            meters.persists, unit: 1e9)
        page.histogram(
            "latchd_persist_entries", "Log entries in one write.", meters.persistedEntries)
        page.gauge(
            "latchd_disk_wait_seconds", "Time that the oldest write has waited for the disk.",
            Double(read.diskWaitMilliseconds) / 1_000)
        page.counter(
            "latchd_snapshots_taken_total", "Snapshots that the node took.", meters.snapshotsTaken)
        page.counter(
            "latchd_snapshots_installed_total", "Snapshots that the node received from a leader.",
            meters.snapshotsInstalled)
        page.gauge(
            "latchd_snapshot_size_bytes",
            "Size of the newest snapshot of this process; 0 before the first.", meters.snapshotBytes
        )
        page.histogram(
            "latchd_snapshot_duration_seconds", "Duration of the encoding of snapshots.",
            meters.snapshots, unit: 1e9)
    }
}
