import LatchMachine

/// The terms that ended badly, as one node has seen them.
///
/// A busy latch soon loses them from its history. Here ordinary terms push none out. Nor does one
/// kind push out another, or one latch all others.
struct Incidents: Sendable {
    /// One of them in `/api/lanes`.
    struct Row: Codable, Sendable {
        var namespace: String
        var name: String
        /// `expired`, `forced` or `failed`.
        var kind: String
        var term: LatchDetail.Term
    }

    private enum Kind: Int, CaseIterable {
        case expired, forced, failed

        /// Nil for an ordinary end.
        init?(_ record: TermRecord, overlap: UInt64) {
            guard let cause = record.ended?.cause else { return nil }
            let isByOperator = cause == .handedOver && (overlap > 0 || !record.endedBy.isEmpty)
            if record.drain?.isForced == true || cause == .evicted || cause == .deleted
                || isByOperator
            {
                self = .forced
            } else if cause == .expired {
                self = .expired
            } else if (record.exitStatus ?? 0) > 0, record.drain == nil {
                self = .failed
            } else {
                return nil
            }
        }
    }

    /// A class, so that a mass expiry moves only references on the node's loop.
    private final class Incident: Sendable {
        let name: PrimitiveName
        let record: TermRecord

        init(_ name: PrimitiveName, _ record: TermRecord) {
            self.name = name
            self.record = record
        }
    }

    /// The most of each kind that are kept: in all, and of one latch.
    static let kept = (all: 100, ofLatch: 10)
    /// The same in an answer about many latches.
    private static let listed = (all: 20, ofLatch: 3)

    /// For each kind, oldest first. `latch` is the hash of the name.
    private var kinds: [[(latch: Int, incident: Incident)]] = Kind.allCases.map { _ in [] }

    /// - Parameter overlap: The overlap bound of the term that began at its end.
    mutating func note(_ record: TermRecord, of name: PrimitiveName, overlap: UInt64 = 0) {
        guard let kind = Kind(record, overlap: overlap)?.rawValue else { return }
        let latch = name.hashValue
        let own = kinds[kind].count { $0.latch == latch }
        if own >= Self.kept.ofLatch,
            let first = kinds[kind].firstIndex(where: { $0.latch == latch })
        {
            kinds[kind].remove(at: first)
        } else if kinds[kind].count >= Self.kept.all {
            kinds[kind].removeFirst()
        }
        kinds[kind].append((latch, Incident(name, record)))
    }

    /// Returns those that belong to a question, newest first.
    func rows(for question: LaneSearch.Question) -> [Row] {
        let most: (all: Int, ofLatch: Int)
        let isWanted: (Incident) -> Bool
        switch question {
        case .latch(let name):
            most = Self.kept
            isWanted = { $0.name == name }
        case .list(let text, _):
            let words = SearchWords(text)
            most = Self.listed
            isWanted = { words.occur(inName: $0.name) || words.occur(inText: $0.record.holder) }
        }
        var rows: [Row] = []
        for kind in Kind.allCases {
            var chosen: [Int] = []
            for (latch, incident) in kinds[kind.rawValue].reversed() where isWanted(incident) {
                guard chosen.count < most.all, chosen.count(where: { $0 == latch }) < most.ofLatch
                else { continue }
                chosen.append(latch)
                let term = LatchDetail.Term(incident.record, hasSlots: incident.record.slot > 0)
                rows.append(
                    Row(
                        namespace: incident.name.namespace, name: incident.name.name,
                        kind: "\(kind)", term: term))
            }
        }
        return rows.sorted { ($0.term.ended?.index ?? 0) > ($1.term.ended?.index ?? 0) }
    }
}
