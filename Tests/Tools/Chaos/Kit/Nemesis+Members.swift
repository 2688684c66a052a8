import ClusterHarness
import Foundation
import LatchAPI
import LatchClient
import LocalMachine
import Sockets
import Synchronization

// The work of operators, while clients and other faults go on.
extension Nemesis {
    /// Waits until every node votes. The cluster promises to stand the loss of one disk, not of a
    /// second one before the first is replaced. A node can move again when the others know where
    /// it is.
    func waitForPlaces() async throws {
        let began = ContinuousClock.now
        try await cluster.members("every node has its place") { [self] members in
            // Another fault may have left a node dead.
            if ContinuousClock.now > began + .seconds(5) { try await restartMissing() }
            return await cluster.isSettled(members)
        }
    }

    func replace() async throws {
        try await waitForPlaces()
        let id = random(0...2) == 0 ? leaderOrAny() : someNode()
        say(.replace, "node \(id): its disk is lost")
        observer.expectNewDisk(of: id)
        try await cluster.loseDisk(of: id)
        try await wait(milliseconds: random(0...1_500))
        try await cluster.start(id)
        timeline.note("nemesis: another machine joins as node \(id)")
    }

    func readdress() async throws {
        try await waitForPlaces()
        let movers = random(0...2) == 0 ? cluster.ids : [someNode()]
        say(.readdress, "\(movers)")
        try await cluster.move(movers)
        try await wait(milliseconds: random(0...1_000))
        for id in movers { try await cluster.start(id) }
        timeline.note("nemesis: started \(movers)")
    }

    func resize() async throws {
        let count = cluster.ids.count
        let size = min(7, count + 2)
        let guests = [count + 1, count + 2]
        say(.resize, "\(guests) join, \(size) vote")
        for id in guests {
            try await cluster.invite(id)
            try await cluster.start(id)
        }
        try await setSize(size)
        try await cluster.members("\(size) nodes vote") { [self] members in
            try await restartMissing()
            return members.count == count + 2
                && members.count { $0.standing == .voter && !$0.isLeaving } == size
        }
        timeline.note("nemesis: \(size) nodes vote")
        try await wait(milliseconds: random(0...1_000))
        try await setSize(count)
        for id in random(0...1) == 0 ? guests : guests.reversed() {
            await cluster.letGo(id)
            try await cluster.withClient { client in
                try await eventually("node \(id) is removed", within: 60) { () -> Void? in
                    guard let leader = try await client.status().leader else { return nil }
                    guard leader.members.contains(where: { $0.id == UInt32(id) }) else { return () }
                    try await client.removeMember(UInt32(id))
                    return nil
                }
            }
            try await cluster.seeOff(id)
            timeline.note("nemesis: node \(id) was removed, and has ended")
        }
    }

    private func setSize(_ count: Int) async throws {
        try await cluster.withClient { client in
            try await eventually("the cluster wants \(count) voters", within: 60) {
                try await client.resize(toVoters: count)
            }
        }
    }

    // MARK: Backups

    /// Makes a backup and checks it. Another cluster begins from it. That one must have all latches
    /// and no session, and give larger tokens than any client has seen.
    func backup() async throws {
        say(.backup, "begins")
        let bytes = Mutex<[UInt8]>([])
        let summary = try await cluster.withClient { client in
            try await eventually("a backup", within: 30) {
                try await client.backup { step in
                    switch step {
                    case .began: bytes.withLock { $0 = [] }
                    case .part(let part, _): bytes.withLock { $0 += part }
                    }
                }
            }
        }
        observer.note(digest: summary.stateDigest, at: summary.index, of: "a backup")
        var settings = TestCluster.Settings(size: 2, timing: .quick)
        (settings.name, settings.latchd, settings.founders) = ("chaos", cluster.binary, 1)
        try await TestCluster.with(settings) { life in
            let file = life.folder.appendingPathComponent("backup").path
            try Data(bytes.withLock { $0 }).write(to: URL(fileURLWithPath: file))
            let (code, verified) = try await life.latchd(["verify", file]).result()
            for text in [
                "sound", "index \(grouped(summary.index)),",
                "digest \(shortDigest(summary.stateDigest))",
            ] where code != 0 || !verified.contains(text) {
                throw HarnessError("latchd verify does not say \"\(text)\": \(verified)")
            }
            let tokens = [recorder.highestToken, restoredToken.load(ordering: .relaxed)]
            let token = try await begin(life, from: file, with: summary)
            guard token > tokens.max() ?? .max else {
                throw HarnessError("a restored cluster gives token \(token) after \(tokens)")
            }
            restoredToken.store(token, ordering: .relaxed)
        }
        timeline.note("nemesis: a cluster has begun from the backup at \(summary.index)")
    }

    /// Restores the backup on the first node of `life`, and lets the second one join.
    ///
    /// - Returns: The fencing token of a new grant.
    private func begin(
        _ life: TestCluster, from backup: String, with summary: BackupSummary
    ) async throws -> UInt64 {
        // A restore needs a clock that is not behind the backup. Its node may have had a fast one.
        let ahead = Shim.Orders(
            wallClockOffsetMilliseconds: Self.longestClockStepMilliseconds + 60_000)
        let orders = life.folder.appendingPathComponent("orders")
        let clock = try cluster.shim?.environment(ahead, in: orders) ?? [:]
        let (code, text) = try await life.restore(backup, on: 1, isForced: true, environment: clock)
        guard code == 0 else { throw HarnessError("latchd restore ended with \(code): \(text)") }
        try await life.start(1, environment: clock)
        let first = try await life.catchUp(1)
        guard first.latches == summary.latches, first.sessions == 0 else {
            throw HarnessError(
                "a restored node has \(first.latches) latches and \(first.sessions) sessions, "
                    + "its backup has \(summary.latches) latches")
        }
        let token = try await life.client(of: [1]).withLatch("restored") { $0.fencingToken }
        try await life.start(2, environment: clock)
        try await life.catchUp(2)
        try await life.agreement(within: 30)
        return token
    }
}
