import ArgumentParser
import Foundation
import LatchClient
import LatchConsole
import LatchFiles
import Synchronization

/// `latchctl backup`.
struct Backup: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Writes the state of the whole cluster to a file.",
        discussion: """
            Any node can make a backup while the cluster works. It contains every change that was acknowledged before \
            the command. Only you can read a named file. An earlier file of that name is replaced when the new one \
            is complete. - is standard output. A pipe or a device gets the backup when it is complete.

            Without a leader, --stale takes the state of one node as it is. Then name only that node in --endpoints.

            A backup calms the alert LatchdBackupOld once it is stored. A stale one counts with its age. latchctl \
            cannot see what the reader of a pipe does, so check that program's exit status too.

            Examples:
              latchctl backup /var/backups/payments.latch
              latchctl backup - | gzip > payments.latch.gz
              latchd verify /var/backups/payments.latch
              latchd restore /var/backups/payments.latch --config latchd.yaml

            Exit status: 0 the backup is complete, 1 there is none, 141 the reader of the pipe has left.
            """)

    @Argument(
        help: ArgumentHelp("The file to write, or -.", valueName: "file"), completion: .file())
    var file: String

    @Flag(help: "Take the state of one node as it is. Works without a leader, but may be old.")
    var stale = false

    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var telling: TellingOptions

    func run() async throws {
        let patience: Duration = cluster.timeout.duration
        try await cluster.orInstalledNode(needsItsCertificate: true).withCluster { cluster in
            do {
                let writer = try BackupWriter(path: file)
                let received: ReceivedBackup = try await cluster.readBackup(
                    consistency: stale ? .stale : .linearizable, writer.take)
                let summary: BackupSummary = received.summary
                let bytes = try writer.finish(patience: patience)
                do {
                    if !writer.discards { try await cluster.confirm(backup: received) }
                } catch let error as LatchError {
                    if !writer.takesErrors {
                        Console.complain(explain(error))
                        Console.complain("The backup is complete, but no node has counted it.")
                    }
                }
                guard !writer.takesOutput || !writer.takesErrors else { return }
                telling.say(
                    backupText(summary, bytes: bytes, isStale: stale) + writer.caveat,
                    summary.json(bytes: bytes, isStale: stale),
                    with: writer.takesOutput ? Console.complain : Console.say)
            } catch let failure as FileBytes.Failure {
                guard failure.code != EPIPE else { throw ExitCode(Console.brokenPipe) }
                Console.complain(
                    "latchctl: \(printable(file)) cannot be written: \(failure.message)")
                throw Exit.failure
            }
        }
    }
}

/// Writes the parts of a backup, and reports the progress every second.
final class BackupWriter: Sendable {
    private struct State {
        let draft: FileDraft
        var isTaken: Bool = false
        var written = 0
        var told = ContinuousClock.now
    }

    private let state: Mutex<State>
    /// Whether standard output leads into the backup.
    let takesOutput: Bool
    /// Whether standard error leads into the backup, as with `backup - > file 2>&1`.
    let takesErrors: Bool

    /// Whether the backup goes to `/dev/null`, or lies unread in a pipe.
    var discards: Bool { state.withLock { $0.draft.discards || !$0.isTaken } }

    /// A further line for the user, unless the backup is known to be stored.
    var caveat: String {
        if discards { return "\nNothing was stored, so this backup does not count." }
        let isPipe: Bool = state.withLock { $0.draft.isPipe }
        return isPipe ? "\nlatchctl cannot see whether the reader of the pipe has stored it." : ""
    }

    init(path: String) throws {
        state = Mutex(State(draft: try FileDraft(of: path, isSecret: true)))
        let streams: [Int32] = state.withLock { [0, 1, 2].filter($0.draft.sharesDestination) }
        takesOutput = streams.contains(1)
        takesErrors = streams.contains(2)
        guard path == "/dev/null" || !streams.contains(where: Main.closedStreams.contains) else {
            Console.complain("latchctl: \(printable(path)) cannot be written: the stream is closed")
            throw Exit.failure
        }
        guard !state.withLock({ $0.draft.isTerminal }) else {
            Console.complain(
                "latchctl: a backup is no text for a terminal. Name a file, or a pipe.")
            throw Exit.failure
        }
    }

    @Sendable func take(_ step: BackupStep) throws {
        try state.withLock { state in
            switch step {
            case .began:
                state.written = 0
                try state.draft.restart()
            case .part(let bytes, let fileBytes):
                try state.draft.write(bytes)
                state.written += bytes.count
                guard !takesErrors, ContinuousClock.now - state.told > .seconds(1) else { return }
                state.told = .now
                Console.complain(
                    "\(readable(bytes: state.written)) of \(readable(bytes: Int(fileBytes))) …")
            }
        }
    }

    /// Puts the file in its place, and returns its size in bytes.
    /// - Parameter patience: The longest wait for the reader of a pipe to take the last bytes.
    func finish(patience: Duration) throws -> Int {
        try state.withLock { state in
            try state.draft.publish()
            state.isTaken = try state.draft.awaitReader(atMost: patience)
            return state.written
        }
    }
}

/// Returns one line about a backup, as in "payments at 1,204,511: 100,000 latches, 38 MB, …".
func backupText(_ summary: BackupSummary, bytes: Int, isStale: Bool) -> String {
    let age = summary.age.map { "up to \(readable($0)) old" } ?? "of unknown age"
    return
        "\(printable(summary.cluster)) at \(grouped(summary.index)): \(counted(summary.latches, "latch", "latches")), "
        + "\(readable(bytes: bytes)), digest \(shortDigest(summary.stateDigest)), from node \(summary.nodeID)"
        + (isStale ? ". STALE: \(age)" : "")
}

extension BackupSummary {
    func json(bytes: Int, isStale: Bool) -> JSONObject {
        [
            "done": "backup", "cluster": cluster, "index": index, "latches": latches,
            "sessions": sessions, "bytes": bytes, "state_digest": hexadecimal(stateDigest),
            "node_id": nodeID, "stale": isStale, "age_ms": age.map(milliseconds),
        ]
    }
}
