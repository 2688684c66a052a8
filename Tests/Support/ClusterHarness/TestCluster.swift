package import Foundation
import GRPCCore
package import LatchAPI
package import LatchClient
import LocalMachine

/// Real `latchd` processes on 127.0.0.1 with free ports, and data in a temporary folder.
package actor TestCluster {
    package nonisolated let folder: URL
    package nonisolated let ids: [Int]
    package nonisolated let settings: Settings
    /// The links between the nodes, and to the clients, if the settings ask for them.
    package nonisolated let net = FaultNet()
    /// Nil unless the settings ask for it, and this machine can build and run it.
    package nonisolated let shim: Shim?
    package nonisolated let binary: URL
    /// The ports on which the nodes listen for clients. Two more nodes than ``ids`` have one.
    package nonisolated let clientPorts: [Int: Int]
    /// The ports that clients call. They differ from ``clientPorts`` if they lead through the net.
    private nonisolated let advertisedClients: [Int: Int]
    var ownPeers: [Int: Int] = [:]
    package internal(set) var peerPorts: [Int: Int] = [:]
    /// The peer ports in each node's file, as they were when somebody wrote it.
    var files: [Int: [Int: Int]] = [:]
    /// The nodes whose configuration differs from the settings.
    private var timings: [Int: Timing] = [:]
    private var securities: [Int: Security] = [:]
    var processes: [Int: NodeProcess] = [:]
    private var hasData: Set<Int> = []
    private var clients: [LatchCluster] = []
    /// The nodes whose disk is younger than the cluster. They join it.
    var joiners: Set<Int> = []
    /// The nodes that have joined beside ``ids``, for a while.
    var guests: Set<Int> = []
    var ends = Ends()
    var orders: [Int: Shim.Orders] = [:]
    var disks: [Int: SmallDisk] = [:]

    /// Makes the folder and the files of the nodes, and starts none of them. The exit of this
    /// process ends the cluster at the latest.
    package init(_ settings: Settings) async throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent(
            "latchd-\(settings.name)-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        AtExit.remove(folder)
        var binary = BuiltPrograms.latchd
        if let given = settings.latchd {
            // A copy, because the binary may be rebuilt during a long run. Another process writes
            // it, because a file is busy while a child of this one has inherited its descriptor.
            binary = folder.appendingPathComponent("latchd")
            let words = ["cp", given.path, binary.path]
            let copy = try await NodeProcess(words, in: folder).result()
            guard copy.code == 0 else { throw HarnessError(copy.text) }
        }
        shim = settings.hasShim ? try await Shim.compile(in: folder, for: binary) : nil
        var (own, advertised): ([Int: Int], [Int: Int]) = ([:], [:])
        for id in 1...settings.size + 2 {
            let port = FreePorts.takeOne()
            own[id] = port
            advertised[id] =
                settings.hasNet
                ? try await net.listen(for: id, target: port, dialler: .clients) : port
        }
        (self.settings, self.folder, self.binary) = (settings, folder, binary)
        (ids, clientPorts, advertisedClients) = (Array(1...settings.size), own, advertised)
        for id in ids { peerPorts[id] = try await newAddress(of: id) }
        for id in ids { try writeFile(of: id) }
        if let megabytes = settings.smallDiskMegabytes, let id = ids.last {
            disks[id] = SmallDisk.mount(at: dataDirectory(of: id), megabytes: megabytes)
        }
    }

    /// Runs `body` with a cluster whose nodes are not started yet. Ends all processes and removes
    /// the folder in any case. If `body` throws, the logs are copied to `keep` first.
    package static func with<Result: Sendable>(
        _ settings: Settings, keep: URL? = nil, _ body: (TestCluster) async throws -> Result
    ) async throws -> Result {
        let cluster = try await TestCluster(settings)
        do {
            let result = try await body(cluster)
            await cluster.stop()
            return result
        } catch {
            if let keep { await cluster.keepLogs(in: keep) }
            let logs = await cluster.logs()
            await cluster.stop()
            if error is AtExit.IsEnding || error is CancellationError { throw error }
            throw ClusterFailure(cause: error, logs: logs)
        }
    }

    /// Runs `body` with a started cluster that has a leader. ``Settings`` explains the parameters.
    package static func withCluster<Result: Sendable>(
        of size: Int = 3, founders: Int? = nil, timing: Timing = .patient, hasShim: Bool = false,
        extraConfiguration: String = "", _ body: (TestCluster) async throws -> Result
    ) async throws -> Result {
        var settings = Settings(size: size, timing: timing)
        (settings.founders, settings.hasShim) = (founders ?? size, hasShim)
        settings.extraConfiguration = extraConfiguration
        return try await with(settings) { cluster in
            try await cluster.begin()
            return try await body(cluster)
        }
    }

    private func stop() async {
        for client in clients { await client.shutdown() }
        for process in processes.values { process.kill() }
        await net.stop()
        for disk in disks.values { disk.unmount() }
        try? FileManager.default.removeItem(at: folder)
    }

    // MARK: Processes

    /// Starts the founders, and waits until all of them are ready.
    package func begin() async throws {
        let founders = ids.prefix(settings.founders)
        // Patient nodes would need half a minute for their first election. So node 1 is quick
        // until it leads. Then it hands over, and starts again.
        let hasHelper = settings.timing == .patient && founders.count > 1
        if hasHelper { timings[1] = .quick }
        for id in founders.reversed() { try start(id) }
        for id in founders { try await catchUp(id) }
        guard hasHelper else { return }
        timings[1] = nil
        try await restart(1)
    }

    /// Writes the node's file and starts its process. While it has no data, it gets `--bootstrap`
    /// or `--join`. A running node is left alone, because two faults at once may both start it.
    package func start(
        _ id: Int, arguments: [String] = [], environment: [String: String] = [:]
    ) throws {
        guard !isRunning(id) else { return }
        try saveFile(of: id)
        let first =
            hasData.insert(id).inserted ? [id > settings.founders ? "--join" : "--bootstrap"] : []
        var words: [String] = shim?.launcher(orders: ordersFile(of: id)) ?? []
        words += [binary.path, "--config", configurationFile(of: id).path]
        words += joiners.contains(id) ? ["--join"] : first
        processes[id] = try NodeProcess(
            binary: URL(fileURLWithPath: words[0]), arguments: Array(words.dropFirst()) + arguments,
            log: folder.appendingPathComponent("node\(id).log"),
            environment: prepareFaults(of: id).merging(environment) { $1 })
    }

    /// Stops a node with SIGTERM, starts it again, and waits until it is ready.
    package func restart(_ id: Int, arguments: [String] = []) async throws {
        expectEnd(of: id, with: .asAsked)
        signal(id, SIGTERM)
        _ = try await exitCode(of: id)
        try start(id, arguments: arguments)
        try await catchUp(id)
    }

    /// Restarts a follower of a patient cluster, so that it alone campaigns after a short silence.
    package func hasten(_ id: Int) async throws {
        timings[id] = .quick
        try await restart(id)
    }

    /// Runs `latchd restore` for a node.
    package func restore(
        _ backup: String, on id: Int, isForced: Bool = false, environment: [String: String] = [:]
    ) async throws -> (code: Int32, text: String) {
        hasData.insert(id)
        let words = ["restore", backup, "--config", configurationFile(of: id).path]
        return try await latchd(words + (isForced ? ["--force"] : []), environment: environment)
            .result()
    }

    /// Starts a `latchd` that is none of the nodes, in the folder.
    package nonisolated func latchd(
        _ arguments: [String], environment: [String: String] = [:]
    ) throws -> NodeProcess {
        try NodeProcess([binary.path] + arguments, in: folder, environment: environment)
    }

    /// The newest process of a node.
    package func process(_ id: Int) throws -> NodeProcess {
        guard let process = processes[id] else {
            throw HarnessError("node \(id) was never started")
        }
        return process
    }

    package func isRunning(_ id: Int) -> Bool { processes[id]?.isRunning == true }

    /// Ends nodes like `kill -9`. All of them get the signal before the first wait.
    package func kill(_ ids: [Int]) {
        for id in ids {
            expectEnd(of: id, with: .killed)
            signal(id, SIGKILL)
        }
        for id in ids { processes[id]?.kill() }
    }

    package func kill(_ id: Int) { kill([id]) }

    package func signal(_ id: Int, _ signal: Int32) { processes[id]?.send(signal) }

    /// Waits for the process to end by itself, and returns its exit code.
    package func exitCode(of id: Int) async throws -> Int32 { try await process(id).exit() }

    // MARK: Files

    /// Changes whether a node has certificates, from its next start on.
    package func set(_ security: Security, on id: Int) { securities[id] = security }

    package nonisolated func configurationFile(of id: Int) -> URL {
        folder.appendingPathComponent("node\(id).yaml")
    }

    package nonisolated func dataDirectory(of id: Int) -> URL {
        folder.appendingPathComponent("data\(id)")
    }

    func saveFile(of id: Int) throws {
        try configuration(of: id).write(
            to: configurationFile(of: id), atomically: true, encoding: .utf8)
    }

    /// The YAML of a node's file. Its paths are relative to the folder.
    package func configuration(of id: Int) -> String {
        var text = "cluster: \(settings.name)\nnode: \(id)\ndata: data\(id)\nmembers:\n"
        for (member, port) in (files[id] ?? [:]).sorted(by: { $0.key < $1.key }) {
            // No process listens on the ports 1 to 3.
            let client = settings.isBehindForward ? "127.0.0.1:\(member)" : endpoint(of: member)
            text += "  - {id: \(member), peer: \"127.0.0.1:\(port)\", client: \"\(client)\"}\n"
        }
        if settings.hasNet || settings.isBehindForward {
            text += "listen: {peer: \"127.0.0.1:\(ownPeers[id] ?? 0)\", "
            text += "client: \"\(ownEndpoint(of: id))\"}\n"
        }
        let security = securities[id] ?? settings.security
        // The certificates are used where latchctl makes them, so nobody copies them.
        if security != .plaintext { text += "tls: node-\(id)\n" }
        if security == .trial { text += "insecure: true\n" }
        return text + (timings[id] ?? settings.timing).lines + settings.extraConfiguration
    }

    package func log(of id: Int) -> String { processes[id]?.output ?? "" }

    func logTail(of id: Int, lines: Int) -> [String] {
        log(of: id).split(separator: "\n").suffix(lines).map(String.init)
    }

    /// The last lines of every node's log, for the message of a failure.
    package func logs() -> String {
        processes.keys.sorted().flatMap { ["--- node \($0)"] + logTail(of: $0, lines: 25) }
            .joined(separator: "\n")
    }

    package func keepLogs(in keep: URL) {
        try? FileManager.default.createDirectory(at: keep, withIntermediateDirectories: true)
        for log in processes.values.map(\.log) {
            try? FileManager.default.copyItem(
                at: log, to: keep.appendingPathComponent(log.lastPathComponent))
        }
    }

    // MARK: Looking

    /// The address for clients. It leads through the net, if there is one.
    package nonisolated func endpoint(of id: Int) -> String {
        "127.0.0.1:\(advertisedClients[id] ?? 0)"
    }

    /// The node's own client port, which no fault affects. For observers.
    package nonisolated func ownEndpoint(of id: Int) -> String {
        "127.0.0.1:\(clientPorts[id] ?? 0)"
    }

    package nonisolated var endpoints: [String] { ids.map(endpoint(of:)) }
    package nonisolated var ownEndpoints: [String] { ids.map(ownEndpoint(of:)) }

    /// Returns a client of some or all nodes, which ends with the cluster. Its calls have a minute.
    ///
    /// - Parameter identity: The directory with its certificate. Nil: none.
    package func client(
        of nodes: [Int]? = nil, as identity: String? = nil,
        _ change: @Sendable (inout LatchSettings) -> Void = { _ in }
    ) throws -> LatchCluster {
        var settings = LatchSettings()
        settings.timeout = .seconds(60)
        // A repeated call may be refused because its first attempt has succeeded.
        if self.settings.timing == .patient { settings.attemptTimeout = settings.timeout }
        settings.tls = identity.map { folder.appendingPathComponent($0).path }
        change(&settings)
        let client = try LatchCluster(
            endpoints: (nodes ?? ids).map(endpoint(of:)), settings: settings)
        clients.append(client)
        return client
    }

    /// One node's own status.
    package func status(of id: Int, mayBeMute: Bool = false) async throws
        -> Latchd_V1_StatusResponse
    {
        let isSecure = (securities[id] ?? settings.security) != .plaintext
        let tls = isSecure ? folder.appendingPathComponent("admin").path : nil
        return try await NodeConnection.with(
            endpoint: ownEndpoint(of: id), tls: tls, mayBeMute: mayBeMute
        ) { @Sendable in
            try await $0.status(within: 30)
        }
    }

    /// Waits for a node that leads and is ready to serve. Does not ask the `excluded` ones.
    package func leader(
        within seconds: Double = hangGuard, except excluded: Set<Int> = []
    ) async throws -> Int {
        try await eventually("a leader", within: seconds) {
            for id in ids where !excluded.contains(id) && isRunning(id) {
                guard let status = try? await status(of: id, mayBeMute: true) else { continue }
                if status.node.role == .leader, status.node.ready { return id }
            }
            return nil
        }
    }

    /// Waits until a node is ready and has applied `index`, and returns its status then.
    @discardableResult
    package func catchUp(_ id: Int, to index: UInt64 = 0) async throws -> Latchd_V1_NodeStatus {
        try await eventually("node \(id) has applied \(index)") {
            let node = try await status(of: id).node
            return node.ready && node.lastApplied >= index ? node : nil
        }
    }

    /// Waits until every running node has applied the same last entry with the same digest.
    package func agreement(within seconds: Double = hangGuard) async throws {
        try await until("equal state on all nodes", within: seconds) {
            // All are asked at once, because a leader may write its time every second.
            let seen: Set<[UInt64]> = try await withThrowingTaskGroup(of: [UInt64].self) { group in
                for id in ids where isRunning(id) {
                    group.addTask {
                        let node = try await self.status(of: id).node
                        return [node.lastApplied, node.stateDigest]
                    }
                }
                var seen: Set<[UInt64]> = []
                for try await state in group { seen.insert(state) }
                return seen
            }
            guard seen.count == 1 else { throw HarnessError("indexes and digests: \(seen)") }
            return true
        }
    }
}

/// A test's own failure, with the logs of the nodes.
package struct ClusterFailure: Error, CustomStringConvertible {
    package let cause: any Error
    package let logs: String

    package init(cause: any Error, logs: String) {
        self.cause = cause
        self.logs = logs
    }

    package var description: String { "\(cause)\n\(logs)" }
}

/// A test used the harness in the wrong way.
package struct HarnessError: Error, CustomStringConvertible {
    package let description: String
    package init(_ description: String) { self.description = description }
}
