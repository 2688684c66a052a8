/// Layer 2: searches for an order of one latch's operations that explains all answers.
///
/// This is Wing and Gong's search with Lowe's memory of visited nodes: the operations in order so
/// far and the state after them. The search is depth first. An operation may come next only if it
/// was sent before the first answer to a missing operation. Log indexes do not matter.
///
/// The history is split at each point without an open call. Each piece begins with all states in
/// which the piece before can end.
struct BlackBoxSearch {
    enum Result {
        case explained
        case contradiction(claim: String, positions: [Int])
        case undecided(String)
    }

    /// The operations in order so far: all before `base`, and `others`, ascending.
    private struct Done: Hashable {
        var base: Int
        var others: [Int] = []

        func contains(_ step: Int) -> Bool { step < base || others.contains(step) }

        /// Returns these operations and one more. `base` moves past complete operations.
        func adding(_ step: Int) -> Done {
            var next = self
            let place = next.others.firstIndex { $0 > step } ?? next.others.count
            next.others.insert(step, at: place)
            var complete = 0
            while complete < next.others.count, next.others[complete] == next.base {
                next.base += 1
                complete += 1
            }
            next.others.removeFirst(complete)
            return next
        }

        var count: Int { base + others.count }
    }

    /// A node of the search: operations in order, and a possible state after them.
    private struct Node {
        var done: Done
        var state: LatchModel

        /// The memory for this node in bytes: its entry in a hash table that may be half empty, and
        /// its arrays with their headers. A shared array counts for each node.
        var bytes: Int {
            let arrays = [
                done.others.count * MemoryLayout<Int>.stride,
                state.members.count * MemoryLayout<LatchModel.Member>.stride,
                state.opened.bytes, state.ended.bytes, state.tookEffect.bytes,
                state.placedDeletes.bytes,
                state.deniedTokens.count * MemoryLayout<UInt64>.stride,
            ]
            let table = 2 * (MemoryLayout<Node>.stride + MemoryLayout<Int>.stride)
            return arrays.reduce(table) { $0 + ($1 == 0 ? 0 : $1 + 32) }
        }
    }

    private let partition: Partition
    private let steps: [Partition.Step]
    private let order: SessionOrder
    private let lateDeletes: [UInt64]
    private let budget: Budget
    private let deadline: ContinuousClock.Instant
    private(set) var visited = 0
    /// The explanations that were tried for all answers.
    private var tries: Int = 0
    /// The reason why the search was not complete.
    private var doubt: String?
    /// The node with the most operations in order, for the report.
    private var furthest: Node?

    init(_ partition: Partition, _ budget: Budget, deadline: ContinuousClock.Instant) {
        self.partition = partition
        self.budget = budget
        self.deadline = deadline
        lateDeletes = partition.lateDeletes
        steps = partition.steps.filter {
            if case .frame = $0.action { return false }
            return true
        }.sorted { ($0.invoked, $0.returned) < ($1.invoked, $1.returned) }
        order = SessionOrder(partition.unknowns, steps)
    }

    mutating func run() -> Result {
        var states = [partition.start]
        var first = 0
        while first < steps.count {
            let end = quietPoint(after: first)
            var ends: [LatchModel] = []
            if let reason = search(first..<end, from: states, &ends) { return .undecided(reason) }
            guard !ends.isEmpty else {
                return doubt.map { .undecided($0) } ?? contradiction(end)
            }
            states = ends
            first = end
        }
        return .explained
    }

    /// Returns the end of the piece that begins at `first`: the next point at which all calls sent
    /// so far are answered.
    private func quietPoint(after first: Int) -> Int {
        var latest = steps[first].returned
        var end = first + 1
        while end < steps.count, steps[end].invoked <= latest {
            latest = max(latest, steps[end].returned)
            end += 1
        }
        return end
    }

    /// Finds all states after the operations in `piece`. Returns the reason if it gives up. After
    /// the last piece, one state is enough.
    private mutating func search(
        _ piece: Range<Int>, from states: [LatchModel], _ ends: inout [LatchModel]
    ) -> String? {
        var remembered: [Done: FreestStates] = [:]
        var bytes = 0
        var open = states.map { Node(done: Done(base: piece.lowerBound), state: $0) }
        furthest = nil
        while let node = open.popLast() {
            guard remembered[node.done, default: FreestStates()].insert(node.state) else {
                continue
            }
            bytes += node.bytes
            visited += 1
            if bytes > budget.searchBytes { return "more than \(budget.searchBytes) bytes" }
            if visited + tries / 10 > budget.searchSteps {
                return "more than \(budget.searchSteps) steps"
            }
            // Check the time at each node, because its successors may take milliseconds.
            if ContinuousClock.now > deadline { return "no time left" }
            if node.done.base == piece.upperBound {
                if piece.upperBound == steps.count { break }
                continue
            }
            if node.done.count > furthest?.done.count ?? -1 { furthest = node }
            open += successors(of: node, until: piece.upperBound)
        }
        ends = remembered[Done(base: piece.upperBound)]?.all ?? []
        return nil
    }

