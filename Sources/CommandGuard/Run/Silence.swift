/// Decides when to report that a waiter hears nothing from the cluster. Time is an argument.
package struct Silence: Sendable {
    /// The report. Unlike the note about a busy latch, `--quiet` does not hide it.
    package static let words: String =
        "the cluster does not answer; still waiting for it. latchctl status shows the nodes"
    /// A wait without a limit is reported after this time.
    static let patience: Duration = .seconds(10)

    private let limit: Duration
    private var length: Duration = .zero

    /// Renewals come every third of the TTL, so a shorter silence than half of it means nothing.
    package init(ttl: Duration) { limit = max(Self.patience, ttl / 2) }

    /// Notes an answer of the cluster.
    package mutating func end() { length = .zero }

    /// Adds time. Returns true once in each silence, when the report is due.
    package mutating func last(for span: Duration) -> Bool {
        defer { length += span }
        return length < limit && length + span >= limit
    }
}
