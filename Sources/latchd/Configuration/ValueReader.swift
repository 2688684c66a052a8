import Foundation
import Sockets

/// Reads one value as a certain type. A method returns nil after it has reported a problem.
struct ValueReader {
    let tree: ConfigurationTree
    let keyPosition: Position
    let path: String
    let problems: ProblemList

    /// The position for problems: the value, or its key if the value is empty.
    private var position: Position {
        if case .text(.none, _) = tree { keyPosition } else { tree.position }
    }

    private func report<Value>(_ message: String) -> Value? {
        problems.add(message, at: position, path: path)
        return nil
    }

    /// Returns the valid value of the key, and notes its position.
    private func located<Value>(_ value: Value) -> Located<Value> {
        problems.places[path] = position
        return Located(value: value, position: position, path: path)
    }

    /// Reads any text that is not empty.
    func text(_ expected: String) -> Located<String>? { plainText(expected).map(located) }

    private func plainText(_ expected: String) -> String? {
        guard case .text(let text, _) = tree else {
            return report("expected \(expected), found \(tree.kind).")
        }
        guard let text, !text.isEmpty else { return report("is empty; expected \(expected).") }
        return text
    }

    /// Reads a directory as an absolute path. A text that means something else to people is
    /// refused, unless a directory of that name exists: it may have the node's data.
    func directory(in base: String) -> Located<String>? {
        guard let text = plainText("a directory") else { return nil }
        let folder = URL(fileURLWithPath: base, isDirectory: true)
        let whole = URL(fileURLWithPath: text, relativeTo: folder).standardizedFileURL.path
        guard let doubt = doubt(aboutDirectory: text) else { return located(whole) }
        guard access(whole, F_OK) == 0 || errno != ENOENT else {
            return report(
                "\(quoted(text)) \(doubt) If the directory has this name, create it first.")
        }
        problems.warn(
            "\(quoted(text)) \(doubt) The node uses \(quoted(whole)).", at: position, path: path)
        return located(whole)
    }

