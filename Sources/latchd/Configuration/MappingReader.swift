import Sockets

/// Reads the keys of one mapping. The initializer reports unknown keys.
struct MappingReader {
    let path: String
    let position: Position
    private let pairs: [ConfigurationTree.Pair]
    private let problems: ProblemList

    /// Creates a reader. If `tree` is no mapping, this reports a problem and the reader is empty,
    /// so that all optional keys get their defaults.
    init(_ tree: ConfigurationTree, path: String, keys: [String], problems: ProblemList) {
        self.path = path
        self.position = tree.position
        self.problems = problems
        guard case .mapping(let pairs, _) = tree else {
            self.pairs = []
            problems.add(
                "expected keys (\(keys.joined(separator: ", "))), found \(tree.kind).",
                at: tree.position, path: path)
            return
        }
        self.pairs = pairs
        // As in Compose files, a key `x-…` at the top is a place for anchors.
        for pair in pairs
        where !keys.contains(pair.key) && !(path.isEmpty && pair.key.hasPrefix("x-")) {
            let guess =
                suggestion(for: pair.key, among: keys).map { " Did you mean \"\($0)\"?" } ?? ""
            problems.add(
                "unknown key.\(guess) Known here: \(keys.joined(separator: ", ")).",
                at: pair.keyPosition,
                path: Self.join(path, shortened(pair.key, to: 80)))
        }
    }

    /// Returns the value of a key, or nil if the file does not have the key.
    func optional(_ key: String) -> ValueReader? {
        pairs.first { $0.key == key }.map {
            ValueReader(
                tree: $0.value, keyPosition: $0.keyPosition, path: Self.join(path, key),
                problems: problems)
        }
    }

    /// Returns the value of a key that has no default. If the key is missing, this reports a
    /// problem with `meaning` as an explanation.
    func required(_ key: String, meaning: String) -> ValueReader? {
        if let value = optional(key) { return value }
        problems.add(
            "the key \"\(key)\" is missing: \(meaning).", at: position, path: path)
        return nil
    }

    static func join(_ path: String, _ key: String) -> String {
        path.isEmpty ? key : "\(path).\(key)"
    }
}
