import LatchMachine
import RaftCore

// The commands of a drill. Most of their fields fit the state of the model, and some do not.
extension MachineDrill {
    private static let parts = [("sim", "a"), ("sim", "b"), ("sim", "ab"), ("sin", "a")]
    static let names: [PrimitiveName] = parts.map { PrimitiveName(namespace: $0.0, name: $0.1) }
    static let callers = ["c0", "c0", "c1", "c", "admin", "anonymous"]
    private static let participants = ["p", "q", "r", "s"]

    mutating func seldom() -> Bool { generator.happens(permille: 60) }

    /// The first latch gets most commands, so that it has a queue.
    mutating func name() -> PrimitiveName {
        if usesKeys, seldom() { return latchOfKeys() }
        return generator.happens(permille: 600) ? Self.names[0] : generator.pick(Self.names)
    }

    func newestRequestID(of id: LeaseID) -> UInt64 {
        model.sessions[id]?.usedRequestIDs.max() ?? 0
    }

    mutating func participant(in name: PrimitiveName) -> String {
        let queue = model.latches[name]?.queue ?? []
        return queue.isEmpty || seldom() ? "p" : generator.pick(queue).name
    }

    mutating func slot(of name: PrimitiveName) -> Int {
        guard isSharing || themes.contains(.readers), entriesAtLevelOne <= 0 else { return 0 }
        let held = model.latches[name]?.heldSlots ?? []
        return held.isEmpty || seldom() ? generator.pick([0, 0, 1, 999]) : generator.pick(held)
    }

    mutating func token(of name: PrimitiveName, in slot: Int = 0) -> UInt64 {
        let slots = model.latches[name]?.slots ?? []
        let tokens =
            (slots.dropFirst(slot).first ?? slots.last)?.ledger.suffix(2).map(\.token) ?? []
        return (generator.happens(permille: 150) ? tokens.first : tokens.last) ?? 1
    }

    private mutating func timeout() -> UInt64 {
        seldom() ? generator.pick([0, 9, .max]) : generator.draw(from: 20...300)
    }

    mutating func nextCommand(at time: UInt64) -> CommandEnvelope {
        guard usesPortions, entriesAtLevelOne <= 0 else { return wholeCommand(at: time) }
        if generator.happens(permille: model.needsSweep ? 150 : 5) { return sealed(.sweep) }
        if !model.remains.isEmpty, generator.happens(permille: 200) {
            // The client of a lease that is over goes on.
            let id = generator.pick(model.remains.keys.sorted())
            var lease = MachineModel.Session(latch: .lease, owner: "", timeout: 0, deadline: 0)
            lease.stays = model.remains[id]?.stays ?? [:]
            return sealed(command(ofLease: id, lease)).portioned
        }
        if model.limits.workPerEntry < 4, generator.happens(permille: 150) {
            return sealed(enlargeLease())
        }
        let large = model.sessions.filter { $1.stays.count > model.limits.workPerEntry }.keys.min()
        if let large, generator.happens(permille: 60) {
            return sealed(Command.revokeLease(large)).portioned
        }
        let command = wholeCommand(at: time)
        return seldom() ? command : command.portioned
    }

    /// Lets one of two leases grow beyond a portion.
    private mutating func enlargeLease() -> Command {
        let ids = model.sessions.filter { $1.isLease }.keys.sorted().suffix(2)
        guard ids.count == 2 else { return .grantLease(timeoutMilliseconds: timeout()) }
        let (id, name) = (generator.pick(Array(ids)), name())
        let newest = newestRequestID(of: id)
        let wait: UInt64 = generator.pick([40, .max, .max])
        return .acquire(
            Acquisition(
                name, lease: id, requestID: newest + 1, participant: "q", waitMilliseconds: wait,
                slots: slotCount(for: name)))
    }

    private mutating func wholeCommand(at time: UInt64) -> CommandEnvelope {
        if !recent.isEmpty, generator.happens(permille: 100) { return generator.pick(recent) }
        if model.nextExpiry <= time, generator.happens(permille: 400) {
            return sealed(expiry(at: time))
        }
        if usesJobs, generator.happens(permille: 120) { return sealed(jobCommand()) }
        if let command = commandInPause() { return remember(command) }
        if !themes.isEmpty, entriesAtLevelOne <= 0, generator.happens(permille: 600),
            let command = commandInMode()
        {
            return remember(command)
        }
        let ids = model.sessions.keys.sorted()
        var command: Command
        var caller = generator.pick(["", "", "admin", "admin"] + Self.callers)
        if usesKeys, entriesAtLevelOne <= 0, generator.happens(permille: 550) {
            let (new, owner) = keyCommand()
            command = new
            if let owner, generator.happens(permille: 800) { caller = owner }
        } else if ids.count > generator.below(4), generator.happens(permille: 750) {
            let id = generator.pick(ids)
            guard let session = model.sessions[id] else { return sealed(.renew([])) }
            let isLease = session.isLease != (entriesAtLevelOne <= 0 && generator.below(50) == 0)
            command = isLease ? self.command(ofLease: id, session) : self.command(of: id, session)
            if !seldom() { caller = session.owner }
        } else {
            command = commandWithoutSession(opens: ids.count < 3 + generator.below(6))
        }
        if !caller.isEmpty, command.mayBeSigned { drawn.caller = caller }
        return remember(command)
    }

