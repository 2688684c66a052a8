import ArgumentParser
import CommandGuard
import Foundation
import LatchClient
import LatchConsole

/// `latchctl doctor`.
struct Doctor: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Measures disk, nodes and writes, and judges a TTL by them.",
        discussion: """
            latchctl measures how long each node takes to answer, and how long a write takes. The writes change \
            nothing. With --directory it also measures how long the disk takes to make 4 KiB durable: use this on a \
            node's machine, with the node's data directory. Then latchctl shows whether the TTL outlasts an \
            election, and how long the next holder waits at most.

            Examples:
              latchctl doctor
              latchctl doctor --ttl 3s
              latchctl doctor --directory /var/lib/latchd

            Exit status: 0 all is well, 2 a warning or worse, 1 no answer.
            """)

    @OptionGroup var cluster: ClusterOptions

    @Option(
        help: ArgumentHelp("The TTL to judge. Default: 10s.", valueName: "duration"),
        transform: TimeSpan.parse)
    var ttl: TimeSpan = TimeSpan(.seconds(10))

    @Option(
        help: ArgumentHelp("Measure the disk of this directory.", valueName: "path"),
        completion: .directory)
    var directory: String?

    @Option(help: ArgumentHelp("The number of measurements.", valueName: "count"))
    var samples: Int = 50

    @OptionGroup var output: OutputOptions

    mutating func validate() throws {
        guard (1...10_000).contains(samples) else {
            throw ValidationError("--samples must be 1 to 10000.")
        }
        guard ttl.duration >= .milliseconds(10) else {
            throw ValidationError("--ttl must be at least 10ms.")
        }
    }

    func run() async throws {
        let disk = try directory.map { folder in
            do {
                return try DiskProbe(folder: folder, count: samples * 4)
            } catch let failure as RunFailure {
                Console.complain("latchctl: \(failure.message)")
                throw Exit.failure
            }
        }
        let options: ClusterOptions = await cluster.orInstalledNode()
        try await options.withCluster { cluster in
            var report = DoctorReport(ttl: ttl.duration)
            report.disk = disk.flatMap { Spread($0.samples) }
            // Throws if the endpoints belong to different clusters.
            let status = options.relevant(try await cluster.statusAfterWrite())
            report.notes = status.caveats
            for node in status.nodes {
                guard let endpoint = node.endpoint, cluster.endpoints.contains(endpoint) else {
                    continue
                }
                if node.status == nil {
                    report.nodes.append(.init(address: "\(endpoint)", failure: node.failure))
                } else {
                    report.nodes.append(try await measure(endpoint, options.tlsDirectory))
                }
            }
            do {
                report.write = Spread(
                    try await times(max(5, samples / 5)) { try await cluster.writeNothing() })
            } catch {
                for trouble in status.troubles { Console.complain(trouble.text) }
                throw error
            }
            // The nodes have measured their syncs during those writes.
            let voters: [NodeStatus] = await cluster.askAgain(status).nodes.compactMap(\.status)
                .filter { node in
                    node.members.contains { $0.id == node.id && $0.standing == .voter }
                }
            let diagnosis = Diagnosis(
                ttl: ttl.duration, renewal: report.write, sync: voters.compactMap(\.sync).max(),
                disk: report.disk,
                unreached: report.nodes.count { $0.spread == nil }, of: report.nodes.count,
                troubles: status.findings)
            output.show(doctorText(report, diagnosis, .output), doctorJSON(report, diagnosis))
            if let rivalry = cluster.rivalry { throw rivalry }
            if diagnosis.worst != .good { throw Exit.unhealthy }
        }
    }

    private func measure(_ endpoint: Endpoint, _ tls: String?) async throws -> DoctorReport.Node {
        var settings = LatchSettings()
        settings.tls = tls
        let single = try LatchCluster(endpoints: [endpoint.description], settings: settings)
        var node = DoctorReport.Node(address: endpoint.description)
        do {
            node.spread = Spread(try await times(samples) { _ = try await single.nodeStatus() })
        } catch {
            node.failure = (error as? LatchError)?.attempts.first?.reason ?? "\(error)"
        }
        await single.shutdown()
        return node
    }

    /// Measures the time of `call`, `count` times.
    private func times(
        _ count: Int, of call: () async throws -> Void
    ) async throws -> [Duration] {
        // The first call also connects, so it does not count.
        try await call()
        var spans: [Duration] = []
        for _ in 0..<count {
            let start = ContinuousClock.now
            try await call()
            spans.append(ContinuousClock.now - start)
        }
        return spans
    }
}

