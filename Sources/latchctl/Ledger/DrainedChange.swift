import ArgumentParser
import LatchClient
import LatchConsole

/// The option that makes `evict`, `handover` and `pause` ask the holder first.
struct DrainOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Ask the holder to release the latch, and force the change only after this time: 1ms to 24h.",
            valueName: "duration"),
        transform: TimeSpan.parse)
    var drain: TimeSpan?

    mutating func validate() throws { try checkDrain(drain) }
}

extension LatchCluster {
    /// Reads a latch again and again. Reads fail in an outage, whereas a watch would wait for ever.
    func poll(_ first: LatchInfo, while goesOn: (LatchInfo) async throws -> Bool) async throws
        -> LatchInfo
    {
        var (last, pause): (LatchInfo, Duration) = (first, .milliseconds(10))
        while try await goesOn(last) {
            try await Task.sleep(for: pause)
            pause = min(pause * 5 / 4, .milliseconds(500))
            last = try await latch(first.name, namespace: first.namespace)
        }
        return last
    }
}

/// An operator's change for which the holder was asked to drain.
struct DrainedChange {
    /// The slot and the token of the holder's grant.
    let slot: Int
    let token: UInt64
    /// The participant that is to hold next. Nil for an eviction.
    let successor: String?

    /// Says that the holder was asked, or that it may not hear the request.
    func announce(_ asked: LatchInfo, telling: TellingOptions) {
        if let drain = drain(in: asked),
            let place = asked.holders.firstIndex(where: { $0.slot == slot })
        {
            let (name, time) = (printable(asked.holders[place].name), readable(drain.remaining))
            if !asked.mode(at: place).hearsDrain {
                Console.complain(
                    """
                    latchctl: WARNING: \(name) may not hear the request: it is an older library or a client of \
                    Atomix, it took the latch before the upgrade, or it only refuses preemption. Unless it releases \
                    the latch, the change is forced in \(time).
                    """)
            } else if !telling.quiet {
                Console.complain("latchctl: asked \(name) to drain within \(time)")
            }
        }
    }

    /// Waits until the drain is over, and reports how it has ended.
    /// - Parameter asked: The latch just after the request.
    func follow(_ asked: LatchInfo, on cluster: LatchCluster, telling: TellingOptions) async throws
    {
        announce(asked, telling: telling)
        let latch: LatchInfo = try await cluster.poll(asked) {
            try await isRunning(in: $0, on: cluster)
        }
        let history = try await cluster.history(asked.name, namespace: asked.namespace)
        let (line, term, isDone) = result(in: history, latch)
        guard isDone, let term else {
            Console.complain("latchctl: \(line)")
            throw Exit.failure
        }
        telling.say(
            line,
            latch.json(
                done: successor == nil ? "evicted" : "handed-over",
                participant: successor ?? term.holder, drained: term))
        // The report tells only of this holder.
        if term.drainEnd == .forced ? telling.quiet : history.mayOverlap {
            Console.complain("latchctl: WARNING: a holder that was forced out may still act")
        }
    }

    /// Another request may hide this one, and it may outlast it.
    private func isRunning(in latch: LatchInfo, on cluster: LatchCluster) async throws -> Bool {
        guard let drain = drain(in: latch) else { return false }
        let kind: Drain.Kind = successor == nil ? .eviction : .handOver
        if drain.kind == kind, isSuccessor(drain.successor) { return true }
        let history: LatchHistory = try await cluster.history(
            latch.name, namespace: latch.namespace)
        let term: LatchTerm? = history.only(slot: slot).terms.first { $0.fencingToken == token }
        return term?.drains.last { $0.kind == kind && isSuccessor($0.participant) }?.isCalledOff
            != true
    }

    private func isSuccessor(_ name: String?) -> Bool {
        (name ?? "").utf8.elementsEqual((successor ?? "").utf8)
    }

    private func drain(in latch: LatchInfo) -> Drain? {
        latch.drains.first { ($0.slot, $0.fencingToken) == (slot, token) }
    }

    /// Returns a sentence about the end of the drain, the holder's term, and whether the change
    /// has happened as the operator wanted.
    func result(
        in history: LatchHistory, _ latch: LatchInfo
    ) -> (line: String, term: LatchTerm?, isDone: Bool) {
        let terms = history.only(slot: slot).terms
        guard let place = terms.firstIndex(where: { $0.fencingToken == token }) else {
            return ("the history no longer shows how the drain has ended", nil, false)
        }
        let term = terms[place]
        let (name, title) = (printable(term.holder), printable(latch.name))
        guard let ended = term.ended else {
            if let pause: LatchPause = latch.pause {
                return ("\(name) still holds \(title), which is \(pause)", term, false)
            }
            guard let successor else {
                return (
                    "the end of a pause has called the drain off; \(name) still holds \(title)",
                    term, false
                )
            }
            if term.drains.contains(where: { $0.kind == .handOver && !$0.isCalledOff }) {
                return (
                    "another hand-over has replaced this one; \(name) still holds \(title)", term,
                    false
                )
            }
            return (
                "\(printable(successor)) no longer waits, so \(name) still holds \(title)",
                term, false
            )
        }
        let how =
            if term.drainEnd == .forced {
                "\(name) did not release \(title) in time, so the change was forced, and it may still act"
            } else if term.isCrashed {
                "\(name) crashed during the drain"
            } else if ended.cause == .closed || ended.cause == .resigned {
                "\(name) released \(title) in time\(history.mayOverlap ? "" : ", with no overlap")"
            } else {
                "the term of \(name) ended during the drain (\(causeWord(ended.cause)))"
            }
        let now = holdersText(latch, slot: slot)
        guard let successor else { return ("\(how); \(now) now", term, true) }
        guard let next = terms.dropFirst(place + 1).first,
            next.holder.utf8.elementsEqual(successor.utf8)
        else {
            return ("\(how), but \(printable(successor)) did not get it; \(now) now", term, false)
        }
        return ("\(how); \(printable(successor)) got it, token \(next.fencingToken)", term, true)
    }
}