    private mutating func sealed(_ command: Command) -> CommandEnvelope {
        defer { drawn = (nil, 0) }
        var command = command
        if usesJobs, case .release(let key, let status, _) = command, generator.below(4) == 0 {
            command = .release(key, exitStatus: status, isAbandoned: true)
        }
        if model.isAtLevel5, case .closeSession(.lease, let id, _) = command {
            command = .revokeLease(id, isCrash: model.index.isMultiple(of: 2))
        }
        return CommandEnvelope(command, caller: drawn.caller, slot: drawn.slot)
    }

    private mutating func remember(_ command: Command) -> CommandEnvelope {
        let envelope = sealed(command)
        recent = recent.suffix(11) + [envelope]
        return envelope
    }

    /// The entry of a leader that may have looked a little earlier, or far too early.
    private mutating func expiry(at time: UInt64) -> Command {
        let command = Command.expire(model.dueSessions(at: time + (seldom() ? 200 : 1)))
        recent.append(CommandEnvelope(command))
        return command
    }

    private mutating func commandWithoutSession(opens: Bool) -> Command {
        let name = name()
        if opens, generator.happens(permille: 700) {
            return entriesAtLevelOne <= 0 && generator.happens(permille: 450)
                ? .grantLease(timeoutMilliseconds: timeout())
                : .openSession(name, timeoutMilliseconds: timeout())
        }
        if generator.happens(permille: 8) {
            return .restore(incarnation: UInt16(generator.below(4)))
        }
        switch generator.below(16) {
        case 0, 1:
            let hasPrefix = entriesAtLevelOne <= 0 && model.index.isMultiple(of: 4)
            return .leaderElected(
                graceMilliseconds: generator.pick([0, 15, 60, 400]),
                idPrefix: hasPrefix ? UInt16(model.index % 32_767) : 0)
        case 2: return .delete([name, self.name()], evenIfHeld: generator.happens(permille: 400))
        case 3..<7:
            let slot = slot(of: name)
            drawn.slot = slot
            return .handOverByOperator(
                name, fencingToken: token(of: name, in: slot), to: participant(in: name))
        case 7..<11:
            let ids = model.latches[name]?.queue.map(\.id) ?? []
            let slot = slot(of: name)
            return .evict(
                name, participant: participant(in: name), session: generator.pick([0, 0] + ids),
                fencingToken: generator.happens(permille: 500) ? token(of: name, in: slot) : 0)
        default:  // default: open set (a draw)
            let known = model.rules.rules.sorted()
            return .changeRules(
                of: model.rules.revision + (seldom() ? 1 : 0),
                adding: (0..<generator.below(3)).map { _ in rule() },
                removing: known.filter { _ in generator.happens(permille: 200) })
        }
    }

    private mutating func rule() -> AccessRule {
        let identity = generator.pick(Self.callers + ["*", "*"])
        let right = generator.pick([Right.observe, .hold, .operate])
        if generator.happens(permille: 150) {
            let right = generator.pick(Right.allCases)
            return AccessRule(identity: identity, right: right, namespace: "*", latch: "*")
        }
        let isOdd = seldom()
        return AccessRule(
            identity: identity, right: isOdd ? generator.pick([right, .admin]) : right,
            namespace: generator.pick(isOdd ? ["*", "si"] : ["sim", "sim", "sin"]),
            latch: generator.pick(isOdd ? ["", "*a", "a"] : ["a", "ab", "b", "a*", "ab*", "*"]))
    }

    private mutating func command(of id: SessionID, _ session: MachineModel.Session) -> Command {
        let name = session.isLease || generator.below(40) == 0 ? name() : session.latch
        let next = session.decided + 1
        switch generator.below(40) {
        case 0: return .closeSession(name, id)
        case 1, 2: return .closeGap(id, requestID: next + generator.draw(upTo: 2) - 1)
        case 3..<10:
            let streams = session.streams.sorted { $0.key < $1.key }.filter { _ in !seldom() }
            let listed = streams.map { number, stream in
                let seen = generator.draw(upTo: UInt64(stream.frames.count) + 1)
                return StreamAcknowledgement(stream: number, responseID: seen)
            }
            let acknowledged = generator.pick([next - 1, next - 1, next, next / 2])
            let renewal = Renewal(
                primitive: name, session: id, acknowledgedRequestID: acknowledged, streams: listed)
            // A node puts the renewals of its clients into one entry.
            var others: [Renewal] = []
            for other in model.sessions.keys.sorted() where other != id && seldom() {
                let latch = model.sessions[other]?.latch ?? name
                others.append(
                    Renewal(primitive: latch, session: other, acknowledgedRequestID: 0, streams: [])
                )
            }
            return .renew([renewal] + others)
        case 10, 11:
            let stream = generator.pick(session.streams.keys.sorted() + [next])
            return .openStream(name, id, requestID: stream, index: 0)
        default:  // default: open set (a draw)
            let ids = [next, next, next, next, next + 1, next + 1, next + 2, next - 1, next / 2, 0]
            let command = Command.sequenced(
                name, id, requestID: generator.pick(ids), sessionCommand(on: name))
            return entriesAtLevelOne <= 0 && generator.below(3) == 0 ? command.briefly : command
        }
    }