    private func doubt(aboutDirectory text: String) -> String? {
        if path == "tls",
            truth(of: text) != nil || ["none", "disabled", "enabled"].contains(text.lowercased())
        {
            return
                "is no switch: tls names the directory of the certificates. For none, remove the key."
        }
        // Shells, templates, systemd and Windows write variables like this.
        if text.contains(#/\$[A-Za-z_{(]|\{\{|<[^/]+>|^%[A-Za-z]/#) {
            return "has a variable, and latchd expands none. Write the path out."
        }
        if text.contains(#/^[a-z][a-z0-9]*:\/\//#) { return "is a URL. Write a path." }
        if ["Null", "NULL"].contains(text) { return "means no value in YAML. Write a path." }
        if text.contains("# ") { return "has a comment, which needs a space before its #." }
        if text.contains(#/^[ \t\n]|[ \t\n]$/#) {
            return "has a space or a line end at one end. Remove it."
        }
        let ends = text.unicodeScalars.split(separator: "/").flatMap { [$0.first, $0.last] }
        for case let end? in ends where !end.isASCII {
            if end.properties.isQuotationMark {
                return "has typographic quotes, which are a part of the name. Write straight ones."
            }
            if end.properties.isWhitespace || end.properties.generalCategory == .format {
                return
                    "has the invisible character U+\(String(format: "%04X", end.value)). Remove it."
            }
        }
        return nil
    }

    func integer(_ range: ClosedRange<Int>) -> Located<Int>? {
        guard let text = plainText("a whole number") else { return nil }
        let digits = text.utf8.filter { $0 != UInt8(ascii: "_") }
        guard digits.count <= 18, digits.allSatisfy({ (48...57).contains($0) }),
            let number = Int(String(decoding: digits, as: UTF8.self))
        else {
            return report(
                "\(quoted(text)) is not a whole number from \(range.lowerBound) to "
                    + "\(range.upperBound).")
        }
        guard range.contains(number) else {
            return report(
                "\(number) is out of range; allowed is \(range.lowerBound) to \(range.upperBound).")
        }
        return located(number)
    }

    func flag() -> Located<Bool>? {
        guard let text = text("true or false") else { return nil }
        guard let flag = truth(of: text.value) else {
            return report("\(quoted(text.value)) is neither true nor false.")
        }
        return located(flag)
    }

    /// Reads a duration in milliseconds.
    func duration(_ range: ClosedRange<Int>) -> Located<Int>? { milliseconds(range).map(located) }

    private func milliseconds(_ range: ClosedRange<Int>) -> Int? {
        amount("a duration such as 50ms or 10s", Units.durations, range)
    }

    /// Reads a size in bytes.
    func size(_ range: ClosedRange<Int>) -> Located<Int>? {
        amount("a size such as 16KiB or 64MiB", Units.sizes, range).map(located)
    }

    private func amount(_ expected: String, _ units: Units, _ range: ClosedRange<Int>) -> Int? {
        guard let text = plainText(expected) else { return nil }
        do {
            let amount = try units.parse(text)
            guard !range.contains(amount) else { return amount }
            let word = amount < range.lowerBound ? "too little" : "too much"
            return report(
                "\(units.spell(amount)) is \(word); allowed is \(units.spell(range.lowerBound)) to "
                    + "\(units.spell(range.upperBound)).")
        } catch {
            return report(error.description)
        }
    }

    func address() -> Located<Endpoint>? {
        if case .list = tree {
            return report(
                "expected an address, found a list. Write an IPv6 address in quotes: \"[::1]:7301\"."
            )
        }
        guard let text = plainText("an address such as 127.0.0.1:7301") else { return nil }
        do {
            return located(try Endpoint(parsing: text))
        } catch {
            // Without quotes, YAML reads the brackets as a list.
            let advice = error.bracketed.map {
                " Write an IPv6 address in brackets and quotes: \"\($0)\"."
            }
            return report("\(quoted(text)) \(error.problem)\(advice ?? "")")
        }
    }

    /// Reads one of the words of `Choice` in any case, or three or more of its first letters.
    func choice<Choice: RawRepresentable & CaseIterable>(
        _ type: Choice.Type
    ) -> Located<Choice>? where Choice.RawValue == String {
        let words = Choice.allCases.map(\.rawValue)
        guard let text = plainText(orList(words)) else { return nil }
        let typed = text.lowercased()
        let meant = Choice.allCases.filter { typed.count >= 3 && $0.rawValue.hasPrefix(typed) }
        guard let choice = meant.first, meant.count == 1 else {
            let guess = suggestion(for: text, among: words).map { " Did you mean \($0)?" } ?? ""
            return report("\(quoted(text)) is not known.\(guess) Allowed: \(orList(words)).")
        }
        return located(choice)
    }

    /// Reads a range in milliseconds: `300ms..600ms`, or a mapping with `min` and `max`.
    func durationRange(_ range: ClosedRange<Int>) -> Located<ClosedRange<Int>>? {
        let ends: (ValueReader, ValueReader)?
        switch tree {
        case .mapping: ends = endsOfMapping()
        case .text(let text, let place): ends = endsOfText(text ?? "", place)
        case .list: ends = nil
        }
        guard let ends else {
            if case .mapping = tree { return nil }
            return report("expected a range such as 300ms..600ms.")
        }
        guard let low = ends.0.milliseconds(range), let high = ends.1.milliseconds(range) else {
            return nil
        }
        guard low <= high else {
            return report("the first duration is larger than the second; write smallest..largest.")
        }
        return located(low...high)
    }

    private func endsOfMapping() -> (ValueReader, ValueReader)? {
        let mapping = MappingReader(tree, path: path, keys: ["min", "max"], problems: problems)
        let low = mapping.required("min", meaning: "the shortest timeout, such as 300ms")
        let high = mapping.required("max", meaning: "the longest timeout, such as 600ms")
        guard let low, let high else { return nil }
        return (low, high)
    }

    private func endsOfText(_ text: String, _ place: Position) -> (ValueReader, ValueReader)? {
        // A third dot must not turn the 5s behind it into .5s.
        let parts = text.replacing("...", with: "..")
            .split(separator: "..", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2 else { return nil }
        let readers = parts.map { part in
            ValueReader(
                tree: .text(part.trimmingCharacters(in: .whitespaces), place),
                keyPosition: keyPosition, path: path,
                problems: problems)
        }
        return (readers[0], readers[1])
    }

    func mapping(keys: [String]) -> MappingReader {
        MappingReader(tree, path: path, keys: keys, problems: problems)
    }

    /// Reads a mapping whose keys are all optional. Nil if the file has none of them.
    func section(keys: [String]) -> MappingReader? {
        if case .text(.none, _) = tree { nil } else { mapping(keys: keys) }
    }

    /// Reads a list. The elements have the paths `key[0]`, `key[1]` and so on.
    func list(of what: String) -> Located<[ValueReader]>? {
        guard case .list(let elements, _) = tree else {
            return report(
                "expected a list of \(what), each starting with \"- \"; found \(tree.kind).")
        }
        return located(
            elements.enumerated().map { index, element in
                ValueReader(
                    tree: element, keyPosition: element.position, path: "\(path)[\(index)]",
                    problems: problems)
            })
    }
}
