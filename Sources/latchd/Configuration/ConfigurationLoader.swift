import Foundation
import LatchFiles
import Sockets

/// A valid configuration with its warnings.
struct LoadedConfiguration: Sendable, Equatable {
    var configuration: NodeConfiguration
    /// The warnings, in the order of the file.
    var warnings: [ConfigurationProblem]
    /// The positions of the keys that are in the file.
    var places: [String: Position] = [:]
    /// Whether `latchctl init` has marked the file as that of a node that joins.
    var onlyJoins: Bool = false
}

/// Turns a file into a `NodeConfiguration`, or into a list of all its problems.
enum ConfigurationLoader {
    private static let joinMark: String = "# This node joins a cluster that exists."

    /// Reads and checks a file. Throws if the file is unreadable or invalid, or if it lets
    /// strangers in without saying so.
    static func load(path: String) throws(ConfigurationFailure) -> LoadedConfiguration {
        let loaded = try read(path: path)
        let settings = loaded.configuration
        let open = [settings.peerListen, settings.clientListen, settings.statusListen]
            .compactMap(\.self).first { !$0.isLoopback }
        guard let open, settings.tlsDirectory == nil, !settings.isInsecure else { return loaded }
        let message = """
            \(open) is open to other machines, and this node has no certificates. Make them with "latchctl cert \
            cluster \(shellWord(path))", and add the line "tls: tls". Or let everybody in: "insecure: true".
            """
        throw ConfigurationFailure(
            file: path,
            problems: [
                ConfigurationProblem(
                    position: loaded.places["members"] ?? .start, path: "tls", message: message)
            ])
    }

    /// Reads a file that may lack certificates.
    static func read(path: String) throws(ConfigurationFailure) -> LoadedConfiguration {
        let bytes: [UInt8]
        do {
            bytes = try FileBytes.read(path, atMost: ConfigurationText.maximumBytes + 1)
        } catch {
            let message = "cannot be read: \(error.message)."
            throw ConfigurationFailure(
                file: path,
                problems: [ConfigurationProblem(position: .start, path: "", message: message)])
        }
        let directory =
            FileBytes.isStream(path)
            ? FileManager.default.currentDirectoryPath
            : URL(fileURLWithPath: path).deletingLastPathComponent().path
        return try parse(bytes, file: path, directory: directory)
    }

    /// Checks the bytes of a file.
    ///
    /// - Parameters:
    ///   - file: the name for error messages.
    ///   - directory: the base of relative paths.
    static func parse(
        _ bytes: [UInt8], file: String, directory: String
    ) throws(ConfigurationFailure) -> LoadedConfiguration {
        let problems = ProblemList()
        let draft = draft(bytes, directory: directory, problems: problems)
        let loaded = draft.flatMap(configuration)
        guard problems.problems.isEmpty, let draft, let loaded else {
            // The other problems would only follow from a leftover.
            let found = ConfigurationText.leftover(in: bytes).map { [$0] } ?? problems.problems
            throw ConfigurationFailure(file: file, problems: sorted(found))
        }
        return LoadedConfiguration(
            configuration: loaded, warnings: sorted(problems.warnings), places: draft.places,
            onlyJoins: String(decoding: bytes, as: UTF8.self).contains(joinMark))
    }

    private static func draft(_ bytes: [UInt8], directory: String, problems: ProblemList)
        -> ConfigurationDraft?
    {
        guard let text = ConfigurationText.check(bytes, problems: problems),
            let tree = ConfigurationTree.parse(text, problems: problems)
        else { return nil }
        let draft = ConfigurationDraft(tree, directory: directory, problems: problems)
        ConfigurationRules.check(draft, problems: problems)
        if !problems.problems.isEmpty {
            for space in ConfigurationText.falseSpaces(in: text, countingTabs: false) {
                problems.add(space.message, at: space.position, path: "")
            }
        }
        return draft
    }

    private static func configuration(_ draft: ConfigurationDraft) -> NodeConfiguration? {
        let members = draft.members?.value.compactMap { member -> NodeConfiguration.Member? in
            guard let id = member.id.flatMap({ UInt16(exactly: $0.value) }), let peer = member.peer,
                let client = member.client
            else { return nil }
            return NodeConfiguration.Member(
                id: id, peer: peer.value, client: client.value, status: member.status?.value)
        }
        guard let members, let cluster = draft.cluster, let data = draft.data,
            let node = draft.node.flatMap({ UInt16(exactly: $0.value) }),
            let own = members.first(where: { $0.id == node })
        else { return nil }
        return NodeConfiguration(
            cluster: cluster.value, node: node,
            dataDirectory: data.value,
            peerListen: draft.peerListen?.value ?? own.peer,
            clientListen: draft.clientListen?.value ?? own.client,
            members: members.sorted { $0.id < $1.id },
            tuning: draft.tuning,
            statusListen: draft.statusListen?.value ?? own.status,
            tlsDirectory: draft.tls?.value,
            isInsecure: draft.insecure?.value ?? false)
    }

    private static func sorted(_ problems: [ConfigurationProblem]) -> [ConfigurationProblem] {
        // Sort stably: at equal positions the cause comes before its consequences.
        problems.enumerated()
            .sorted { ($0.element.position, $0.offset) < ($1.element.position, $1.offset) }
            .map(\.element)
    }
}