    private mutating func sessionCommand(on name: PrimitiveName) -> SessionCommand {
        switch generator.below(10) {
        case 0..<4: .join(ExactText(seldom() ? "" : generator.pick(Self.participants)))
        case 4, 5: .leave(ExactText(participant(in: name)))
        case 6:
            .openStream(
                index: max(1, model.latches[name]?.changedAt ?? 0) - generator.draw(upTo: 1))
        default: holderCommand(on: name)  // default: open set (a draw)
        }
    }

    private mutating func holderCommand(on name: PrimitiveName, in slot: Int = 0) -> SessionCommand
    {
        generator.happens(permille: 500)
            ? .handOver(token: token(of: name, in: slot), to: ExactText(participant(in: name)))
            : .publish(
                token: token(of: name, in: slot), value: ExactText(generator.pick(["", "v", "w"])))
    }

    private mutating func command(ofLease id: LeaseID, _ lease: MachineModel.Session) -> Command {
        let newest = lease.usedRequestIDs.max() ?? 0
        let held = lease.stays.keys.sorted()
        let any = generator.draw(upTo: newest + 2)
        let requestID = held.isEmpty || generator.below(5) == 0 ? any : generator.pick(held)
        let key = ParticipantKey(lease: id, requestID: requestID)
        let name = lease.stays[requestID].flatMap { seldom() ? nil : $0.latch } ?? name()
        switch generator.below(40) {
        case 0: return .revokeLease(id)
        case 1..<6: return .renew([Renewal(lease: id)])
        case 6..<11:
            return .release(key, exitStatus: isSharing ? generator.pick([nil, 0, 255]) : nil)
        case 11..<15: return .withdraw(id, requestIDs: [requestID, any])
        case 15..<21:
            let slot = slot(of: name)
            guard slot == 0 else {
                drawn.slot = slot
                return .brief(name, id, requestID: 0, holderCommand(on: name, in: slot))
            }
            let command = Command.sequenced(
                name, id, requestID: seldom() ? 1 : 0,
                seldom() ? sessionCommand(on: name) : holderCommand(on: name))
            return generator.happens(permille: 700) ? command.briefly : command
        case 21..<26:
            let known = model.latches[name]?.queue.first { $0.key == key }?.name
            let participant = seldom() ? generator.pick(["", "t"]) : known ?? "p"
            return .acquire(
                Acquisition(name, lease: id, requestID: requestID, participant: participant))
        default:  // default: open set (a draw)
            let name = self.name()
            var request = Acquisition(
                name, lease: id, requestID: newest + generator.pick([1, 1, 1, 2, 3]),
                participant: generator.pick(Self.participants),
                value: generator.pick(["", "u"]),
                waitMilliseconds: generator.pick([0, 1, 10, 40, .max, .max]),
                slots: slotCount(for: name), intervalMilliseconds: interval())
            request.mode.isExtra = isExtra(with: request.intervalMilliseconds)
            return Command.acquire(request).revised
        }
    }

    /// Mostly the number that the participants have, and seldom one at or beyond a limit.
    mutating func slotCount(for name: PrimitiveName) -> Int {
        guard isSharing else { return 1 }
        if seldom() { return generator.pick([0, 1, 2, 300, 1_000, 1_001]) }
        guard let latch = model.latches[name], !latch.isEmpty else {
            return generator.pick([1, 2, 2, 3, 4])
        }
        return latch.slotCount
    }

    mutating func interval() -> UInt64 {
        guard isSharing, generator.happens(permille: 400) else { return 0 }
        let longest: UInt64 = 400 * 86_400_000
        return generator.pick(seldom() ? [longest, longest + 1] : [1, 3, 8, 20, 60])
    }
}

extension Command {
    /// Nodes make some commands themselves, which name no caller.
    fileprivate var mayBeSigned: Bool {
        switch self {
        case .leaderElected, .restore, .closeGap, .expire, .withdraw, .sweep: false
        case .openSession, .renew, .closeSession, .delete, .sequenced, .handOverByOperator, .evict,
            .changeRules, .brief, .grantLease, .acquire, .release, .keyed, .drain, .job:
            true
        }
    }
}
