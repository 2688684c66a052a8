import ArgumentParser
import Foundation
import LatchFiles
import LatchMachine
import LatchNode
import RaftCore
import RaftStorage
import Sockets

/// `latchd verify`.
struct Verify: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "latchd verify",
        abstract: "Checks a backup, or the data directory of a stopped node.",
        discussion: """
            It checks every checksum, applies every entry of the log and checks the state. It changes nothing. Equal \
            indexes of one cluster have equal digests, on whatever node.

            Exit status: 0 everything is sound, else as for latchd: 65 damaged, 73 not readable, 75 the node runs.
            """)

    @Argument(
        help: ArgumentHelp(
            "A file of latchctl backup (- for standard input), or a data directory.",
            valueName: "path"),
        completion: .file())
    var path: String

    func run() async throws {
        try await StartFailure.report { () throws(StartFailure) in
            var status = stat()
            let isDirectory = stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
            Terminal.say(try isDirectory ? Self.directory(path) : Self.backup(path))
        }
    }

    private static func backup(_ path: String) throws(StartFailure) -> String {
        let (backup, machine) = try Backup.read(path)
        let time = utc(milliseconds: backup.takenAtMilliseconds)
        return """
            sound: a backup of \(printable(backup.cluster)), \(time), by latchd \(printable(backup.version))
            \(description(of: machine, at: backup.position))
            members: \(words(backup.snapshot.configuration))
            """
    }

    private static let mergedLog: String =
        "The write-ahead log is gone, so the node does not start. Let it join anew, or use latchd recover.\n"
        + "After a power cut, the last writes may be missing, unless an SQLite tool has merged that log."

    private static func directory(_ path: String) throws(StartFailure) -> String {
        let (identity, state, starts) = try StoredState.read(path)
        let members =
            state.configuration.map(words) ?? identity.members.joined(separator: " ")
        return """
            sound: the data of node \(identity.serverID) of \(identity.clusterName)
            \(description(of: state.machine, at: state.position))
            members: \(members)
            """ + (starts ? "" : "\n" + mergedLog)
    }

    private static func words(_ configuration: ClusterConfiguration) -> String {
        var members = configuration
        // The description then has only the members.
        members.level = 1
        return "\(members), cluster version \(configuration.level)"
    }

    private static func description(
        of machine: LatchMachine, at position: LogPosition
    ) -> String {
        "index \(grouped(position.index.rawValue)), Raft term \(position.term), "
            + "\(counted(machine.primitiveCount, "latch", "latches")), "
            + "\(counted(machine.sessionCount, "participant", "participants")), "
            + "digest \(shortDigest(machine.digest))"
    }
}

extension Backup {
    /// Reads and verifies a file.
    static func read(_ path: String) throws(StartFailure) -> (Backup, LatchMachine) {
        let bytes: [UInt8]
        do {
            bytes = try FileBytes.read(path, atMost: maximumBytes + 1, expecting: magic)
        } catch {
            throw StartFailure(
                .cannotCreateData, "\(printable(path)) cannot be read: \(error.message)")
        }
        do {
            let backup = try Backup(decoding: bytes)
            return (backup, try backup.machine())
        } catch {
            throw StartFailure(.damagedData, "\(printable(path)): \(error)")
        }
    }
}

extension StoredState {
    /// Reads and verifies the directory of a stopped node.
    static func read(_ path: String) throws(StartFailure) -> (
        StorageIdentity, StoredState, starts: Bool
    ) {
        defer { DataOwner(of: path).giveBack() }
        let (identity, stored, starts): (StorageIdentity, PersistentState, Bool)
        do {
            (identity, stored, starts) = try RaftStorage.read(directory: path)
        } catch {
            throw StartFailure(ExitStatus(error), "\(error)")
        }
        do {
            return (identity, try StoredState(stored), starts)
        } catch {
            throw StartFailure(.damagedData, "\(printable(path)): \(error)")
        }
    }
}

extension StartFailure {
    /// Runs `body`. Prints its failure, and ends the program with the exit status.
    static func report(_ body: () async throws(StartFailure) -> Void) async throws {
        do throws(StartFailure) {
            try await body()
        } catch {
            Terminal.complain("latchd: \(error)")
            if [.tryAgain, .addressUnavailable].contains(error.status),
                access(Installation.bootstrap, X_OK) == 0
            {
                Terminal.complain("If the service runs: \(Installation.stop)")
            }
            throw ExitCode(error.status.rawValue)
        }
    }
}

/// The time as text, as in "2026-12-17 15:42 UTC".
func utc(milliseconds: UInt64) -> String {
    let time = LogFormat.timestamp(milliseconds: Int64(clamping: milliseconds))
    return time.prefix(16).replacing("T", with: " ") + " UTC"
}
