import Foundation
import LocalMachine

// The ends of nodes that a fault allows, and the faults of disks and clocks.
extension TestCluster {
    struct Ends {
        /// The exit codes that are allowed for each node since its last start.
        var allowed: [Int: Set<Int32>] = [:]
        /// The wrong exits that are not reported yet.
        var wrong: [String] = []
        var judged: Set<Int> = []
    }

    /// Judges the last end of a node, and returns the environment of its next process.
    func prepareFaults(of id: Int) throws -> [String: String] {
        judgeEnd(of: id)
        ends.allowed[id] = hasBadDisk(id) ? [End.diskFailure.rawValue] : []
        ends.judged.remove(id)
        return try shim?.environment(orders[id] ?? .init(), in: ordersFile(of: id)) ?? [:]
    }

    /// The exit codes that a fault may cause, as in Docs/Reference/ExitStatus.md.
    package enum End: Int32 {
        case asAsked = 0
        /// The cluster has removed the node, or does not take it.
        case notAMember = 67
        /// A write or a sync failed, or the stop took too long.
        case diskFailure = 74
        /// 128 + SIGKILL.
        case killed = 137
        /// 128 + SIGTERM, if the signal came before the node handled it.
        case terminated = 143
    }

    /// Allows an exit code until the node's next start. Any other one is a violation.
    package func expectEnd(of id: Int, with end: End) {
        ends.allowed[id, default: []].insert(end.rawValue)
    }

    /// The node's disk works again. From now on the disk is no reason for an exit.
    package func expectLife(of id: Int) {
        guard !hasBadDisk(id), ends.allowed[id]?.contains(End.asAsked.rawValue) != true else {
            return
        }
        ends.allowed[id]?.remove(End.diskFailure.rawValue)
    }

    /// Returns whether the node has ended because of its disk.
    package func hasFailed(_ id: Int) -> Bool {
        processes[id]?.exitCode == End.diskFailure.rawValue
    }

    /// Returns the exits without an allowed cause. Each one is returned once.
    package func unexpectedEnds() -> [String] {
        for id in processes.keys.sorted() { judgeEnd(of: id) }
        defer { ends.wrong = [] }
        return ends.wrong
    }

    private func judgeEnd(of id: Int) {
        guard let code = processes[id]?.exitCode, ends.judged.insert(id).inserted,
            ends.allowed[id]?.contains(code) != true
        else { return }
        // The cluster may take a new node's number for that of a living one for some time.
        if code == End.notAMember.rawValue, joiners.contains(id), isDiskEmpty(of: id) { return }
        let allowed = (ends.allowed[id] ?? []).sorted().map { "\($0)" }.joined(separator: ", ")
        let text =
            "node \(id) ended by itself with code \(code)"
            + (allowed.isEmpty ? "" : "; it might with \(allowed)")
        ends.wrong.append(([text] + logTail(of: id, lines: 8)).joined(separator: "\n    "))
    }

    /// Sends SIGTERM, and `kill -9` after the time limit. Returns the exit code, or nil if killed.
    package func terminate(_ id: Int, within seconds: Double = 8) async -> Int32? {
        guard let process = processes[id] else { return nil }
        for end in [End.asAsked, .terminated, .diskFailure] { expectEnd(of: id, with: end) }
        process.send(SIGTERM)
        let code = try? await eventually("the end of node \(id)", within: seconds) {
            process.exitCode
        }
        if code == nil { kill([id]) }
        return code
    }

    /// Starts all nodes that have ended, and returns their ids.
    @discardableResult
    package func startMissing() throws -> [Int] {
        let missing = (ids + guests.sorted()).filter { !isRunning($0) }
        for id in missing { try start(id) }
        return missing
    }

    // MARK: Disks and clocks

    func ordersFile(of id: Int) -> URL { folder.appendingPathComponent("orders\(id)") }

    /// Changes the orders for a node's disk and clock. They have no effect without a shim.
    package func order(_ id: Int, _ change: @Sendable (inout Shim.Orders) -> Void) throws {
        change(&orders[id, default: .init()])
        try shim?.write(orders[id] ?? .init(), to: ordersFile(of: id))
    }

    /// Returns whether a sync of this node has failed since ``forgetFailedSync(of:)``.
    package func hasFailedSync(_ id: Int) -> Bool {
        FileManager.default.fileExists(atPath: ordersFile(of: id).path + ".failed")
    }

    package func forgetFailedSync(of id: Int) {
        try? FileManager.default.removeItem(atPath: ordersFile(of: id).path + ".failed")
    }

    package func fillDisk(of id: Int) -> Bool { disks[id]?.fill() ?? false }
    package func freeDisk(of id: Int) { disks[id]?.free() }

    /// Returns whether the node would end again after a start, because of its disk.
    private func hasBadDisk(_ id: Int) -> Bool {
        orders[id]?.failsSync == true || disks[id]?.isFull == true
    }

    package var nodesWithSmallDisks: [Int] { disks.keys.sorted() }
}
