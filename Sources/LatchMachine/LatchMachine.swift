import HashTreeCollections

/// The state machine: it turns log entries into sessions, latches and streams.
///
/// The same entries give the same state, outcomes and digest on every server. The machine uses no
/// clock, no randomness and no hash order. Its time comes from the entries.
package struct LatchMachine: Sendable {
    var state: ReplicatedState
    /// The sessions, in order of the log time at which they may expire. It follows from the
    /// sessions, so it is in no snapshot and no digest, and `apply` never decides by it.
    ///
    /// Each session has one place, at its true time or earlier. A renewal moves only the session's
    /// own deadline, so it costs nothing here. ``expiredSessions(at:)`` corrects the place.
    var deadlines = SortedChunks<Expiry>()
    let limits: Limits

    /// Creates an empty machine.
    ///
    /// - Parameter incarnation: The high 16 bits of every token, until a backup is restored.
    package init(incarnation: UInt16 = 0, limits: Limits = .standard) {
        state = ReplicatedState(incarnation: incarnation)
        self.limits = limits
    }

    /// The highest index that a snapshot may have.
    package static var highestSnapshotIndex: UInt64 { ReplicatedState.highestSnapshotIndex }
    /// The high 16 bits of every fencing token.
    package var incarnation: UInt16 { state.incarnation }
    /// The highest level of any applied command.
    package var level: UInt8 { state.level }
    /// Whether no command was applied yet.
    package var isNew: Bool { state.digest == RollingDigest() }
    /// The index of the last applied entry; 0 before the first.
    package var lastApplied: UInt64 { state.lastApplied }
    /// The current log time, in milliseconds.
    package var logTimeMilliseconds: UInt64 { state.time.nowMilliseconds }
    /// A rolling digest of the index, content and outcomes of every applied entry. It leaves out
    /// no-ops and entries without a record.
    package var digest: UInt64 { state.digest.value }
    /// The number of open sessions. Clients see each acquisition as a session, and a lease as none.
    package var sessionCount: Int { state.sessions.count - leaseCount + state.acquisitions }
    /// The number of latches, used or unused.
    package var primitiveCount: Int { state.primitives.count }
    /// The number of holders of all latches.
    package var holderCount: Int { state.holders }

    /// Skips Raft no-ops and entries without a record, up to `index`.
    package mutating func skip(to index: UInt64) {
        precondition(index >= lastApplied, "State Machine Safety: entries are applied in order")
        state.lastApplied = index
    }

    /// Applies the entry at `index`, and appends its outcomes for waiting calls and streams.
    ///
    /// Indexes must ascend. Entries without a record are left out or go to ``skip(to:)``.
    /// `raftTerm` is the term of the entry. Returns the latches that it has deleted, by name.
    @discardableResult
    package mutating func apply(
        _ record: LogRecord, at index: UInt64, raftTerm: UInt64, into outcomes: inout [Outcome]
    ) -> [DeletedLatch] {
        precondition(index > lastApplied, "State Machine Safety: entries are applied in order")
        state.lastApplied = index
        state.time.advance(to: record.logTimeMilliseconds)
        state.digest.write(index)
        state.digest.write(record)
        let lackedKeyHistory = lacksKeyHistory
        state.layout = max(state.layout, record.envelope.layout)
        if lackedKeyHistory { dropKeyHistory(through: index - 1) }

        let envelope: CommandEnvelope = record.envelope
        var command: Command = envelope.command
        if let caller = envelope.caller { command = hidingSessions(in: command, from: caller) }
        var step = Step(
            index: index, raftTerm: raftTerm, wallTimeMilliseconds: record.wallTimeMilliseconds,
            level: state.level, caller: envelope.caller ?? "", slot: envelope.slot,
            isPortioned: envelope.isPortioned)
        swap(&step.outcomes, &outcomes)
        let first = step.outcomes.count
        let answer = perform(command, &step)
        if step.finishesGroups { finishGroups(&step) }
        for position in first..<step.outcomes.count {
            state.digest.write(step.outcomes[position])
        }
        state.digest.write(.answer(answer))
        for name in step.changed { step.outcomes.append(.changed(name)) }
        if let name = step.lastChanged.take() { step.outcomes.append(.changed(name)) }
        step.outcomes.append(.answer(answer))
        swap(&step.outcomes, &outcomes)
        return step.deleted
    }

    /// The effects of one entry so far.
    struct Step {
        let index: UInt64
        let raftTerm: UInt64
        let wallTimeMilliseconds: UInt64
        /// See ``ReplicatedState/level``.
        let level: UInt8
        var outcomes: [Outcome] = []
        /// The latches whose view this entry has changed. Most change one, which needs no array.
        var changed: [PrimitiveName] = []
        var lastChanged: PrimitiveName?
        var deleted: [DeletedLatch] = []
        /// The name of the caller; empty if it does not matter.
        var caller: String
        /// The slot whose token the command names.
        var slot: Int
        /// Whether long work is left to later entries.
        var isPortioned: Bool
        /// Whether the entry has ended a group, or is a sweep.
        var finishesGroups = false
        /// The waiters that have left their queue too soon, and are still in their leases.
        var skipped: [(key: ParticipantKey, reason: Departure)] = []
        /// The stream that this entry's own command opens. Its answer comes last and replays all
        /// its frames, so none is sent before.
        var unansweredStream: StreamKey?

        /// Notes a change. One entry mostly changes its latches one after the other.
        mutating func latchChanged(_ name: PrimitiveName) {
            if let lastChanged, lastChanged != name { changed.append(lastChanged) }
            lastChanged = name
        }
    }

    private mutating func perform(_ command: Command, _ step: inout Step) -> Answer {
        switch command {
        case .leaderElected(let grace, let idPrefix):
            state.idPrefix = max(state.idPrefix, idPrefix)
            state.time.beginGrace(milliseconds: grace)
            return .done
        case .restore(let incarnation):
            restore(incarnation, &step)
            return .done
        case .openSession(let name, let timeout):
            return openSession(name, timeoutMilliseconds: timeout, &step)
        case .renew(let renewals):
            return .renewed(renewals.map { renew($0, &step) })
        case .closeSession(let name, let session, let isCrash):
            if state.session(session, of: name) != nil {
                endSessions([session], isCrash ? .expired : .closed, isCrash: isCrash, &step)
            }
            return .closed
        case .delete(let names, let evenIfHeld):
            if step.isPortioned,
                let later = postponeDeletion(of: names, evenIfHeld: evenIfHeld, by: step.caller)
            {
                return .deleted(later)
            }
            return .deleted(delete(names, evenIfHeld: evenIfHeld, &step))
        case .sequenced(let name, let session, let requestID, let command):
            return sequence(command, requestID, of: session, name, isBrief: false, &step)
        case .brief(let name, let session, let requestID, let command):
            return sequence(command, requestID, of: session, name, isBrief: true, &step)
        case .grantLease(let timeout):
            return grantLease(timeoutMilliseconds: timeout, &step)
        case .acquire(let request):
            return acquire(request, &step)
        case .release(let key, let exitStatus, let isAbandoned):
            return release(key, exitStatus: exitStatus, isAbandoned: isAbandoned, &step)
        case .keyed(let command):
            return .keyed(perform(keys: command, &step), revision: revision)
        case .sweep:
            sweep(&step)
            return .done
        case .withdraw(let lease, let requestIDs):
            withdraw(requestIDs, of: lease, &step)
            return .done
        case .closeGap(let session, let requestID):
            closeGap(session, upTo: requestID, &step)
            return .done
        case .expire(let expiries):
            endSessions(expiries.filter(isDue).map(\.session).sorted(), .expired, &step)
            endOverdueAcquisitions(&step)
            endOverdueDrains(&step)
            endOverduePauses(&step)
            forgetUnused(&step)
            return .done
        case .job(let name, let change):
            return order(change, for: name, &step)
        case .drain(let order):
            return drain(order, &step)
        case .handOverByOperator(let name, let token, let participant):
            return handOver(name, token: token, to: participant, &step).answer
        case .evict(let name, let participant, let session, let token):
            return evict(participant, of: session, from: name, token: token, &step).answer
        case .changeRules(let revision, let added, let removed):
            // The gate may have judged by older rules. An administrator who has lost the right
            // since then must not take it back. A repeated call meets the gate again.
            guard step.caller.isEmpty || state.access.allows(step.caller, .admin, on: nil) else {
                return .refused(.rulesMoved)
            }
            let change = AccessChange(
                added: added, removed: removed, by: step.caller,
                wallTimeMilliseconds: step.wallTimeMilliseconds)
            return state.access.apply(change, replacing: revision).map { .refused($0) } ?? .done
        }
    }

    /// The moment of this entry, for the ledger.
    func moment(of step: Step) -> Moment {
        Moment(
            index: step.index, raftTerm: step.raftTerm,
            logTimeMilliseconds: state.time.nowMilliseconds,
            wallTimeMilliseconds: step.wallTimeMilliseconds,
            token: state.entryNumber(at: step.index),
            keptTerms: limits.termsPerLedger(among: state.ledgerCount), isRevised: state.isRevised,
            groups: state.groups)
    }
}
