import EtcdService
import Foundation
import LatchMachine
import LatchNode
import Logging
import SwiftProtobuf
import Synchronization
import Testing

private final class Lines: Sendable {
    let named: Mutex<[String]> = Mutex([])
}

/// Keeps the limits that log lines name.
private struct LimitLog: LogHandler {
    let limits: Lines
    var metadata: Logger.Metadata = [:]
    var logLevel: Logger.Level = .warning

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        if let limit = event.metadata?["limit"] { limits.named.withLock { $0.append("\(limit)") } }
    }
}

@Suite("etcd's API: what an operator can learn about a refusal")
struct ExplanationTests {
    @Test("the log names the limit behind a text of etcd, once a second")
    func limitInLog() throws {
        let limits = Lines()
        let stage = try EtcdStage(log: LimitLog(limits: limits))
        let large = Data(count: 1_025)
        for _ in 0..<3 { _ = stage.end(of: "KV/Put", putRequest(large.text, lease: 1)) }
        stage.pass(milliseconds: 1_000)
        let campaign = Etcd_CampaignRequest.with { ($0.name, $0.value) = ("a".bytes, large) }
        #expect(
            stage.end(of: "Election/Campaign", campaign) == "3 etcdserver: request is too large")
        let named = limits.named.withLock { $0 }
        #expect(named.count == 2 && named.allSatisfy { $0.contains("1024 bytes") })
    }

    @Test(
        "the answer to a question about a right is that of a Lock of this name",
        arguments: ["jobs", "jobs/*", "jobs*", "job*", "jobs/a", "jobs/", "*", "\\x6aobs"])
    func questions(rule: String) throws {
        let stage = try EtcdStage()
        let ann = client("ann")
        stage.changeRules(adding: [("ann", .hold, rule)])
        try stage.grant(1, as: ann)
        func can(_ right: Right, _ name: String) -> Bool {
            stage.node.access.allows("ann", right, asking: PrimitiveName(key: ByteString(name)))
        }
        for name in ["jobs", "jobs/a", "jobs/a/b", "jobsa", "job"] {
            let lock = Etcd_LockRequest.with { ($0.name, $0.lease) = (name.bytes, 1) }
            // A lock that waits for another one has its right too.
            let end = stage.end(of: "Lock/Lock", lock, as: ann) ?? "0 "
            #expect(can(.hold, name) == (end == "0 "), "\(name)")
            #expect(!can(.operate, name))
        }
        let read = stage.end(of: "KV/Range", rangeRequest("jobs", "jobt"), as: ann)
        #expect(can(.observe, "jobs*") == (read == "0 "))
    }
}
