import LatchMachine
import LatchNode

/// Finds the lanes that the page asks for.
struct LaneSearch: Sendable {
    enum Question: Sendable {
        case latch(PrimitiveName)
        /// The latches whose `namespace/name` or a holder in whose ledger contains `words`.
        case list(words: String, skip: Int)
    }

    static let lanesShown = 25
    /// The largest `skip`. It bounds the memory of a search.
    static let deepest = 10_000

    let reader: StateReader

    /// Returns nil if the node did not answer in time.
    func answer(_ question: Question) async -> Lanes? {
        await reader.read { state, seen in
            var lanes = Self.lanes(question, state, seen.deletions.map(\.deleted))
            lanes.incidents = seen.incidents.rows(for: question)
            return lanes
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
            var lane = Lane(name, in: state, after: deleted[name] ?? [], .whole)
            lane.deletedBy = machine.deleter(of: name)
            lanes.found = lane.trackCount > 0 ? 1 : 0
            lanes.lanes = [lane]
        case .list(let words, let skip):
            let words = SearchWords(words)
            let violated: Set<PrimitiveName> = listJobs(words, state, into: &lanes)
            func rank(_ name: PrimitiveName, _ index: UInt64) -> UInt64 {
                violated.contains(name) ? UInt64.max : index
            }
            var newest = Newest(limit: skip + lanesShown)
            machine.forEachLatch {
                if words.occur(in: $0) { newest.add($0.name, at: rank($0.name, $0.changedAt)) }
            }
            for (name, lives) in deleted {
                let latch = machine.view(name)
                guard latch.map(words.occur(in:)) != true, let last = lives.last,
                    lives.contains(where: { words.occur(in: $0.latch) })
                else { continue }
                newest.add(name, at: rank(name, latch?.changedAt ?? last.edge.index))
            }
            lanes.found = newest.count
            lanes.lanes = newest.names().dropFirst(skip).map {
                Lane($0, in: state, after: deleted[$0] ?? [], .inList)
            }
            if newest.limit < newest.count, newest.limit <= deepest { lanes.next = newest.limit }
        }
        return lanes
    }

    /// Returns the names of all violated jobs that match.
    private static func listJobs(
        _ words: SearchWords, _ state: LocalState, into lanes: inout Lanes
    ) -> Set<PrimitiveName> {
        var violated: Set<PrimitiveName> = []
        for view: JobView in state.machine.jobs()
        where view.latch.map(words.occur(in:)) ?? words.occur(inName: view.name) {
            if !state.violations(of: view).isEmpty {
                violated.insert(view.name)
                lanes.violated.add(view, in: state)
            } else if view.job.pause != nil {
                lanes.paused.add(view, in: state)
            } else if view.isUnused {
                lanes.unknown.add(view, in: state)
            }
        }
        return violated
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
