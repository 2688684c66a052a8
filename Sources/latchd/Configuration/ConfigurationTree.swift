import Yams

/// The part of YAML that a configuration uses, with positions. Aliases and merge keys are
/// written out.
indirect enum ConfigurationTree {
    /// Plain or quoted text. Nil if the value is empty, `~` or `null`.
    case text(String?, Position)
    case list([ConfigurationTree], Position)
    case mapping([Pair], Position)

    struct Pair {
        var key: String
        var keyPosition: Position
        var value: ConfigurationTree
    }

    var position: Position {
        switch self {
        case .text(_, let position), .list(_, let position), .mapping(_, let position): position
        }
    }

    /// The name of this kind of value in error messages.
    var kind: String {
        switch self {
        case .text(.none, _): "nothing"
        case .text: "text"
        case .list: "a list"
        case .mapping: "a mapping"
        }
    }

    /// The limit on values after aliases are written out. A real file has a hundred.
    private static let mostValues = 5_000

    /// Parses a text that `ConfigurationText` has accepted. Returns nil if it is no valid YAML.
    static func parse(_ text: String, problems: ProblemList) -> ConfigurationTree? {
        let before = problems.problems.count
        do {
            // Nodes hold their anchors weakly, so the parser must outlive the conversion.
            let parser = try Parser(yaml: text, resolver: .basic, encoding: .utf8)
            let documents = try withExtendedLifetime(parser) {
                var (trees, room) = ([ConfigurationTree](), mostValues)
                while let root = try parser.nextRoot() {
                    let tree = convert(root, room: &room, problems: problems)
                    // A line `---` with nothing behind it is an empty document.
                    if case .text(.none, _) = tree { continue }
                    trees.append(tree)
                }
                return trees
            }
            guard let tree = documents.first else {
                problems.add("the file is empty.", at: .start, path: "")
                return nil
            }
            for other in documents.dropFirst() {
                problems.add(
                    "a second document begins here. Remove the line `---` before it, or give each "
                        + "node a file of its own.", at: other.position, path: "")
            }
            return problems.problems.count == before ? tree : nil
        } catch let error as YamlError {
            let problem = explain(error, text: text)
            let spaces = ConfigurationText.falseSpaces(in: text, countingTabs: true)
            let isBySpace = spaces.contains { $0.position.line == problem.position.line }
            for problem in spaces + (isBySpace ? [] : [problem]) {
                problems.add(problem.message, at: problem.position, path: "")
            }
        } catch {
            problems.add("not readable as YAML: \(error)", at: .start, path: "")
        }
        return nil
    }

    /// - Parameter room: The number of values that may still come.
    private static func convert(
        _ node: Node, room: inout Int, problems: ProblemList
    ) -> ConfigurationTree {
        let position = place(of: node)
        room -= 1
        guard room >= 0 else {
            problems.add(
                "more than \(mostValues) values; a configuration needs a few.", at: .start, path: ""
            )
            return .text(nil, position)
        }
        switch node {
        case .scalar(let scalar):
            let isEmpty = scalar.style == .plain && ["", "~", "null"].contains(scalar.string)
            return .text(isEmpty ? nil : scalar.string, position)
        case .sequence(let sequence):
            return .list(sequence.map { convert($0, room: &room, problems: problems) }, position)
        case .mapping(let mapping):
            let pairs = mapping.compactMap { key, value -> Pair? in
                guard case .scalar(let scalar) = key else {
                    problems.add("this key is not plain text.", at: place(of: key), path: "")
                    return nil
                }
                return Pair(
                    key: scalar.string, keyPosition: place(of: key),
                    value: convert(value, room: &room, problems: problems))
            }
            return .mapping(merged(pairs, problems: problems), position)
        case .alias:
            // The parser replaces every alias by the node of its anchor.
            problems.add("this alias has no value.", at: position, path: "")
            return .text(nil, position)
        }
    }

    private static func place(of node: Node) -> Position {
        node.mark.map { Position(line: $0.line, column: $0.column) } ?? .start
    }

    /// Replaces the key `<<` by the keys of its mappings. The mapping's own keys win, and then the
    /// earlier ones.
    private static func merged(_ pairs: [Pair], problems: ProblemList) -> [Pair] {
        guard let merge = pairs.first(where: { $0.key == "<<" }) else { return pairs }
        var all = pairs.filter { $0.key != "<<" }
        let sources =
            if case .list(let elements, _) = merge.value { elements } else { [merge.value] }
        for source in sources {
            guard case .mapping(let more, _) = source else {
                problems.add(
                    "<< merges mappings, as in `<<: *name`; found \(source.kind).",
                    at: merge.keyPosition, path: "")
                continue
            }
            let known = Set(all.map(\.key))
            all += more.filter { !known.contains($0.key) }
        }
        return all
    }
}
