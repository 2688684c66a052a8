import Dispatch
import LocalMachine
import Logging
import Synchronization

@testable import LatchClient

/// A log that keeps its messages, and can block.
final class RecordedLog: Sendable {
    private struct Handler: LogHandler {
        let owner: RecordedLog
        var metadata: Logger.Metadata = [:]
        var logLevel: Logger.Level = .info

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) {
            owner.messages.withLock { $0.append("\(event.level): \(event.message)") }
            owner.gate.wait()
        }
    }

    private let messages = Mutex<[String]>([])
    /// The handler blocks while somebody has entered this group.
    let gate = DispatchGroup()

    var lines: [String] { messages.withLock { $0 } }

    func added(to settings: LatchSettings) -> LatchSettings {
        var settings = settings
        settings.logger = Logger(label: "test") { _ in Handler(owner: self) }
        return settings
    }

    func expect(_ text: String) async throws {
        try await until("the log has \(text)") { lines.contains { $0.contains(text) } }
    }

    /// Runs `body` with a node that has leases, and a client of it that has such a log.
    static func with(
        settings: LatchSettings = .patient(),
        _ script: @escaping @Sendable (Int) -> ScriptedLeases.Answer = {
            .holding(token: UInt64($0) * 10)
        },
        _ body: (ScriptedLeases, RecordedLog, LatchCluster) async throws -> Void
    ) async throws {
        let log = RecordedLog()
        try await ScriptedLeases.with(settings: log.added(to: settings), script) {
            leases, _, client in
            try await body(leases, log, client)
        }
    }
}
