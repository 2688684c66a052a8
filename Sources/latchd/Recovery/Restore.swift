import ArgumentParser
import Foundation
import LatchMachine
import LatchNode
import PeerTransport
import RaftCore
import RaftStorage
import Sockets

/// `latchd restore`.
struct Restore: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "latchd restore",
        abstract: "Begins the cluster anew from a backup, on this node.",
        discussion: """
            Stop all nodes first. This node becomes the only member, and the others join it with new disks. Everything \
            after the backup is lost, and all leases end. New fencing tokens are larger than all before, also if you \
            restore one backup twice.

            It asks the other members first, and refuses if one of them runs: there would be two clusters.

            The old data of this node is set aside, not deleted.

            Examples:
              latchd verify /var/backups/payments.latch
              latchd restore /var/backups/payments.latch --config latchd.yaml
              latchd restore --empty --config latchd.yaml

            Exit status: 0 restored, else as for latchd. Then nothing has changed.
            """)

    @Argument(
        help: ArgumentHelp(
            "A file of latchctl backup, or - for standard input.", valueName: "backup"),
        completion: .file())
    var backup: String?

    @Flag(help: "Begin without latches, if there is no backup. Fencing tokens still grow.")
    var empty = false

    @Flag(
        help: """
            Ask no other member: to try a backup beside the cluster, or if an address belongs to somebody else now.
            """)
    var force = false

    @Flag(help: "Changes nothing, because restore never asks. latchd recover does.")
    var yes: Bool = false

    @OptionGroup var file: ConfigurationOption

    func validate() throws {
        guard (backup == nil) == empty else {
            throw ValidationError("Name a backup, or say --empty if there is none.")
        }
    }

    func run() async throws {
        try await StartFailure.report { () async throws(StartFailure) in
            let loaded = try file.load()
            let settings = loaded.configuration
            var beginning: Beginning
            let lost: String
            if let path = backup {
                let (backup, machine) = try Backup.read(path)
                guard backup.cluster == settings.cluster else {
                    throw StartFailure(
                        .damagedData,
                        "\(printable(path)) is a backup of cluster \(printable(backup.cluster)), and "
                            + "\(printable(file.config)) belongs to \(settings.cluster)")
                }
                beginning = Beginning(
                    machine: machine, former: backup.snapshot.configuration,
                    term: backup.position.term, lives: [backup.life],
                    newestTimeMilliseconds: backup.takenAtMilliseconds)
                lost = "Everything after \(utc(milliseconds: backup.takenAtMilliseconds)) is lost."
            } else {
                beginning = Beginning(
                    machine: LatchMachine(), former: nil, term: .zero, lives: [],
                    newestTimeMilliseconds: 0)
                lost = "The cluster is empty."
            }
            if !force { try await askOthers(loaded, beginning.former?.members ?? []) }
            defer { DataOwner(of: settings.dataDirectory).giveBack() }
            // The backup may be older than the life that ends now. Its nodes must learn that, too.
            if let own = try? RaftStorage.read(directory: settings.dataDirectory).identity {
                beginning.lives += [own.life] + own.formerLives
            }
            Terminal.report("\(lost) \(try beginning.write(for: settings, from: file))")
            if let change = beginning.machine.access.changes.last {
                Terminal.report(
                    "Then look at the rules, as an administrator: latchctl access show. They are those of "
                        + utc(milliseconds: change.wallTimeMilliseconds)
                        + ", and rights that you withdrew later are back")
            }
        }
    }

    /// Throws if a member of the backup or of the file runs.
    private func askOthers(
        _ loaded: LoadedConfiguration, _ former: [Member]
    ) async throws(StartFailure) {
        let settings = loaded.configuration
        let numbers = Set(former.map(\.id.number))
        let members = former + settings.addresses.values.filter { !numbers.contains($0.id.number) }
        // Nothing of this node's own data is needed: a member that refuses a stranger runs, too.
        let inquiry = try await Inquiry.ask(
            members.filter { $0.id.number != settings.node }, loaded, file.config,
            StorageIdentity(
                clusterName: settings.cluster, serverID: ServerID(settings.node), members: []),
            LogPosition(index: .zero, term: .zero))
        try Self.judge(inquiry)
    }

    static func judge(_ inquiry: Inquiry.Result) throws(StartFailure) {
        let alive = inquiry.alive.sorted()
        guard !alive.isEmpty else { return }
        let verb = alive.count == 1 ? "runs" : "run"
        throw StartFailure(
            .usage,
            "\(Recover.nodes(alive)) \(verb), so there would be two clusters"
                + (inquiry.refusal.map { "\n(it says: \($0))" } ?? "")
                    + """
                    . Stop all nodes first. Or:
                    - If a majority runs, this node can join it: \(Installation.waysToRejoin)
                    - If the majority is lost, latchd recover on a node that runs loses less than a backup.
                    - To try a backup beside the cluster, on a machine that nobody dials: --force
                    """
        )
    }
}