extension ClusterStatus {
    /// The sentences about nodes that are missing, or cannot do their part now or later.
    var findings: [(text: String, tone: Tone)] {
        var texts: [String] = nodes.compactMap(\.status).flatMap(fileWarnings)
        if let shortage, shortage.voters > 1 {
            texts.append(
                """
                The cluster has \(shortage.voters) voters, and wants \(shortage.wanted). Let the others join, or \
                set their number with latchctl members size.
                """)
        }
        return troubles + texts.map { (text: $0, tone: Tone.doubtful) }
    }

    /// The sentences about what `doctor` cannot judge. A single node may be meant to stay alone.
    fileprivate var caveats: [String] {
        let alone: String? =
            shortage?.voters == 1 ? "The cluster has one voter, and stops with it." : nil
        return [trustNote, alone].compactMap(\.self)
    }
}

/// The results of all measurements.
struct DoctorReport {
    struct Node {
        let address: String
        /// The times of the answers. Nil if the node did not answer.
        var spread: Spread?
        var failure: String?
    }

    let ttl: Duration
    var nodes: [Node] = []
    var write: Spread?
    var disk: Spread?
    var notes: [String] = []
}

/// The report as text for the user.
func doctorText(
    _ report: DoctorReport, _ diagnosis: Diagnosis, _ paint: Paint = .none
) -> String {
    var lines = report.nodes.map { node in
        "node \(node.address)  "
            + (node.spread?.text
                ?? paint("not reachable from here: \(node.failure ?? "no answer")", .doubtful))
    }
    if let write = report.write { lines.append("a write  \(write.text) (\(write.count) times)") }
    if let disk = report.disk { lines.append("fsync    \(disk.text) (\(disk.count) times)") }
    lines.append("")
    lines += diagnosis.findings.map { finding in
        switch finding.level {
        case .good: paint("ok  ", .good) + " " + finding.text
        case .warning: paint("WARN", .doubtful) + " " + finding.text
        case .bad: paint("BAD ", .bad) + " " + finding.text
        }
    }
    lines += report.notes.map { "note \($0)" }
    lines += [
        "",
        """
        With a TTL of \(readable(report.ttl)), the next participant holds the latch between \(readable(report.ttl)) \
        and \(readable(diagnosis.takeoverBound)) after the last renewal of a dead holder. If the cluster's leader dies \
        too, this takes up to \(readable(diagnosis.takeoverBoundWithElection)), with fast disks and default timeouts.
        """,
    ]
    return lines.joined(separator: "\n")
}

private func doctorJSON(_ report: DoctorReport, _ diagnosis: Diagnosis) -> JSONObject {
    let nodes = report.nodes.map { node -> JSONObject in
        ["address": node.address, "round_trip": node.spread?.json, "failure": node.failure]
    }
    let findings = diagnosis.findings.map { finding -> JSONObject in
        ["level": finding.level.rawValue, "text": finding.text]
    }
    return [
        "ttl_ms": milliseconds(report.ttl), "nodes": nodes, "write": report.write?.json,
        "fsync": report.disk?.json, "takeover_bound_ms": milliseconds(diagnosis.takeoverBound),
        "takeover_bound_with_election_ms": milliseconds(diagnosis.takeoverBoundWithElection),
        "findings": findings, "notes": report.notes,
    ]
}
