import Sockets

/// The result of `--check` for several files.
struct ConfigurationReport {
    /// A line for each valid file, the warnings, and a summary.
    private(set) var findings: [String] = []
    /// The problems. Empty if all files are valid and fit together.
    private(set) var problems: [String] = []

    /// Reads the files and compares the valid ones.
    init(files: [String]) {
        var usable: [ConfigurationSet.File] = []
        for file in files {
            do throws(ConfigurationFailure) {
                var loaded = try ConfigurationLoader.load(path: file)
                loaded.checkCredentials(file: file)
                usable.append(ConfigurationSet.File(name: file, loaded: loaded))
            } catch {
                problems += error.problems.map { $0.line(file: file) }
            }
        }
        for file in usable {
            findings.append(
                "\(printable(file.name)): node \(file.settings.node) of \(file.settings.cluster)")
            findings += file.loaded.warnings.map { "WARNING: \($0.line(file: file.name))" }
        }
        let set = ConfigurationSet(usable)
        findings += set.warnings.map { "WARNING: \($0)" }
        problems += set.problems
        guard problems.isEmpty, let members = usable.first?.settings.members else {
            let count = counted(problems.count, "problem", "problems")
            problems.append("\(count) in \(files.count) files: nothing was started.")
            return
        }
        let missing = members.map(\.id).filter { id in
            !usable.contains { $0.settings.node == id }
        }
        findings.append(
            "\(files.count) files of one cluster of \(members.count) nodes: nothing is wrong."
                + (missing.isEmpty
                    ? ""
                    : " There is none of node \(missing.map(String.init).joined(separator: ", ")).")
        )
    }
}