/// The option with the file of this node.
struct ConfigurationOption: ParsableArguments {
    @Option(
        name: [.long, .customShort("c")],
        help: ArgumentHelp("The YAML file of this node.", valueName: "file"),
        completion: .file(extensions: ["yaml", "yml"]))
    var config: String

    /// Whether this is the file of the package's service.
    var isInstalled: Bool {
        let paths: [String] = [config, Installation.configuration].map {
            URL(fileURLWithPath: $0).resolvingSymlinksInPath().path
        }
        return paths[0] == paths[1] && access(Installation.bootstrap, X_OK) == 0
    }

    func load() throws(StartFailure) -> LoadedConfiguration {
        do {
            return try ConfigurationLoader.load(path: config)
        } catch {
            throw StartFailure(.badConfiguration, error.description)
        }
    }
}

/// The state from which a cluster begins anew, with this node as its only member.
struct Beginning {
    var machine: LatchMachine
    var former: ClusterConfiguration?
    /// The newest term that is known.
    var term: Term
    /// The digests of the lives before.
    var lives: [UInt64]
    var newestTimeMilliseconds: UInt64

    /// Replaces the data of the node. Returns text for the operator.
    func write(
        for settings: NodeConfiguration, from file: ConfigurationOption
    ) throws(StartFailure) -> String {
        guard let own = settings.addresses[settings.node] else {
            throw StartFailure(.badConfiguration, "node \(settings.node) is not among the members")
        }
        let now = WallClock.now()
        let life: NewLife
        do {
            life = try NewLife(
                of: machine, as: own, former: former, after: term,
                notBefore: newestTimeMilliseconds, at: now)
        } catch {
            throw StartFailure(
                .systemError,
                "nothing was done: the clock of this machine says \(utc(milliseconds: now)), but it is later "
                    + "than \(utc(milliseconds: error.earliestMilliseconds)). Correct the clock: new fencing "
                    + "tokens are made of the time")
        }
        let identity = StorageIdentity(
            clusterName: settings.cluster, restoring: own.id, at: own.peer,
            from: life.snapshot.lastIncludedIndex, after: lives)
        let owner: DataOwner = DataOwner(of: settings.dataDirectory, isReplaced: true)
        defer { owner.giveBack() }
        let aside: String?
        do {
            aside = try RaftStorage.replaceState(
                in: settings.dataDirectory, with: life.snapshot, identity: identity,
                settingAside: Self.setAsideName(at: now))
        } catch {
            throw StartFailure(ExitStatus(error), "\(error)")
        }
        return (outcome(life, aside) + steps(settings, file)).joined(separator: "\n")
    }

    /// Returns the name of a new folder for old data.
    ///
    /// - Parameter now: The wall clock, in milliseconds since 1970.
    static func setAsideName(at now: UInt64) -> String {
        "set-aside-"
            + LogFormat.timestamp(milliseconds: Int64(now)).replacing(":", with: "-")
    }

    private func outcome(_ life: NewLife, _ aside: String?) -> [String] {
        let removed: String = counted(life.endedSessions, "participant was", "participants were")
        var lines: [String] = ["\(removed) removed. New tokens are larger than all before."]
        if machine.primitiveCount > 0 {
            lines.append(
                "Minimum intervals do not count the lost time. So a job may be skipped for up to one more interval."
            )
        }
        if !machine.jobs().isEmpty {
            lines.append(
                "Pauses and expectations are as old as this data. See them with latchctl check.")
        }
        if let aside { lines.append("The old data is in \(printable(aside))") }
        return lines
    }

    private func steps(_ settings: NodeConfiguration, _ file: ConfigurationOption) -> [String] {
        let (start, join): (String, String) =
            file.isInstalled
            ? ("systemctl enable --now latchd", Installation.rejoin)
            : (
                "latchd --config \(shellWord(file.config))",
                "latchd --config FILE --join --set-aside"
            )
        var lines: [String] = ["Now: start this node: \(start)"]
        guard settings.members.count > 1 else { return lines }
        lines.append("Then, on the others: \(join)")
        if file.isInstalled { lines.append("On a new machine: latchd-bootstrap DIRECTORY --join") }
        if former?.members.contains(where: { $0.kind == .observer }) == true {
            lines.append("Add --observer for those that must never vote.")
        }
        return lines
    }
}
