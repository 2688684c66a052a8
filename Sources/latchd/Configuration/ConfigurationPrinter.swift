import Sockets

/// Prints the effective settings as a configuration file, for `--check`.
///
/// The output loads as the same configuration.
enum ConfigurationPrinter {
    static func yaml(_ loaded: LoadedConfiguration, file: String) -> String {
        let warnings = loaded.warnings.map { "# WARNING: \($0.line(file: file))" }
        let heading = ["# The effective settings of \(printable(file)), defaults included."]
        return (heading + warnings + lines(loaded.configuration)).joined(separator: "\n") + "\n"
    }

    private static func lines(_ settings: NodeConfiguration) -> [String] {
        var lines = [
            "cluster: \(text(settings.cluster))",
            "node: \(settings.node)",
            "data: \(text(settings.dataDirectory))",
        ]
        if let directory = settings.tlsDirectory { lines.append("tls: \(text(directory))") }
        if settings.isInsecure { lines.append("insecure: true") }
        lines += [
            "listen:",
            "  peer: \(text(settings.peerListen.description))",
            "  client: \(text(settings.clientListen.description))",
        ]
        if let status = settings.statusListen {
            lines.append("status: \(text(status.description))")
        }
        lines += ["members:"] + settings.members.flatMap(member)
        for (name, keys) in TuningKey.sections {
            lines += ["\(name):"] + keys.map { "  \($0.name): \($0.spell(settings.tuning))" }
        }
        return lines
    }

    private static func member(_ member: NodeConfiguration.Member) -> [String] {
        [
            "  - id: \(member.id)",
            "    peer: \(text(member.peer.description))",
            "    client: \(text(member.client.description))",
        ] + (member.status.map { ["    status: \(text($0.description))"] } ?? [])
    }

    /// Returns `text` in double quotes, so that YAML always reads it as text.
    private static func text(_ text: String) -> String {
        jsonString(text, isForYAML: true)
    }
}
