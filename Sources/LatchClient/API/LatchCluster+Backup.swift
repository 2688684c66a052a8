import GRPCCore
import LatchAPI
import SwiftProtobuf
import Synchronization

/// The content of a backup.
public struct BackupSummary: Sendable, Hashable {
    /// The name of the cluster.
    public let cluster: String
    /// The node that made the backup.
    public let nodeID: UInt32
    /// The log index of the state. The backup contains every change up to it.
    public let index: UInt64
    /// The number of latches.
    public let latches: UInt64
    /// The number of open sessions.
    public let sessions: UInt64
    /// Backups of one cluster with the same index have the same digest.
    public let stateDigest: UInt64
    /// How old a stale state may be. Nil if the node was never up to date.
    public let age: Duration?

    init(_ summary: Latchd_V1_BackupSummary) {
        cluster = summary.cluster
        nodeID = summary.node
        index = summary.index
        latches = summary.latches
        sessions = summary.sessions
        stateDigest = summary.stateDigest
        age = summary.hasAgeMs ? .milliseconds(summary.ageMs) : nil
    }
}

/// One step of a backup.
public enum BackupStep: Sendable {
    /// A node begins to send the file. If an earlier one failed, its parts are void.
    case began(BackupSummary)
    /// The next bytes of the file, which has `fileBytes` bytes in total.
    case part([UInt8], fileBytes: UInt64)
}

/// A backup that has arrived. The nodes count it only after its confirmation.
package struct ReceivedBackup: Sendable {
    package let summary: BackupSummary
    fileprivate let stateTimeMilliseconds: UInt64
    fileprivate let source: Endpoint
}

extension LatchCluster {
    /// Reads a backup of the whole cluster, for `latchd restore`. Any node can make it while the
    /// cluster works. The nodes count it as stored once `receive` has taken the last part.
    ///
    /// - Parameters:
    ///   - consistency: Stale works without a leader.
    ///   - receive: Receives the steps in order. If it throws, the backup ends with that error.
    /// - Returns: The content. The file is complete now.
    /// - Throws: ``LatchError``, or the error of `receive`.
    @discardableResult
    public func backup(
        consistency: ReadConsistency = .linearizable,
        _ receive: @escaping @Sendable (BackupStep) throws -> Void
    ) async throws -> BackupSummary {
        let received: ReceivedBackup = try await readBackup(consistency: consistency, receive)
        // The backup is good without that, and the alert errs on the safe side.
        try? await confirm(backup: received)
        return received.summary
    }

    /// Tells the backup's node, or else another one, that the backup is stored.
    package func confirm(backup: ReceivedBackup) async throws {
        guard backup.stateTimeMilliseconds > 0 else { return }
        let request: Latchd_V1_ConfirmBackupRequest = .with {
            $0.stateTimeMs = backup.stateTimeMilliseconds
        }
        var plan: Calls.Plan = calls.plan
        plan.wanted = backup.source
        let _: Latchd_V1_ConfirmBackupResponse = try await calls.perform(plan) {
            try await $0.cluster.confirmBackup(request, options: $0.options)
        }
    }

    /// Reads a backup, and leaves its confirmation to the caller.
    package func readBackup(
        consistency: ReadConsistency, _ receive: @escaping @Sendable (BackupStep) throws -> Void
    ) async throws -> ReceivedBackup {
        let start = ContinuousClock.now
        // The node encodes the whole state before it sends the first part.
        let stream = StreamFollower(calls, patience: .seconds(60))
        let result = Mutex<(backup: ReceivedBackup?, failure: (any Error)?)>((nil, nil))
        let request = Latchd_V1_BackupRequest.with {
            $0.stale = consistency == .stale
            $0.willConfirm = true
        }
        var log = AttemptLog()
        @Sendable func take(_ step: BackupStep) throws {
            do {
                try receive(step)
            } catch {
                result.withLock { $0.failure = error }
                throw error
            }
        }
        try await stream.run { attempt in
            try await attempt.cluster.backup(request, options: attempt.options) { response in
                for try await message in response.messages {
                    stream.noteHeard()
                    if message.hasSummary {
                        let summary = BackupSummary(message.summary)
                        let received: ReceivedBackup = ReceivedBackup(
                            summary: summary, stateTimeMilliseconds: message.summary.stateTimeMs,
                            source: attempt.endpoint)
                        result.withLock { $0.backup = received }
                        try take(.began(summary))
                    }
                    guard !message.part.isEmpty else { continue }
                    try take(.part([UInt8](message.part), fileBytes: message.fileBytes))
                }
            }
        } onBreak: { error, endpoint, _ in
            if let failure = result.withLock({ $0.failure }) { throw failure }
            switch CallVerdict(error) {
            case .cancelled: log.record(endpoint, .unreachable, "no sign of life in time")
            case .retry(let code, let reason): log.record(endpoint, code, reason)
            case .fail(let error): throw error
            }
            if let trouble = calls.certificateTrouble { throw trouble }
            let elapsed = ContinuousClock.now - start
            guard elapsed < calls.settings.timeout else { throw log.summary(after: elapsed) }
        }
        try Task.checkCancellation()
        guard let received = result.withLock({ $0.backup }) else {
            throw LatchError(.unreachable, "the node sent an empty backup")
        }
        return received
    }
}
