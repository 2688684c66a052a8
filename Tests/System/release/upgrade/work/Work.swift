import Foundation
import LatchClient
import Logging
import ServiceLifecycle

// The names that the released Swift programs leave to their reader. A job works until the file
// `finish` exists.

func due() async throws -> some Sequence<Int> {
    (0...).lazy.prefix { $0 == 0 || !FileManager.default.fileExists(atPath: "finish") }
}

func settle(_: Int, fencedBy token: UInt64) async throws {
    FileHandle.standardOutput.write(Data("\(token) works\n".utf8))
    try await Task.sleep(for: .milliseconds(100))
}

func settlePayments(fencedBy token: UInt64) async throws {
    for payment in try await due() { try await settle(payment, fencedBy: token) }
}

struct Gauge {
    func set(_ state: String) { logger.info("\(state)") }
}

let gauge = Gauge()
let logger = Logger(label: "payments")

/// For a program that only reads the states of a running latch.
func startLatch() throws -> Latch {
    let cluster = try LatchCluster(endpoints: ["127.0.0.1:7401"])
    let latch = try Latch("payments/primary", on: cluster) {
        try await settlePayments(fencedBy: $0.fencingToken)
    }
    let group = ServiceGroup(
        services: [cluster, latch], gracefulShutdownSignals: [.sigterm], logger: logger)
    Task { try await group.run() }
    return latch
}
