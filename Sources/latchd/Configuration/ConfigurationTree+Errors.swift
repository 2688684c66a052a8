import Sockets
import Yams

/// Translates the errors of Yams into problems with a position and a remedy.
extension ConfigurationTree {
    static func explain(_ error: YamlError, text: String) -> ConfigurationProblem {
        switch error {
        case .scanner(let context, let problem, let mark, _),
            .parser(let context, let problem, let mark, _),
            .composer(let context, let problem, let mark, _):
            let start = context.map { " (\($0.text) in line \($0.mark.line))" } ?? ""
            let hint =
                quotesMissing(inLine: mark.line, of: text)
                ?? hints.first { problem.contains($0.key) }?.value
            return ConfigurationProblem(
                position: Position(line: mark.line, column: mark.column), path: "",
                message: "not valid YAML: \(problem)\(start)." + (hint ?? ""))
        case .reader(let problem, _, let value, _):
            return ConfigurationProblem(
                position: ConfigurationText.position(in: text.unicodeScalars) {
                    Int32(exactly: $0.value) == value
                },
                path: "", message: "not valid YAML: \(problem).")
        case .duplicatedKeysInMapping(let keys, let context):
            return duplicate(keys, first: context.mark, text: text)
        case .no, .memory, .writer, .emitter, .representer, .dataCouldNotBeDecoded:
            return ConfigurationProblem(
                position: .start, path: "", message: "not readable as YAML: \(error)")
        }
    }

    /// Returns advice for an IPv6 address without quotes. YAML reads `[::1]:7301` as a list with
    /// extra text behind it, and fails on the colons of `::1:7301`.
    private static func quotesMissing(inLine number: Int, of text: String) -> String? {
        let lines = ConfigurationText.lines(of: text)
        guard lines.indices.contains(number - 1),
            let match = String(lines[number - 1]).firstMatch(
                of: #/ (\[[0-9A-Fa-f:.]+\]:[0-9]+|[0-9A-Fa-f.]*:[0-9A-Fa-f:.]*:[0-9]+)/#)
        else { return nil }
        do {
            let endpoint = try Endpoint(parsing: String(match.1))
            return " An address with brackets needs quotes: \"\(endpoint)\"."
        } catch {
            return error.bracketed.map {
                " Write an IPv6 address in brackets and quotes: \"\($0)\"."
            }
        }
    }

    /// The advice for a problem whose text contains the key.
    private static let hints: KeyValuePairs = [
        "nesting level": " A configuration has four levels at most.",
        "mapping values are not allowed":
            " Is a space missing after a colon, or a line indented too far?",
        "could not find expected ':'": " Every line is `key: value`, with a space after the colon.",
        "did not find expected key": " Keys that belong together start in the same column.",
    ]

    private static func duplicate(_ keys: [String], first: Mark, text: String)
        -> ConfigurationProblem
    {
        let key = keys.first ?? ""
        let again = secondLine(of: key, first: first, text: text)
        return ConfigurationProblem(
            position: Position(line: again ?? first.line, column: first.column),
            path: "",
            message:
                "the key \(quoted(key)) stands here twice; the first is in line \(first.line). "
                + "Keep one of them.")
    }

    /// Finds the second of two equal keys, because Yams reports only the first. In block style both
    /// start in the same column.
    private static func secondLine(of key: String, first: Mark, text: String) -> Int? {
        let lines = ConfigurationText.lines(of: text)
        for (index, line) in lines.enumerated().dropFirst(max(0, first.line)) {
            let rest = String(line.dropFirst(max(0, first.column - 1)))
            let name = rest.prefix { $0 != ":" }.filter { $0 != "\"" && $0 != "'" && $0 != " " }
            let isIndentedSo = line.prefix(max(0, first.column - 1)).allSatisfy { $0 == " " }
            if isIndentedSo, name == key { return index + 1 }
        }
        return nil
    }
}
