import Dispatch
import LatchMachine
import LatchNode
import NIOCore
import Synchronization

/// Finds the lanes that the page asks for.
///
/// The node's loop only copies its state, which takes constant time. One other thread reads all
/// latches of the copy, so any number of viewers takes at most one core.
final class LaneSearch: Sendable {
    enum Question: Sendable {
        case latch(PrimitiveName)
        /// The latches whose `namespace/name` or a holder in whose ledger contains `words`.
        case list(words: String, skip: Int)
    }

    static let lanesShown = 25
    /// The largest `skip`. It bounds the memory of a search.
    static let deepest = 10_000
    /// The questions that may wait for the thread. More get no answer.
    private static let mostWaiting = 64

    private let node: LatchNode
    private let terms: TermMeter
    private let patience: TimeAmount
    private let queue = DispatchQueue(label: "lanes", qos: .utility)
    private let waiting = Atomic<Int>(0)

    init(_ node: LatchNode, _ terms: TermMeter, patience: TimeAmount) {
        self.node = node
        self.terms = terms
        self.patience = patience
    }

    /// Returns nil if the node did not answer in time.
    func answer(_ question: Question) async -> Lanes? {
        let count = waiting.add(1, ordering: .relaxed).newValue
        defer { waiting.subtract(1, ordering: .relaxed) }
        guard count <= Self.mostWaiting else { return nil }
        let read = await Reading.inTime(patience) { [node, terms] in
            let state = try await node.localState()
            return (state, try await terms.read(on: node.loop))
        }
        guard let (state, seen) = read else { return nil }
        return await withCheckedContinuation { continuation in
            queue.async {
                var lanes = Self.lanes(question, state, seen.deletions.map(\.deleted))
                lanes.incidents = seen.incidents.rows(for: question)
                continuation.resume(returning: lanes)
            }
        }
    }

    private static func lanes(
        _ question: Question, _ state: LocalState, _ deletions: [DeletedLatch]
    ) -> Lanes {
        let machine = state.machine
        let deleted = Dictionary(
            grouping: deletions.filter { $0.edge.index <= machine.lastApplied }, by: \.latch.name)
        var lanes = Lanes(state)
        switch question {
        case .latch(let name):
            var lane = Lane(name, in: machine, after: deleted[name] ?? [], .whole)
            lane.deletedBy = machine.deleter(of: name)
            lanes.found = lane.trackCount > 0 ? 1 : 0
            lanes.lanes = [lane]
        case .list(let words, let skip):
            let words = SearchWords(words)
            var newest = Newest(limit: skip + lanesShown)
            machine.forEachLatch {
                if words.occur(in: $0) { newest.add($0.name, at: $0.changedAt) }
            }
            for (name, lives) in deleted {
                let latch = machine.view(name)
                guard latch.map(words.occur(in:)) != true, let last = lives.last,
                    lives.contains(where: { words.occur(in: $0.latch) })
                else { continue }
                newest.add(name, at: latch?.changedAt ?? last.edge.index)
            }
            lanes.found = newest.count
            lanes.lanes = newest.names().dropFirst(skip).map {
                Lane($0, in: machine, after: deleted[$0] ?? [], .inList)
            }
            if newest.limit < newest.count, newest.limit <= deepest { lanes.next = newest.limit }
        }
        return lanes
    }
}

/// Keeps the `limit` names with the highest indexes. Among equal indexes the first names win.
struct Newest {
    let limit: Int
    /// The number of names that were added.
    private(set) var count = 0
    private var kept: [(index: UInt64, name: PrimitiveName)] = []
    /// A lower index has no chance.
    private var floor: UInt64 = 0

    init(limit: Int) { self.limit = limit }

    mutating func add(_ name: PrimitiveName, at index: UInt64) {
        count += 1
        guard index >= floor else { return }
        kept.append((index, name))
        guard kept.count >= 2 * limit + 1_000 else { return }
        trim()
        floor = kept.last?.index ?? 0
    }

    mutating func names() -> [PrimitiveName] {
        trim()
        return kept.map(\.name)
    }

    private mutating func trim() {
        kept.sort { $0.index == $1.index ? $0.name < $1.name : $0.index > $1.index }
        kept.removeLast(max(kept.count - limit, 0))
    }
}
