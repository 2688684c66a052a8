import LatchMachine
import Logging

// Tells `termObserver`, and the log if `log.holders` is set, of each change of a holder.
extension LatchNode {
    /// Reports a term of this slot that the entry at `index` began or ended.
    @inline(never)
    func reportTerm(of name: PrimitiveName, in slot: Int, at index: UInt64) {
        if let termObserver, let change = machine.termChange(of: name, in: slot) {
            termObserver.termChanged(change)
        }
        if isLogged(index) { logTerm(of: name, in: slot, at: index) }
    }

    @inline(never)
    private func logTerm(of name: PrimitiveName, in slot: Int, at index: UInt64) {
        guard let latch = ask({ $0.view(name) }), let newest = latch.newestTerm(of: slot) else {
            return
        }
        if let ended = newest.ended {
            if ended.index == index { log("latch is free", latch, ended, from: newest) }
        } else if newest.began.index == index {
            var previous = latch.lastClosedTerm(of: slot)
            if previous?.ended?.index != index { previous = nil }
            log("latch has a new holder", latch, newest.began, from: previous, to: newest)
        }
    }

    /// Reports a deletion. The log gets a line for each holder, or one if there was none.
    func report(_ deleted: DeletedLatch) {
        termObserver?.latchDeleted(deleted)
        guard isLogged(deleted.edge.index) else { return }
        let latch = deleted.latch
        let ended: [TermRecord?] = latch.holders.map { deleted.ledger(of: $0.slot).last }
        for term in ended.isEmpty ? [nil] : ended {
            log("latch was deleted", latch, deleted.edge, from: term, by: deleted.author)
        }
    }

    /// A node applies its old entries again after a start. They are no news.
    private func isLogged(_ index: UInt64) -> Bool { tuning.logsHolders && index > lastOldIndex }

    private func log(
        _ message: Logger.Message, _ latch: LatchView, _ edge: TermEdge, from old: TermRecord?,
        to new: TermRecord? = nil, by author: String = ""
    ) {
        var fields: Logger.Metadata = [
            "namespace": "\(latch.name.namespace)", "latch": "\(latch.name.name)",
            "cause": "\(edge.cause.word)", "index": "\(edge.index)",
        ]
        if let term = new ?? old, latch.slotCount > 1 || term.isShared {
            fields["slot"] = "\(term.slot)"
            if term.isShared { fields["shared"] = "true" }
        }
        let author = old?.endedBy ?? author
        if !author.isEmpty { fields["by"] = "\(author)" }
        if let old {
            let (began, ended) = (old.began.logTimeMilliseconds, edge.logTimeMilliseconds)
            fields["previous"] = "\(old.holder)"
            fields["previous_token"] = "\(old.fencingToken)"
            fields["held_ms"] = "\(ended - min(began, ended))"
            if let status = old.exitStatus { fields["exit_status"] = "\(status)" }
            if old.isIncomplete { fields["incomplete"] = "true" }
            if old.isCrashed { fields["crashed"] = "true" }
            if let asked = old.drains.last {
                let key: String = asked.kind == .preemption ? "preemption" : "drain"
                if asked.isCalledOff { fields[key] = "called_off" }
                if !asked.author.isEmpty { fields["asked_by"] = "\(asked.author)" }
                if !asked.participant.isEmpty { fields["asked_for"] = "\(asked.participant)" }
            }
            if let drain = old.drain {
                fields[drain.isPreemption ? "preemption" : "drain"] =
                    drain.isForced ? "forced" : "in_time"
            }
        }
        if let new {
            let (gap, overlap) = (new.gapMilliseconds, new.overlapBoundMilliseconds)
            fields["holder"] = "\(new.holder)"
            fields["token"] = "\(new.fencingToken)"
            if gap > 0 { fields["gap_ms"] = "\(gap)" }
            if overlap > 0 { fields["overlap_ms"] = "\(overlap)" }
        }
        logger.info(message, metadata: fields)
    }
}
