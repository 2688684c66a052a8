import LatchMachine
import NIOCore
import PeerTransport
import RaftCore

/// The state that the uncommitted entries of a leader would give. One thread has it at a time.
private final class Forecast: @unchecked Sendable {
    var machine: LatchMachine
    /// The commands among the newest entries that have a renewal to promise.
    var commands: [(origin: UInt16, number: UInt64, index: LogIndex, isPromised: [Bool])] = []

    init(machine: LatchMachine) { self.machine = machine }

    func apply(_ entries: [Entry], after applied: LatchMachine) {
        var outcomes: [Outcome] = []
        for entry in entries {
            let record: LogRecord?
            // The node halts when it applies such an entry.
            do { record = try entry.record } catch { return }
            machine.apply(entry, record, into: &outcomes)
            guard let record, case .renew(let renewals) = record.command,
                case .answer(.renewed(let alive))? = outcomes.last
            else { continue }
            let isPromised: [Bool] = zip(renewals, alive).map { renewal, isAlive in
                isAlive && machine.mayPromise(renewal.session, since: applied)
            }
            guard isPromised.contains(true) else { continue }
            commands.append((record.origin, record.number, entry.index, isPromised))
        }
    }
}

/// Promises the renewals of a leader's log while nothing is committed
/// (Docs/Internals/Decisions/0022-late-renewals.md). Only the node's loop may touch it.
///
/// One batch of entries is under way at a time. Another thread applies it to a copy of the machine,
/// and then a read round confirms it. A batch that fails is left to its commit.
final class Forecaster: @unchecked Sendable {
    /// The cluster version from which on all members remember a promise.
    static let level: UInt8 = 5

    private enum Phase: Equatable {
        case idle, applying, applied
        case confirming(ReadID)
    }

    private var phase: Phase = .idle
    /// It is kept while it is ahead of the node's machine, so that each entry is forecast once.
    private var forecast: Forecast?
    private var term: Term = .zero
    /// The end of the newest batch that begins a drain. Its holder hears nothing before the commit,
    /// so log time waits for that. Slower log time never ends a lease early.
    private var unheardDrain: UInt64 = 0

    /// Takes the next step. Each turn calls this after its proposals.
    func advance(_ node: LatchNode, at now: Instant) {
        let isLate: Bool =
            node.leadership.isServing
            && node.commitWait(at: now) >= node.settings.thresholds.lateCommitMilliseconds
        if unheardDrain > 0 {
            if unheardDrain <= node.lastApplied || term != node.raft.currentTerm {
                unheardDrain = 0
            }
            node.duties.clock.isHeld = isLate && unheardDrain > 0
        }
        guard isLate || forecast != nil, phase == .idle || phase == .applied else { return }
        let serves: Bool = node.isReadyToServe && node.hasAppliedInTerm
        if let old = forecast,
            !serves || term != node.raft.currentTerm || old.machine.lastApplied <= node.lastApplied
        {
            forecast = nil
            node.discard(old)
        }
        if phase == .applied, let last = forecast?.commands.last {
            let read: ReadID = ReadID(node.requests.reads.takeNumber())
            phase = .confirming(read)
            node.raft.step(.promise(through: last.index), at: now, into: &node.effects)
            node.raft.step(.read(read), at: now, into: &node.effects)
        } else {
            phase = .idle
            if isLate, serves, node.clusterLevel >= Self.level { begin(node) }
        }
    }

    private func begin(_ node: LatchNode) {
        let done: LogIndex = LogIndex(forecast?.machine.lastApplied ?? node.lastApplied)
        let last: LogIndex = min(
            node.askRaft { $0.log.lastIndex },
            done.advanced(by: node.settings.maximumEntriesPerTurn))
        guard last > done else { return }
        let entries: [Entry] = node.askRaft {
            Array($0.log.slice(from: done.next(), through: last))
        }
        let applied: LatchMachine = node.machine
        let start: LatchMachine = forecast.take()?.machine ?? applied
        (phase, term) = (.applying, node.raft.currentTerm)
        // On disks that are always slow, frequent preemptions would stop log time for everybody.
        let isFast: Bool =
            node.raft.commitMilliseconds <= node.settings.thresholds.slowSyncMilliseconds
        node.runners.background { [weak node] in
            let next: Forecast = Forecast(machine: start)
            next.apply(entries, after: applied)
            let drains: Bool = next.machine.hasNewDrain(since: start, withPreemptions: isFast)
            node?.loop.execute { [weak node] in
                if drains { self.unheardDrain = last.rawValue }
                (self.forecast, self.phase) = (next, .applied)
                node?.queueTurn()
            }
        }
    }

    /// Tells the renewals' nodes of a confirmed round. Returns false if the round is another one.
    func resolve(_ grant: ReadGrant, of node: LatchNode) -> Bool {
        guard phase == .confirming(grant.id) else { return false }
        phase = .idle
        guard case .granted(let index) = grant.result else { return true }
        for (origin, number, _, isPromised) in forecast?.commands ?? [] {
            let promised = PromisedRenewals(number: number, index: index, isPromised: isPromised)
            for member in node.configuration.members where member.id.number == origin {
                if member.id == node.settings.server {
                    node.requests.promised.append(promised)
                } else {
                    _ = node.transport.send(.renewalsPromised(promised), to: member.id)
                }
            }
        }
        return true
    }
}
