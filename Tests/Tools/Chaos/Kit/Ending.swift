import AtomixAPI
package import ClusterHarness
import HistoryChecker
import LatchAPI
import LocalMachine

/// The demands on a cluster after all faults are over (liveness).
package struct Ending: Sendable {
    let cluster: TestCluster
    let recorder: Recorder
    let timeline: Timeline

    package init(_ cluster: TestCluster, _ recorder: Recorder, _ timeline: Timeline) {
        self.cluster = cluster
        self.recorder = recorder
        self.timeline = timeline
    }

    /// Checks that each node is ready and votes, grants a latch, and has the same state. Returns
    /// failures.
    package func demand(within seconds: Double = 30) async -> [String] {
        var failures: [String] = []
        do {
            for id in cluster.ids { try await ready(id, within: seconds) }
            timeline.note("ending: every node is ready")
            try await cluster.members("every node votes", within: seconds) { members in
                let isSettled = await cluster.isSettled(members)
                return isSettled && members.count == cluster.ids.count
            }
            timeline.note("ending: every node votes")
            for id in cluster.ids { try await grant(through: id, within: seconds) }
            try await cluster.agreement(within: seconds)
            timeline.note("ending: every node grants, all states are equal")
        } catch {
            failures.append("liveness: \(error)")
            timeline.note("VIOLATION: \(error)")
        }
        return failures
    }

    private func ready(_ id: Int, within seconds: Double) async throws {
        let endpoint = cluster.endpoint(of: id)
        try await NodeConnection.with(endpoint: endpoint) { connection in
            _ = try await eventually("node \(id) is ready", within: seconds) {
                try await connection.status().node.ready ? true : nil
            }
        }
    }

    /// Opens a session on a new latch. The latch must be granted to it.
    private func grant(through id: Int, within seconds: Double) async throws {
        let endpoint = cluster.endpoint(of: id)
        try await NodeConnection.with(endpoint: endpoint) { connection in
            let attempt = AtomixAttempt(connection)
            try await eventually("a grant through node \(id)", within: seconds) {
                try await grantOnce(attempt, id)
            }
        }
    }

    private func grantOnce(_ attempt: AtomixAttempt, _ id: Int) async throws -> Void? {
        let latch = "ending-\(id)-\(recorder.now())"
        let client = 9_000 + id
        let open = Call.openSession(latch: latch, timeoutMilliseconds: 30_000)
        let (created, _) = await recorder.attempt(open, client: client, node: id) {
            try await attempt.create(ChaosClients.header(latch), milliseconds: 30_000)
        } outcome: {
            (.opened(session: $0.header.sessionID), $0.header.index)
        }
        guard let session = created?.header.sessionID else { return nil }
        let join = Call.join(latch: latch, session: session, requestID: 1, participant: "last")
        let (answer, _) = await recorder.attempt(join, client: client, node: id) {
            try await attempt.latch(
                ChaosClients.header(latch, session: session, requestID: 1), "last")
        } outcome: {
            (.state(LatchView($0.latch)), $0.header.index)
        }
        guard let answer else { return nil }
        guard answer.latch.leader == "last" else {
            throw HarnessError("the first to join \(latch) through node \(id) does not hold it")
        }
        return ()
    }

}
