import HistoryChecker
import LatchMachine
import LatchNode
import RaftCore

// A lease's client as a reader, in a group, with a priority, and as the operator of a drain.

extension LeaseClient {
    private var themes: [Theme] { simulation.options.clients.themes }

    /// The same request with the modes of this seed. Most of them meet in the first latch.
    func inMode(_ plain: Acquisition) -> Acquisition {
        guard !themes.isEmpty, happens(850) else { return plain }
        let names = SimulatedClient.names
        let isPlain = plain.slots == 1 && plain.intervalMilliseconds == 0
        var name = isPlain && happens(600) ? names[0] : plain.latch
        var (mode, also) = (Mode(hearsDrain: happens(800)), [PrimitiveName]())
        if plain.key.requestID.isMultiple(of: 4) { mode = Mode(keepsGrant: mode.hearsDrain) }
        mode.isShared = isPlain && themes.contains(.readers) && happens(500)
        if isPlain, themes.contains(.groups), happens(550) {
            let others = names.filter { $0 != name }
            also = simulation.generator.pick([others, others.reversed(), [others[0]]])
            // A node knows a group by its first latch. If that one is quiet, no change of it tells
            // the node that the wait for another is over.
            let quiet = also.lastIndex { simulation.truth.machine.view($0)?.state.holder == nil }
            if let quiet, happens(750) { swap(&name, &also[quiet]) }
        }
        if themes.contains(.priorities), !mode.isShared, also.isEmpty {
            mode.priority = simulation.generator.pick([-1, 0, 1, 1, 2])
            if plain.intervalMilliseconds == 0, plain.waitMilliseconds > 0, happens(600) {
                mode.preemptMilliseconds = draw(1...150)
            }
        }
        return Acquisition(
            name, lease: plain.key.owner, requestID: plain.key.requestID,
            participant: plain.participant, value: plain.value,
            waitMilliseconds: plain.waitMilliseconds, slots: plain.slots,
            intervalMilliseconds: plain.intervalMilliseconds, mode: mode, also: also)
    }

    /// Asks a holder to drain, in the seeds that do. Returns whether it has.
    func drain(_ holder: Holder, of name: PrimitiveName, to target: String) -> Bool {
        guard themes.contains(.drains), happens(700) else { return false }
        let order = DrainOrder(
            name, fencingToken: holder.fencingToken, slot: holder.slot,
            successor: happens(600) ? target : nil, milliseconds: draw(1...300))
        command(.drain(order))
        return true
    }

    /// The unfinished acquisition that a request id belongs to.
    func wish(around key: ParticipantKey) -> Wish? {
        lease?.wishes.values.first { $0.request.keys.contains(key) }
    }

    /// A program that hears a request mostly gives its latch back. Its work may take too long.
    func hear(_ drains: [DrainView], of id: LeaseID) {
        for drain in drains {
            guard let wish = wish(around: ParticipantKey(lease: id, requestID: drain.requestID)),
                wish.request.mode.mayBeAsked, !wish.isReleasing, happens(500)
            else { continue }
            simulation.mark(.heardDrain)
            giveUp(wish.request.key)
        }
    }
}

extension Acquisition {
    /// The key of each of its latches.
    var keys: [ParticipantKey] { key.keys(1 + also.count) }

    /// The calls of the history: one for each latch.
    var calls: [Call] {
        var sharing = Sharing(slots: UInt64(slots), intervalMilliseconds: intervalMilliseconds)
        (sharing.isReader, sharing.priority) = (mode.isShared, Int(mode.priority))
        sharing.preemptMilliseconds = mode.preemptMilliseconds
        sharing.hearsDrain = mode.hearsDrain
        if !also.isEmpty { sharing.group = key.requestID...key.requestID + UInt64(also.count) }
        return zip(keys, [latch] + also).map { key, name in
            .acquire(
                latch: "\(name)", lease: key.owner, requestID: key.requestID,
                participant: participant, value: value,
                wait: waitMilliseconds == .max ? nil : waitMilliseconds, sharing: sharing)
        }
    }
}

extension Place {
    /// The same answer for one latch of a group.
    func ofMember(_ number: Int) -> Place {
        guard grants.indices.contains(number) else { return self }
        var place = self
        place.standing = .holding(token: grants[number].fencingToken, term: grants[number].term)
        place.slot = grants[number].slot
        return place
    }
}
