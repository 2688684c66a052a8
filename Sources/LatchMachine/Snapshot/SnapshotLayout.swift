/// The beginning of every snapshot. The rest is in the order in which ``SnapshotImage`` writes it,
/// with the CRC-32C of all bytes at the end.
///
/// A text or a list begins with its count. Equal states have equal bytes, because order and numbers
/// follow from the content.
///
/// In layout 6, integers are big-endian. Layout 7 writes them compactly (``ByteWriter/isCompact``),
/// and adds leases, the owners and values of participants, and brief commands and answers.
/// Layout 8 adds slots, minimum intervals, exit statuses, and the keys of etcd's API. Layout 9 adds
/// the prefix of session ids, long TTLs, the leases and latches whose end goes on in portions, and
/// the modes. Layout 10 adds what their revised rules need, and the jobs. Layout 11 adds the
/// failures of jobs, the pauses of several people, the log of pauses, the forced holders, and
/// crashes.
enum SnapshotLayout {
    static let magic: [UInt8] = Array("LATCHSNP".utf8)

    /// Layout 6 belongs to level 1, layouts 7 and 8 to level 2, and each later layout to the next
    /// level. ``Command/layout`` chooses one.
    static let versions: ClosedRange<UInt16> = 6...11

    /// The first byte of a stored answer. Layout 6 has only the first two.
    enum Result: UInt8 {
        case latched, refused, applied
    }
}

extension Rejection {
    /// The reason as it is stored. Most have no text.
    var parts: (code: UInt8, text: String) {
        switch self {
        case .unknownSession: (0, "")
        case .alreadyAcknowledged: (1, "")
        case .gap: (2, "")
        case .requestMismatch: (3, "")
        case .limit(let text): (4, text)
        case .tooManyEarly: (5, "")
        case .beingDeleted: (16, "")
        case .tokenMoved: (6, "")
        case .noSuchParticipant: (7, "")
        case .noSuchPrimitive: (8, "")
        case .invalid: (9, "")
        case .rulesMoved: (10, "")
        case .slotsMismatch(let text): (11, text)
        case .wrongMode(let text): (17, text)
        case .paused: (18, "")
        case .onlyForKeys: (30, "")
        }
    }

    /// Nil if no command that is kept for retries can have such an answer.
    init?(code: UInt8, text: String) {
        let kept: [Rejection] = [
            .unknownSession, .alreadyAcknowledged, .gap, .requestMismatch, .limit(text),
            .tokenMoved, .noSuchParticipant, .invalid, .slotsMismatch(text), .paused,
        ]
        guard let rejection = kept.first(where: { $0.parts == (code, text) }) else { return nil }
        self = rejection
    }
}

/// Numbers the texts of one latch in order of first appearance. Each text follows its first number.
///
/// Names repeat in every event and answer, so a number for each saves most of the space.
struct NameNumbers {
    /// The first texts. Most latches have no more, and a hash table would take longer.
    private var first: [ExactText] = []
    private var others: [ExactText: UInt32] = [:]

    /// Forgets all texts, for the next latch.
    mutating func reset() {
        first.removeAll(keepingCapacity: true)
        if !others.isEmpty { others = [:] }
    }

    /// The text's number, and whether this is its first appearance.
    mutating func number(of text: String) -> (number: UInt32, isNew: Bool) {
        let key = ExactText(text)
        if let number = first.firstIndex(of: key) { return (UInt32(number), false) }
        let number = UInt32(first.count + others.count)
        guard first.count == 4 else {
            first.append(key)
            return (number, true)
        }
        if let known = others[key] { return (known, false) }
        others[key] = number
        return (number, true)
    }
}
