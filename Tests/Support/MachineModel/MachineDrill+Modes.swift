import LatchMachine
import RaftCore

/// A mode that a run dwells on. Each would hide the others if all runs had them all.
package enum Theme: CaseIterable, Sendable { case readers, groups, priorities, drains }

// The commands of a drill that use the modes.
extension MachineDrill {
    /// Nil if the state offers nothing, so that any other command comes.
    mutating func commandInMode() -> Command? {
        let command = drawCommandInMode()
        return model.index >= revisedFrom ? command?.revised : command
    }

    private mutating func drawCommandInMode() -> Command? {
        let leases = model.sessions.filter { $1.isLease }.keys.sorted()
        guard leases.count > 2 else {
            return .grantLease(timeoutMilliseconds: generator.draw(from: 40...600))
        }
        let id = generator.pick(leases)
        if revisedFrom < .max, themes.contains(.priorities), generator.happens(permille: 350),
            let command = rivalry(under: id)
        {
            return command
        }
        if themes.contains(.readers), generator.happens(permille: 200) { return turn(under: id) }
        if let command = visitToWaitingGroup(under: id) { return command }
        let held = model.sessions[id]?.stays.keys.sorted() ?? []
        switch generator.below(10) {
        case 0, 1: return themes.contains(.drains) ? drain() : nil
        case 2: return .renew([Renewal(lease: id)])
        case 3..<6 where !held.isEmpty || model.acquisitionCount > 8:
            let name = generator.pick([Self.names[0], Self.names[0]] + Self.names)
            let queue = model.latches[name]?.queue ?? []
            let (first, rival) = (queue.first?.key, queue.last(where: \.mode.preempts)?.key)
            let own = ParticipantKey(lease: id, requestID: generator.pick(held + [1]))
            return .release(
                generator.pick([first, own, rival]) ?? own,
                exitStatus: generator.pick([nil, 0, 1, 1]))
        default: return .acquire(acquisition(under: id))  // default: open set (a draw)
        }
    }

    /// Lets preemptors come and go in one latch, so that several ask at once, and some fail.
    private mutating func rivalry(under id: LeaseID) -> Command? {
        guard let latch = model.latches[Self.names[0]], !latch.isEmpty else { return nil }
        let rivals = latch.queue.filter(\.mode.preempts).map(\.key)
        if generator.below(3) < rivals.count { return .release(generator.pick(rivals)) }
        let mode = Mode(
            priority: generator.pick([1, 2, 3]), preemptMilliseconds: generator.pick([4, 30, 200]),
            hearsDrain: true)
        let newest = newestRequestID(of: id)
        return .acquire(
            Acquisition(
                Self.names[0], lease: id, requestID: newest + 1,
                participant: generator.pick(["p", "q", "r"]), slots: latch.slotCount, mode: mode))
    }

    /// Lets writers and readers take turns in one latch, so that several readers wait at once.
    private func turn(under id: LeaseID) -> Command {
        let queue = model.latches[Self.names[0]]?.queue ?? []
        if queue.count > 2 { return .release(queue[0].key) }
        let newest = newestRequestID(of: id)
        return .acquire(
            Acquisition(
                Self.names[0], lease: id, requestID: newest + 1, participant: "p",
                mode: Mode(isShared: queue.contains { !$0.mode.isShared })))
    }

    /// Lets a job with a minimum interval follow a group that still waits, and so has done no work.
    private mutating func visitToWaitingGroup(under id: LeaseID) -> Command? {
        for name in Self.names {
            guard let latch = model.latches[name], let group = latch.queue.first?.group,
                model.lack(of: group) != nil, generator.happens(permille: 100)
            else { continue }
            if latch.waiters.contains(where: { $0.interval > 0 }) { return .release(group) }
            let newest = newestRequestID(of: id)
            return .acquire(
                Acquisition(
                    name, lease: id, requestID: newest + 1, participant: "p",
                    intervalMilliseconds: 60))
        }
        return nil
    }

    private mutating func acquisition(under id: LeaseID) -> Acquisition {
        let name = generator.happens(permille: 650) ? Self.names[0] : generator.pick(Self.names)
        var (mode, also) = (Mode(hearsDrain: generator.happens(permille: 750)), [PrimitiveName]())
        if model.index >= revisedFrom, generator.happens(permille: 250) {
            (mode.hearsDrain, mode.keepsGrant) = (seldom(), true)
        }
        if themes.contains(.readers) { mode.isShared = generator.happens(permille: 550) }
        if themes.contains(.groups), generator.happens(permille: 500) {
            var others = Self.names.filter { $0 != name || seldom() }
            for _ in 0...generator.below(3) {
                also.append(others.remove(at: generator.below(others.count)))
            }
        }
        var (slots, interval) = (1, UInt64(0))
        if !mode.isShared && also.isEmpty || seldom() {
            if themes.contains(.priorities) {
                mode.priority = generator.pick(seldom() ? [.min, .max] : [-1, 0, 0, 1, 1, 2])
                // A preemptor that holds at once soon fails, and the pause then stops all others.
                let isFree = model.latches[name]?.isEmpty ?? true
                let times: [UInt64?] = isFree ? [nil] : [nil, 1, 8, 30]
                mode.preemptMilliseconds = generator.pick(seldom() ? Self.oddTimes : times)
            }
            slots = slotCount(for: name)
            if !mode.preempts || seldom() { interval = self.interval() }
        }
        mode.isExtra = isExtra(with: interval)
        let newest = newestRequestID(of: id)
        return Acquisition(
            name, lease: id, requestID: seldom() ? generator.draw(upTo: newest) : newest + 1,
            participant: generator.pick(["p", "q", "r", "s"]),
            waitMilliseconds: generator.pick([0, 10, 40, .max, .max, .max]), slots: slots,
            intervalMilliseconds: interval, mode: mode, also: also)
    }

    private static let oddTimes: [UInt64?] = [0, 86_400_000, 86_400_001]

    private mutating func drain() -> Command {
        let name = name()
        let slot = slot(of: name)
        let times: [UInt64?] = seldom() ? Self.oddTimes : [1, 5, 15, 40]
        let order = DrainOrder(
            name, fencingToken: token(of: name, in: slot), slot: slot,
            successor: generator.happens(permille: 650) ? participant(in: name) : nil,
            milliseconds: generator.pick(times) ?? 0)
        if generator.happens(permille: 500) { drawn.caller = "admin" }
        return .drain(order)
    }
}
