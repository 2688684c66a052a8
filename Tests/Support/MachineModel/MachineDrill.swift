import LatchCoding
package import LatchMachine
package import RaftCore

/// Feeds one machine and its model with dense random commands, without a cluster (I42).
///
/// The commands of a cluster under faults seldom meet small limits or the exact millisecond of a
/// deadline. These do. The machine also goes through snapshots and restores, and meets twins whose
/// state has diverged.
package struct MachineDrill {
    /// A restore of the drill. The simulator compares it with that of a node.
    package struct Restore {
        package let before: LatchMachine
        package let term: Term
        package let wallTime: UInt64
        package let endedSessions: Int
        package let index: UInt64
        package let snapshot: [UInt8]
    }

    var generator: SeededGenerator
    package private(set) var machine: LatchMachine
    package private(set) var model: MachineModel
    /// The newest commands, for repetitions.
    var recent: [CommandEnvelope] = []
    /// The attributes that were drawn with the newest command.
    var drawn: (caller: String?, slot: Int) = (nil, 0)
    /// The number of entries before commands of level 2 come.
    var entriesAtLevelOne = 0
    /// Whether acquisitions ask for several slots and for minimum intervals.
    private(set) var isSharing = true
    /// Whether half of the commands are those of etcd's API.
    private(set) var usesKeys = false
    /// Whether nearly all keys stand in the queue of one lock.
    private(set) var queuesKeys = false
    /// Whether most commands that can take long go in portions.
    private(set) var usesPortions = false
    /// The modes that half of the commands use.
    private(set) var themes: [Theme] = []
    /// The index from which the modes use the commands of level 4.
    private(set) var revisedFrom = UInt64.max
    /// The index from which an operator sets expectations and pauses.
    private(set) var jobsFrom = UInt64.max
    /// The index from which commands have the mark of level 5.
    private var level5From = UInt64.max
    /// The wall clock in milliseconds since 1970, some time after 1 January 2026.
    private var wallTime = MachineDrill.epoch
    /// A machine with the same digest, and another state.
    private var twin: LatchMachine?
    /// The machine as it would be without its restarts.
    private var unbroken: LatchMachine?
    private var promises = ModeChecks()
    package private(set) var marks: [Mark] = []
    package private(set) var restores: [Restore] = []

    private static let epoch: UInt64 = 1_767_225_600_000
    private static let day: UInt64 = 86_400_000

    package init(_ machine: LatchMachine, _ model: MachineModel, seed: UInt64) {
        generator = SeededGenerator(seed: seed)
        (self.machine, self.model) = (machine, model)
        usesKeys = !model.etcd.leases.isEmpty
        usesPortions = model.layout >= 9
        if !model.jobs.isEmpty { jobsFrom = 0 }
        wallTime += generator.draw(upTo: 3_000 * Self.day)
    }

    /// Begins with an empty machine. Each limit is small in some seeds, and one in four has jobs.
    ///
    /// - Parameter themes: The modes to use. Nil: the seed draws them.
    package init(
        seed: UInt64, themes: [Theme]? = nil, revisedFrom: UInt64? = nil, hasJobs: Bool? = nil,
        reachesLevel5: Bool = false
    ) {
        var generator = SeededGenerator(seed: seed)
        var limits = Limits()
        let small: [(WritableKeyPath<Limits, Int>, ClosedRange<UInt64>)] = [
            (\.sessions, 3...6), (\.primitives, 1...3), (\.participantsPerLatch, 2...3),
            (\.acquisitions, 2...5), (\.acquisitionsPerLease, 1...3), (\.streamsPerSession, 1...2),
            (\.earlyCommandsPerSession, 1...2), (\.answersPerSession, 1...3),
            (\.eventsPerLatch, 1...4), (\.ringNamesPerLatch, 2...8), (\.termsInAllLedgers, 1...9),
            (\.sessionsPerExpiry, 1...2),
        ]
        for (limit, range) in small where generator.happens(permille: 300) {
            limits[keyPath: limit] = Int(generator.draw(from: range))
        }
        if limits.participantsPerLatch < 4 { limits.contendersPerLatch = 4 }
        if generator.happens(permille: 500) {
            limits.forgetAfterMilliseconds = generator.draw(upTo: 40)
        }
        // Draw from a copy, so that the drills without keys do not depend on it.
        var own = generator
        let usesKeys = own.happens(permille: 250) && themes == nil
        limits.keysPerLease = own.pick([1, 2, 3, limits.keysPerLease, limits.keysPerLease])
        limits.keyEvents = own.pick([1, 4, 12, limits.keyEvents])
        var other = SeededGenerator(seed: seed &* 31)
        limits.workPerEntry = other.pick([1, 1, 2, 3, limits.workPerEntry])
        limits.participantsPerWork = other.pick([1, 2, limits.participantsPerWork])
        if seed.isMultiple(of: 5) { limits.jobs = 1 }
        self.init(LatchMachine(limits: limits), MachineModel(limits: limits), seed: ~seed)
        entriesAtLevelOne = generator.pick([0, 0, 40, 1_000])
        isSharing = generator.happens(permille: 600)
        self.usesKeys = usesKeys
        usesPortions = other.happens(permille: 500)
        queuesKeys = usesKeys && own.happens(permille: 500)
        if hasJobs ?? (themes == nil && seed % 4 == 1) { jobsFrom = seed % 3 * 30 }
        if usesKeys || jobsFrom < .max { entriesAtLevelOne = min(entriesAtLevelOne, 40) }
        if reachesLevel5 { level5From = seed % 7 * 25 }
        var modes = SeededGenerator(seed: seed &* 37 &+ 1)
        let isDrawn = !usesKeys && modes.happens(permille: 450)
        self.themes =
            themes ?? Theme.allCases.filter { _ in isDrawn && modes.happens(permille: 650) }
        guard !self.themes.isEmpty else { return }
        self.revisedFrom = revisedFrom ?? modes.pick([0, 0, 100, 200, 1_000, .max])
        jobsFrom = max(jobsFrom, self.revisedFrom)
        level5From = max(level5From, self.revisedFrom)
        // A node uses portions at the level of the modes.
        (entriesAtLevelOne, usesPortions) = (min(entriesAtLevelOne, 40), true)
    }

    /// - Parameter observe: Gets each record with its outcomes, and the drill right after it.
    package mutating func run(
        entries: Int, observe: (LogRecord, [Outcome], MachineDrill) -> Void = { _, _, _ in }
    ) throws(Violation) {
        for count in 1...entries {
            if generator.happens(permille: 20) { skipEntry() }
            let (record, outcomes) = try applyNext()
            observe(record, outcomes, self)
            entriesAtLevelOne -= 1
            if usesKeys { try compareKeyReads() }
            if count.isMultiple(of: 8) { try compareReads() }
            if generator.happens(permille: 40) { try restart() }
            // The history of keys may begin after a restore.
            if generator.happens(permille: usesKeys && model.layout < 8 ? 25 : 2) {
                try restore(after: Term(model.raftTerm))
            }
        }
    }

    /// Passes an entry without a record.
    private mutating func skipEntry() {
        model.apply(nil, at: model.index + 1, in: model.raftTerm)
        let index = model.index
        machine.skip(to: index)
        twin?.skip(to: index)
        unbroken?.skip(to: index)
    }

    private mutating func applyNext() throws(Violation) -> (LogRecord, [Outcome]) {
        let time = nextLogTime()
        try model.compareExpiry(at: time, with: &machine)
        var envelope = nextCommand(at: time)
        if model.index >= level5From, entriesAtLevelOne <= 0 {
            // A node that lags still marks its commands.
            envelope.beginsLevel5 = !model.isAtLevel5 || seldom()
        }
        let record = LogRecord(
            origin: 1, number: model.index, logTimeMilliseconds: time,
            wallTimeMilliseconds: wallTime + time, envelope: envelope)
        let bytes = record.encoded()
        try require(
            (try? LogRecord(decoding: bytes)) == record, "I22 snapshots",
            "\(record) changes in the log")
        let (before, index) = (machine, model.index + 1)
        let term = model.raftTerm + (generator.happens(permille: 50) ? 1 : 0)
        var outcomes: [Outcome] = []
        machine.apply(record, at: index, raftTerm: term, into: &outcomes)
        model.apply(record, at: index, in: term)
        if !themes.isEmpty || usesJobs { try promises.note(outcomes, machine) }
        try model.compare(outcomes, of: record.command, by: machine)
        if var other = unbroken.take() {
            var theirs: [Outcome] = []
            other.apply(record, at: index, raftTerm: term, into: &theirs)
            try require(
                theirs == outcomes && other.digest == machine.digest, "I22 snapshots",
                "after a restart, \(record) gives \(outcomes), not \(theirs), or another digest")
            unbroken = other
        }
        try checkTwin(record, outcomes)
        if generator.happens(permille: 200) { try checkDigest(of: bytes, appliedTo: before) }
        if twin == nil, generator.happens(permille: 80) { twin = makeTwin(before) }
        return (record, outcomes)
    }

    /// Often the very moment of a deadline, or the one after it. Sometimes a stamp from the past.
    private mutating func nextLogTime() -> UInt64 {
        let (now, due) = (model.logTime, model.nextExpiry)
        if generator.happens(permille: 80), (now..<now + 100).contains(due) {
            return due + generator.draw(upTo: 1)
        }
        // A pause lasts for seconds, and the failures before it count for minutes.
        if themes.contains(.priorities), generator.happens(permille: 6) {
            return now + generator.pick([10_001, 10_001, 61_000, 700_000])
        }
        // A lease of etcd's API lives for seconds.
        if usesKeys, generator.happens(permille: 15) { return now + generator.draw(upTo: 3_000) }
        return generator.happens(permille: 30) ? now / 2 : now + generator.draw(upTo: 4)
    }

    private mutating func compareReads() throws(Violation) {
        try model.compare(with: machine)
        let (caller, name) = (generator.pick(Self.callers), generator.pick(Self.names))
        let right = generator.pick(Right.allCases)
        let (access, rules) = (machine.access, model.rules)
        try require(
            access.allows(caller, right, on: name) == rules.allows(caller, right, on: name)
                && access.allows(caller, right, on: nil) == rules.allows(caller, right, on: nil)
                && access.allowsAnywhere(caller, right)
                    == rules.allows(caller, right) { _ in true },
            "I43 rights", "\(access.rules) judge the right \(right) of \(caller) to \(name) wrongly"
        )
        let namespace = generator.pick([nil, name.namespace])
        let (prefix, after) = (generator.pick(["", "", name.name]), generator.pick([nil, name]))
        let (limit, reader) = (1 + generator.below(4), generator.pick([nil, caller, caller]))
        let listed = machine.primitives(
            namespace: namespace, prefix: prefix, after: after, limit: limit,
            in: reader.flatMap { Sight($0, by: access) })
        let expected = model.names(
            in: namespace, prefix: prefix, after: after, limit: limit, for: reader)
        try require(listed == expected, "I42 model", "a list has \(listed), not \(expected)")
        guard let record = model.latches[name]?.slots[0].ledger.suffix(2).first,
            let end = record.ended
        else { return }
        try model.compareAbsence(
            of: record.holder, record.session, from: name,
            joinedAt: end.index - generator.draw(upTo: 1), with: machine)
    }

    // MARK: Snapshots and restores

    private mutating func restart() throws(Violation) {
        let broken = machine.brokenInvariants()
        try require(broken.isEmpty, "I13 machine", "at \(model.index): \(broken)")
        let (original, bytes) = (unbroken ?? machine, machine.encodeSnapshot())
        try load(bytes)
        try require(
            machine.digest == original.digest && machine.encodeSnapshot() == bytes
                && original.encodeSnapshot() == bytes, "I22 snapshots",
            "the digest or the state changes in the snapshot at \(model.index)")
        unbroken = original
    }

    private mutating func load(_ snapshot: [UInt8]) throws(Violation) {
        do {
            machine = try LatchMachine(snapshot: snapshot, limits: model.limits)
        } catch {
            throw Violation("I22 snapshots", "that at \(model.index) fails: \(error)")
        }
        try model.compare(with: machine)
    }

    /// I48: begins a new life as `latchd restore` does. Its numbers follow from the wall clock.
    package mutating func restore(after term: Term) throws(Violation) {
        wallTime += generator.pick([1_000, 400 * Self.day])
        let (before, age) = (machine, wallTime - Self.epoch)
        let index: UInt64 = max(model.index + 1, age * 65_536 / 1_000)
        let record = LogRecord(
            origin: 0, number: 0, logTimeMilliseconds: model.logTime,
            wallTimeMilliseconds: wallTime,
            command: .restore(incarnation: UInt16(age / Self.day)))
        var outcomes: [Outcome] = []
        machine.apply(record, at: index, raftTerm: term.rawValue + 1, into: &outcomes)
        let snapshot: [UInt8] = machine.encodeSnapshot()
        restores.append(
            Restore(
                before: before, term: term, wallTime: wallTime, endedSessions: model.counts[0],
                index: index, snapshot: snapshot))
        model.apply(record, at: index, in: term.rawValue + 1)
        (twin, unbroken, promises) = (nil, nil, ModeChecks())
        marks.append(.beganNewLife)
        try load(snapshot)
    }

    // MARK: Divergence

    /// I8: an entry that differs in one field gives another digest.
    private mutating func checkDigest(
        of bytes: [UInt8], appliedTo before: LatchMachine
    ) throws(Violation) {
        var (bytes, other) = (bytes, before)
        let record = try? LogRecord(decoding: bytes)
        bytes[generator.below(bytes.count)] ^= 1
        guard let changed = try? LogRecord(decoding: bytes), changed != record else { return }
        var outcomes: [Outcome] = []
        other.apply(changed, at: model.index, raftTerm: model.raftTerm, into: &outcomes)
        try require(
            other.digest != machine.digest, "I8 digests",
            "\(changed) has the digest of \(String(describing: record))")
    }

    /// A machine that has missed the last entry, or has another incarnation, or one wrong bit.
    private mutating func makeTwin(_ before: LatchMachine) -> LatchMachine? {
        var behind = before
        behind.skip(to: model.index)
        var bytes: [UInt8]
        switch generator.below(3) {
        case 0: bytes = behind.encodeSnapshot().replacingField(behind.digest, by: machine.digest)
        case 1: bytes = machine.snapshotOfNextIncarnation()
        default:  // default: open set (a draw)
            bytes = machine.encodeSnapshot()
            let reach = generator.pick([min(64, bytes.count), bytes.count])
            bytes[generator.below(reach)] ^= 1
        }
        guard let twin = try? LatchMachine(snapshot: bytes.resealed(), limits: model.limits),
            twin.digest == machine.digest, twin.lastApplied == model.index,
            twin.brokenInvariants().isEmpty
        else { return nil }
        return twin
    }

    /// I8: the digests differ as soon as the twin tells a client other numbers.
    private mutating func checkTwin(_ record: LogRecord, _ outcomes: [Outcome]) throws(Violation) {
        guard var other = twin.take() else { return }
        var theirs: [Outcome] = []
        other.apply(record, at: model.index, raftTerm: model.raftTerm, into: &theirs)
        guard other.digest == machine.digest else { return marks.append(.divergedTwin) }
        try require(
            theirs.compactMap(\.numbers) == outcomes.compactMap(\.numbers), "I8 digests",
            "\(theirs) have the digest of \(outcomes)")
        if generator.happens(permille: 900) { twin = other }
    }
}

