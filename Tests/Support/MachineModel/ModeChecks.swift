package import LatchMachine

/// The promises of modes and pauses, checked on the machine's own views alone (I54, I56, I57).
package struct ModeChecks: Sendable {
    private struct Member: Equatable {
        let id: SessionID
        let name: String
        var mode = Mode()
        var isInGroup = false
    }

    private struct Line {
        let holders, waiters: [Member]

        init(_ view: LatchView) {
            var all = zip(view.participantSessions, view.state.participants).map {
                Member(id: $0, name: $1)
            }
            for shown in view.modes() {
                all[shown.position].mode = shown.mode
                all[shown.position].isInGroup = shown.groupSize > 0
            }
            let count = view.holders.count
            (holders, waiters) = (Array(all.prefix(count)), Array(all.dropFirst(count)))
        }
    }

    private var lines: [PrimitiveName: Line] = [:]

    package init() {}

    /// Checks the latches that an entry has changed.
    package mutating func note(_ outcomes: [Outcome], _ machine: LatchMachine) throws(Violation) {
        // With early commands, a session may leave and come back in one entry.
        let isSingle = !outcomes.contains { if case .earlyAnswer = $0 { true } else { false } }
        for case .changed(let name) in outcomes {
            let (before, view) = (lines[name], machine.view(name))
            lines[name] = view.map(Line.init)
            guard let line = lines[name], let view else { continue }
            try check(line, view)
            guard let before, isSingle, view.priorityPauseMilliseconds == 0 else { continue }
            for reader in line.holders
            where reader.mode.isShared && !before.holders.contains(reader) {
                let passed = before.waiters.prefix { $0 != reader }.filter {
                    !$0.mode.isShared && $0.mode.priority >= 0 && line.waiters.contains($0)
                }
                try require(
                    passed.isEmpty, "I54 readers and writers",
                    "\(reader) passes \(passed) in \(name) at \(view.index)")
            }
        }
    }

    private func check(_ line: Line, _ view: LatchView) throws(Violation) {
        var state: String { "\(view.name) at \(view.index) has \(line)" }
        let readers = line.holders.count(where: \.mode.isShared)
        try require(
            readers == line.holders.count || readers == 0 && line.holders.count <= view.slotCount,
            "I54 readers and writers", "a writer is not alone: " + state)
        try require(
            view.pause == nil || view.ledgers.allSatisfy { $0.last?.began.index != view.index },
            "I57 pauses", "a term begins in a pause: " + state)
        guard let first = line.waiters.first else { return }
        let isFull = readers > 0 ? !first.mode.isShared : line.holders.count == view.slotCount
        try require(
            isFull || readers == 1_000 || view.pause != nil, "I54 readers and writers",
            "the queue sleeps: " + state)
        // A group waits only for older groups, so groups cannot wait in a circle.
        let newest = line.holders.filter(\.isInGroup).map(\.id).max() ?? 0
        let order = [newest] + line.waiters.filter(\.isInGroup).map(\.id)
        try require(order == order.sorted(), "I56 groups", "a group has passed another: " + state)
    }
}
