import Sockets

/// A position in the configuration file. Both start at 1. Columns count Unicode scalars.
struct Position: Sendable, Equatable, Comparable {
    var line: Int
    var column: Int

    static let start = Position(line: 1, column: 1)

    static func < (left: Self, right: Self) -> Bool {
        (left.line, left.column) < (right.line, right.column)
    }
}

/// An error or a warning about a configuration file.
struct ConfigurationProblem: Sendable, Equatable {
    var position: Position
    /// The path of the key, such as `members[1].peer`. Empty for the whole file.
    var path: String
    /// The problem, and the allowed values.
    var message: String

    /// Whether a warning is about the number of members. A running cluster knows its members
    /// better than the file.
    var isForNewCluster: Bool { path == "members" }

    /// Returns `file:line:column: key: message`, which editors and terminals turn into a link.
    func line(file: String) -> String {
        let place = "\(file):\(position.line):\(position.column)"
        return printableLine("\(place): \(path.isEmpty ? "" : "\(path): ")\(message)")
    }
}

/// An invalid configuration with all its problems. The exit status is 78.
struct ConfigurationFailure: Error, Equatable, CustomStringConvertible {
    var file: String
    /// The problems in the order of the file. Never empty.
    var problems: [ConfigurationProblem]

    var description: String {
        let lines = problems.map { $0.line(file: file) }
        let count = counted(problems.count, "problem", "problems")
        let summary: String = "\(count) in \(printableLine(file)): nothing was started."
        return (lines + [summary]).joined(separator: "\n")
    }
}

/// Collects the problems of one file, so that one run reports all of them.
final class ProblemList {
    /// The limit on reported problems, so that a hostile file cannot fill the terminal.
    static let most = 50

    private(set) var problems: [ConfigurationProblem] = []
    private(set) var warnings: [ConfigurationProblem] = []
    /// The positions of the keys that are in the file and valid.
    var places: [String: Position] = [:]

    func add(_ message: String, at position: Position, path: String) {
        let problem = ConfigurationProblem(position: position, path: path, message: message)
        guard problems.count < Self.most, !problems.contains(problem) else { return }
        problems.append(problem)
    }

    func warn(_ message: String, at position: Position, path: String) {
        warnings.append(ConfigurationProblem(position: position, path: path, message: message))
    }
}

/// A value with its position in the file, for rules that compare several values.
struct Located<Value> {
    var value: Value
    var position: Position
    var path: String
}