extension LatchMachine {
    /// A snapshot that differs only in the incarnation, and so in all later ids and tokens.
    package func snapshotOfNextIncarnation() -> [UInt8] {
        var (bytes, writer) = (encodeSnapshot(), ByteWriter(reservingCapacity: 2))
        // In layout 9 the prefix of ids follows it, and would hide a smaller incarnation.
        let idPrefix = bytes[9] >= 9 ? UInt16(bytes[12]) << 8 | UInt16(bytes[13]) : 0
        writer.write(max(incarnation, idPrefix) + 1)
        bytes.replaceSubrange(10..<12, with: writer.bytes)
        return bytes.resealed()
    }
}

// A snapshot has eight bytes of magic, two of layout and two of incarnation. A checksum ends it.
extension [UInt8] {
    fileprivate func replacingField(_ old: UInt64, by new: UInt64) -> [UInt8] {
        func encoded(_ value: UInt64) -> [UInt8] {
            var writer = ByteWriter(reservingCapacity: 10)
            writer.isCompact = self[9] > 6
            writer.write(value)
            return writer.bytes
        }
        let field = encoded(old)
        guard let start = indices.dropFirst(10).first(where: { self[$0...].starts(with: field) })
        else { return self }
        return Array(self[..<start]) + encoded(new) + Array(self[(start + field.count)...])
    }

