import Foundation
import Logging
import Sockets

/// The format of a log line. The same event always gives the same line.
enum LogFormat: String, Sendable, CaseIterable {
    /// `2026-03-01T12:00:00.123Z info became leader server=1 term=3`
    case text
    /// One JSON object per line, with `time`, `level`, `message`, and the metadata under `fields`.
    case json

    /// The size limit of a value in bytes. A longer value is cut and ends with `…`, so that no
    /// client can fill the log.
    static let longestValue = 2_048

    /// Returns one line without a line feed. `milliseconds` count from 1970, UTC.
    func line(
        milliseconds: Int64, level: Logger.Level, message: String, metadata: Logger.Metadata
    ) -> String {
        let time = Self.timestamp(milliseconds: milliseconds)
        let fields = metadata.sorted { $0.key < $1.key }
        switch self {
        case .text:
            let name = level.rawValue
            let gap = String(repeating: " ", count: max(0, 9 - name.count))
            let pairs = fields.map { key, value in
                " \(Self.word(key))=\(Self.word(Self.spelled(value) { $0 }))"
            }
            return "\(time) \(name)\(gap)\(printableLine(Self.cut(message)))\(pairs.joined())"
        case .json:
            let pairs = fields.map { key, value in
                "\(Self.jsonText(key)):\(Self.spelled(value, Self.jsonText))"
            }
            return "{\"time\":\"\(time)\",\"level\":\"\(level.rawValue)\","
                + "\"message\":\(Self.jsonText(message)),\"fields\":{\(pairs.joined(separator: ","))}}"
        }
    }

    private static func cut(_ text: String) -> String { shortened(text, to: longestValue) }
    private static func word(_ text: String) -> String { logWord(cut(text)) }
    private static func jsonText(_ text: String) -> String { jsonString(cut(text)) }

    /// Returns the value with every text in it spelled by `spell`.
    private static func spelled(
        _ value: Logger.Metadata.Value, _ spell: (String) -> String
    ) -> String {
        switch value {
        case .string(let text): return spell(text)
        case .stringConvertible(let thing): return spell(thing.description)
        case .array(let values):
            return "[" + values.map { spelled($0, spell) }.joined(separator: ",") + "]"
        case .dictionary(let values):
            let pairs = values.sorted { $0.key < $1.key }
                .map { "\(spell($0.key)):\(spelled($0.value, spell))" }
            return "{" + pairs.joined(separator: ",") + "}"
        }
    }
}

/// Timestamps of log lines. They do not depend on the machine's locale, time zone or calendar
/// (O12).
extension LogFormat {
    /// Returns the milliseconds since 1970. Only log lines use this time.
    static func wallMilliseconds() -> Int64 {
        Int64((Date().timeIntervalSince1970 * 1_000).rounded(.down))
    }

    /// Returns a UTC time such as `2026-03-01T12:00:00.123Z`.
    static func timestamp(milliseconds: Int64) -> String {
        // The format can show only the years 0 to 9999.
        let clamped = min(max(milliseconds, -62_167_219_200_000), 253_402_300_799_999)
        let rest = (clamped % 1_000 + 1_000) % 1_000
        var seconds = time_t((clamped - rest) / 1_000)
        var time = tm()
        gmtime_r(&seconds, &time)
        return String(
            format: "%04d-%02d-%02dT%02d:%02d:%02d.%03dZ", time.tm_year + 1_900, time.tm_mon + 1,
            time.tm_mday, time.tm_hour, time.tm_min, time.tm_sec, Int32(rest))
    }
}