    /// Returns the possible next nodes. The most promising one is the last.
    private mutating func successors(of node: Node, until end: Int) -> [Node] {
        let (candidates, bound) = candidates(after: node.done, until: end)
        var found: [Node] = []
        let barred = order.barred { node.done.contains($0) }
        let place = LatchModel.Place(
            partition, bound: bound, barred: barred,
            mostTries: budget.explanationTries)
        for step in candidates {
            let states = apply(steps[step], to: node.state, at: place)
            // An operation that fits and changes nothing can come now as well as later. The other
            // choices need no search here.
            if states.contains(node.state), !mayMatterLater(step, node.state) {
                return [Node(done: node.done.adding(step), state: node.state)]
            }
            let done = node.done.adding(step)
            found += states.map { Node(done: done, state: $0) }
        }
        if node.state.isWorthDeleting,
            node.state.lateDeletes < lateDeletes.prefix(while: { $0 <= bound }).count,
            partition.allowsDelete(of: node.state, before: bound)
        {
            var state = node.state
            state.delete(in: partition)
            state.lateDeletes += 1
            found.insert(Node(done: node.done, state: state), at: 0)
        }
        return found
    }

    /// Returns whether an operation without an effect now may matter later.
    ///
    /// A successful command could change something later. A denied command stops the earlier
    /// commands of its session whose outcome is unknown.
    private func mayMatterLater(_ step: Int, _ state: LatchModel) -> Bool {
        guard partition.hasMoves, case .command(let move, let reply) = steps[step].action else {
            return isDelete(step)
        }
        guard case .denied = reply else { return true }
        guard steps[step].requestID > 0 else { return false }
        return partition.unknowns.enumerated().contains { position, unknown in
            unknown.move.session == move.session && unknown.requestID > 0
                && unknown.requestID < steps[step].requestID
                && !state.tookEffect.contains(position)
        }
    }

    private func isDelete(_ step: Int) -> Bool {
        if case .delete = steps[step].action { return true }
        return false
    }

    /// Returns the operations that were sent before the first answer to a missing operation, and
    /// the time of that answer. The operation with the latest answer comes first.
    private func candidates(after done: Done, until end: Int) -> (steps: [Int], bound: UInt64) {
        var bound = UInt64.max
        var candidates: [Int] = []
        var step = done.base
        while step < end, steps[step].invoked <= bound {
            if !done.contains(step) {
                candidates.append(step)
                bound = min(bound, steps[step].returned)
            }
            step += 1
        }
        candidates = candidates.filter {
            steps[$0].invoked <= bound && order.predecessor(of: $0).map(done.contains) ?? true
        }
        return (candidates.sorted { steps[$0].returned > steps[$1].returned }, bound)
    }

    private mutating func apply(
        _ step: Partition.Step, to state: LatchModel, at place: LatchModel.Place
    ) -> [LatchModel] {
        var next = state
        switch step.action {
        case .open(let session):
            if !partition.deletes.isEmpty { next.opened.insert(session) }
        case .alive(let session):
            if state.ended.contains(session) { return [] }
        case .unknown(let session):
            let isOver = state.ended.contains(session)
            guard isOver || partition.sessions[session].endFrom <= place.bound else { return [] }
            next.ended.insert(session)
        case .close(let session):
            next.ended.insert(session)
        case .delete:
            next.delete(in: partition)
        case .command(let move, let reply):
            let observer = LatchModel.Observer(
                session: move.session, move: move, requestID: step.requestID)
            return observe(state, reply, by: observer, at: place)
        case .read(let session, let view):
            return observe(state, .view(view), by: .init(session: session), at: place)
        case .standing(let session, let standing):
            return observe(state, .standing(standing, session: session), by: .nobody, at: place)
        case .frame:
            break
        }
        return [next]
    }

    private mutating func observe(
        _ state: LatchModel, _ reply: Reply, by observer: LatchModel.Observer,
        at place: LatchModel.Place
    ) -> [LatchModel] {
        let seen = state.observe(reply, by: observer, at: place)
        tries += budget.explanationTries - seen.triesLeft
        if seen.triesLeft <= 0 {
            doubt = "an answer has more than \(budget.explanationTries) explanations to try"
        }
        return seen.states
    }

    private func contradiction(_ end: Int) -> Result {
        guard let furthest else { return .contradiction(claim: "nothing fits", positions: []) }
        let next = candidates(after: furthest.done, until: end).steps
        let latest = (0..<end).filter { furthest.done.contains($0) }.suffix(3)
        return .contradiction(
            claim:
                "some order of the operations explains all answers: after \(furthest.done.count) "
                + "operations latch \(HistoryText.quote(partition.latch)) has "
                + "\(partition.describe(furthest.state)), and none of the last \(next.count) "
                + "operations below can come next",
            positions: latest.map { steps[$0].position } + next.map { steps[$0].position })
    }
}