    fileprivate func resealed() -> [UInt8] {
        var writer = ByteWriter(reservingCapacity: count)
        writer.writeRaw(Array(dropLast(4)))
        writer.write(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }
}

extension Outcome {
    /// The part that a digest covers: all but names, values, causes and texts. Nil for none.
    fileprivate var numbers: Outcome? {
        switch self {
        case .answer(let answer): .answer(answer.numbers)
        case .earlyAnswer(let id, let request, let answer):
            .earlyAnswer(id, requestID: request, answer.numbers)
        case .frame(let key, let frame): .frame(key, frame.numbers)
        case .departed(let key, _): key.isOfLease ? .departed(key, .timedOut) : nil
        case .streamTaken, .sessionEnded, .leaseChanged: self
        case .changed, .acquisitionBegan, .slotChanged, .keysChanged, .groupChanged: nil
        }
    }
}

extension Answer {
    fileprivate var numbers: Answer {
        switch self {
        case .latched(let state, let index): return .latched(state.numbers, index: index)
        case .streamOpened(let key, let replay):
            return .streamOpened(key, replay: replay.map(\.numbers))
        case .placed(var place):
            (place.holder, place.pause) = ("", nil)
            if case .out = place.standing { place.standing = .out(nil) }
            if case .skipped = place.standing { place.standing = .skipped(sinceMilliseconds: 0) }
            return .placed(place)
        case .keyed(_, let revision): return .keyed(.done, revision: revision)
        case .refused(.limit): return .refused(.limit(""))
        case .refused(.wrongMode): return .refused(.wrongMode(""))
        case .refused(.slotsMismatch): return .refused(.slotsMismatch(""))
        case .done, .sessionOpened, .renewed, .closed, .deleted, .applied, .leaseGranted, .early,
            .refused:
            return self
        }
    }
}

extension Frame {
    fileprivate var numbers: Frame {
        guard case .changed(let state) = content else { return self }
        return Frame(responseID: responseID, index: index, content: .changed(state.numbers))
    }
}

extension LatchState {
    fileprivate var numbers: LatchState {
        LatchState(
            term: term, participants: participants.map { _ in "" }, fencingToken: fencingToken)
    }
}
