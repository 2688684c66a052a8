import Foundation
import LatchText

/// A JSON object. A key without a value is left out.
///
/// Fencing tokens, session ids and digests are strings, because they may exceed 2^53.
package struct JSONObject: Encodable, ExpressibleByDictionaryLiteral {
    private struct Name: CodingKey {
        let stringValue: String
        let intValue: Int? = nil

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    private var values: [String: any Encodable] = [:]

    package init(dictionaryLiteral pairs: (String, (any Encodable)?)...) {
        for (name, value) in pairs { values[name] = value }
    }

    package func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: Name.self)
        for (name, value) in values { try container.encode(value, forKey: Name(stringValue: name)) }
    }

    /// Returns the object as text: on one line, or one line for each key.
    package func text(pretty: Bool) -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        if pretty { encoder.outputFormatting.insert(.prettyPrinted) }
        guard let bytes = try? encoder.encode(self) else {
            preconditionFailure("texts, whole numbers and truth values encode")
        }
        return printableJSON(bytes)
    }
}
