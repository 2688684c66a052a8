import ClusterHarness
import Foundation
import LocalMachine

@testable import CommandGuard

/// `latchctl run` processes on a real cluster. Each one has its own links, which the test can cut.
final class RunRig: Sendable {
    let cluster: TestCluster
    let folder: URL
    private let net = FaultNet()

    private init(_ cluster: TestCluster) throws {
        self.cluster = cluster
        folder = cluster.folder.appendingPathComponent("run-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        try Self.beater.write(to: script, atomically: true, encoding: .utf8)
    }

    /// Runs `body` with a new rig, and closes the rig's links afterwards.
    static func with(_ cluster: TestCluster, _ body: (RunRig) async throws -> Void) async throws {
        let rig = try RunRig(cluster)
        do {
            try await body(rig)
        } catch {
            await rig.net.stop()
            throw error
        }
        await rig.net.stop()
    }

    // MARK: The command

    var script: URL { folder.appendingPathComponent("beater.sh") }
    var log: URL { folder.appendingPathComponent("beats.log") }

    /// The command. All its processes keep a lock of the kernel until they are dead, so the test
    /// sees even a short overlap of two commands. One process ignores SIGTERM and has left the
    /// process group.
    private static let beater = """
        dir=$1
        exec 9>>"$dir/lock"
        beat() {
          read -r up rest < /proc/uptime
          echo "$1 $LATCHD_FENCING_TOKEN $LATCHD_PARTICIPANT $up" >> "$dir/beats.log"
        }
        if ! flock -n 9; then beat overlap; exit 77; fi
        beat start
        setsid sh -c 'trap "" TERM HUP INT; while :; do
          read -r up rest < /proc/uptime
          echo "beat $LATCHD_FENCING_TOKEN $LATCHD_PARTICIPANT $up" >> "$1/beats.log"; sleep 0.05
        done' sh "$dir" &
        trap 'beat term; exit 0' TERM
        while :; do beat beat; sleep 0.05; done
        """

    /// Whether no process of a command holds the lock any more.
    func isDeserted() -> Bool {
        let lock = open(folder.appendingPathComponent("lock").path, O_RDWR)
        defer { close(lock) }
        return lock >= 0 && flock(lock, LOCK_EX | LOCK_NB) == 0
    }

    /// One line of the command's log.
    struct Beat: Hashable {
        let kind: String
        let token: UInt64
        let participant: String
        /// The seconds since the start of the machine.
        let time: Double
    }

    func beats() throws -> [Beat] {
        let text = (try? String(contentsOf: log, encoding: .utf8)) ?? ""
        return text.split(separator: "\n").compactMap { line in
            let words = line.split(separator: " ")
            guard words.count == 4, let token = UInt64(words[1]), let time = Double(words[3])
            else { return nil }
            return Beat(
                kind: String(words[0]), token: token, participant: String(words[2]), time: time)
        }
    }

    // MARK: Processes

    /// Returns addresses that lead to the nodes through links of the client `number`.
    func links(of number: Int) async throws -> [String] {
        var endpoints: [String] = []
        for id in cluster.ids {
            let port = try await net.listen(
                for: receiver(number, id), target: cluster.clientPorts[id] ?? 0, dialler: .clients)
            endpoints.append("127.0.0.1:\(port)")
        }
        return endpoints
    }

    private func receiver(_ number: Int, _ node: Int) -> Int { 100 * number + node }

    /// Cuts the links between the client `number` and all nodes, or restores them.
    func cut(_ number: Int, _ isCut: Bool) {
        let ways = cluster.ids.flatMap { id in
            let way = Direction(Direction.clients, receiver(number, id))
            return [way, way.reversed]
        }
        net.set(isCut ? .silent : .clear, on: ways)
    }

    func start(_ arguments: [String], endpoints: [String]? = nil) throws -> NodeProcess {
        try Tool(cluster, endpoints: endpoints).start(["run"] + arguments)
    }

    func run(_ arguments: [String]) async throws -> (code: Int32, text: String) {
        try await start(arguments).result()
    }

    /// The arguments for the command that beats.
    var beating: [String] { ["--", "sh", script.path, folder.path] }

    func waitForBeats() async throws { try await until("beats") { try beats().count > 3 } }

    /// Runs a test that needs a short TTL on its own cluster, as ``withShortTime(_:_:)`` does.
    static func withShortTTL(_ body: (RunRig, UInt64) async throws -> Void) async throws {
        try await withShortTime(1_000) { ttl in
            try await TestCluster.withCluster(timing: .quick) { cluster in
                try await with(cluster) { try await body($0, ttl) }
            }
        }
    }

    /// Returns the next beat of a command that one of the processes runs.
    func nextBeat(of processes: [NodeProcess]) async throws -> Beat {
        let now = Double(BootTime.now.nanoseconds) / 1e9
        func losses() -> Int {
            processes.map { $0.output.components(separatedBy: "the latch was lost").count }
                .reduce(0, +)
        }
        // An earlier fault may still cost each process its latch.
        let most = losses() + processes.count + 1
        var beat: Beat?
        try await until("a command that runs") {
            beat = try beats().suffix(1).first { $0.kind == "beat" && $0.time >= now }
            return beat != nil || losses() > most
        }
        guard let beat else { throw TooSlow(description: "no command runs") }
        return beat
    }

    /// Returns the pid of the guard of a `latchctl run`.
    func guardProcess(of process: NodeProcess) throws -> Int32 {
        let children = try Descendants(of: process.pid).entries.filter { $0.parent == process.pid }
        guard let child = children.first else { throw HarnessError("there is no guard now") }
        return child.pid
    }
}
