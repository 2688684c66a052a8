/// The beginning of every snapshot. The rest is in the order in which ``SnapshotImage`` writes it,
/// with the CRC-32C of all bytes at the end.
///
/// Integers are big-endian. A text or a list begins with its 32-bit count. Equal states have equal
/// bytes, because order and numbers follow from the content.
enum SnapshotLayout {
    static let magic: [UInt8] = Array("LATCHSNP".utf8)
    /// It rises when the layout changes.
    static let version: UInt16 = 6
}

extension Rejection {
    /// The reason as it is stored. Only a limit has a text.
    var parts: (code: UInt8, text: String) {
        switch self {
        case .unknownSession: (0, "")
        case .alreadyAcknowledged: (1, "")
        case .gap: (2, "")
        case .requestMismatch: (3, "")
        case .limit(let text): (4, text)
        case .tooManyEarly: (5, "")
        case .tokenMoved: (6, "")
        case .noSuchParticipant: (7, "")
        case .noSuchPrimitive: (8, "")
        case .invalid: (9, "")
        case .rulesMoved: (10, "")
        }
    }

    /// Nil if no command that is kept for retries can have such an answer.
    init?(code: UInt8, text: String) {
        let kept: [Rejection] = [
            .unknownSession, .alreadyAcknowledged, .gap, .requestMismatch, .limit(text),
            .tokenMoved, .noSuchParticipant, .invalid,
        ]
        guard let rejection = kept.first(where: { $0.parts == (code, text) }) else { return nil }
        self = rejection
    }
}

/// Numbers the texts of one latch in order of first appearance. Each text follows its first number.
///
/// Names repeat in every event and answer, so a number for each saves most of the space.
struct NameNumbers {
    private var numbers: [ExactText: UInt32] = [:]

    /// The text's number, and whether this is its first appearance.
    mutating func number(of text: String) -> (number: UInt32, isNew: Bool) {
        let key = ExactText(text)
        if let number = numbers[key] { return (number, false) }
        let number = UInt32(numbers.count)
        numbers[key] = number
        return (number, true)
    }
}
