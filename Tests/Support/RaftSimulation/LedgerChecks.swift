import LatchMachine

/// Checks the ledgers against an independent record of terms, keep-alives and holders.
struct LedgerChecks: Sendable {
    private struct Book {
        /// The term with which the latch was created. Its ledger contains the terms after it.
        let firstTerm: UInt64
        /// The terms that the ledger showed last.
        var terms: [TermRecord] = []
        /// The log time from which the gap before the next term counts.
        var idleSince: UInt64 = 0
        var state: LatchState?
        var participantSessions: [SessionID] = []
    }

    private var books: [PrimitiveName: Book] = [:]
    /// The indexes of the entries that created each latch. A latch may be created again after it
    /// was deleted or forgotten.
    private var beginnings: [PrimitiveName: [UInt64]] = [:]
    /// The lease of each acquisition, by the id that the ledger shows.
    private var leases: [SessionID: LeaseID] = [:]
    private(set) var isFull = false
    /// The latches that have had several slots, a mode or a pause, show keys, or had a participant
    /// of an ended lease. Only the model judges their ledgers.
    var semaphores: Set<PrimitiveName> = []
    /// All versions of each shown record, by latch and token: first open, then closed.
    private var shown: [PrimitiveName: [UInt64: [TermRecord]]] = [:]

    /// Checks an entry that was applied for the first time. `safeUntil` returns the true time until
    /// which a client is sure that its session lives.
    mutating func note(
        _ applied: Applied, safeUntil: (SessionID) -> UInt64
    ) throws(Violation) {
        let logTime = applied.machine.logTimeMilliseconds
        if case .acquire(let request) = applied.record.command,
            case .answer(.placed(let place))? = applied.outcomes.last
        {
            leases[place.session] = request.key.owner
        }
        for outcome in applied.outcomes {
            guard case .changed(let name) = outcome else { continue }
            guard let view = applied.machine.view(name) else {
                books[name] = nil
                continue
            }
            if view.slotCount > 1 || name.isOfEtcd { semaphores.insert(name) }
            guard !semaphores.contains(name) else { continue }
            if books[name] == nil {
                // An Acquire creates a latch and holds it at once.
                books[name] = Book(firstTerm: view.state.term - (view.state.holder == nil ? 0 : 1))
                beginnings[name, default: []].append(applied.index)
            }
            guard let before = books[name] else { continue }
            try checkForm(view, after: before)
            try checkNewest(view, after: before, applied, logTime, safeUntil)
            note(view, applied, logTime)
        }
    }

    /// Checks the order of the records.
    ///
    /// Terms and tokens grow from record to record. Only the last term may be open, and only while
    /// the latch has a holder. Older records must not change or disappear.
    private mutating func checkForm(_ view: LatchView, after book: Book) throws(Violation) {
        let (ledger, state) = (view.ledger, view.state)
        for (first, second) in zip(ledger, ledger.dropFirst()) {
            try require(
                second.term == first.term + 1 && second.fencingToken > first.fencingToken
                    && first.ended != nil, "I23 ledger",
                "\(view.name): term \(first.term) is followed by \(second.term)")
        }
        let open = ledger.last.flatMap { $0.ended == nil ? $0 : nil }
        try require(
            open?.holder == state.holder && open?.session == view.participantSessions.first,
            "I23 ledger",
            "\(view.name) is held by \(state.holder ?? "nobody"), its ledger ends with "
                + String(describing: ledger.last))
        try require(
            (ledger.last?.term ?? book.firstTerm) == state.term
                && (ledger.last?.fencingToken ?? 0) == state.fencingToken,
            "I23 ledger",
            "\(view.name) is in term \(state.term), its ledger ends with "
                + String(describing: ledger.last))
        let terms = state.term - book.firstTerm
        try require(
            ledger.count == Int(min(terms, 64)), "I23 ledger",
            "\(view.name) has \(ledger.count) terms of \(terms)")
        if terms > 64 { isFull = true }
        for record in ledger.dropLast(2) {
            try require(
                shown[view.name]?[record.fencingToken]?.last == record, "I23 ledger",
                "\(view.name): term \(record.term) has changed after its end")
        }
        for (first, second) in zip(ledger, ledger.dropFirst()) where first.chain == second.chain {
            throw Violation("I23 ledger", "\(view.name): the chain stands still")
        }
    }

    /// Checks the terms that this entry ended, and the term that it began. If it released held
    /// commands, it may have begun a term and ended it again.
    private func checkNewest(
        _ view: LatchView, after book: Book, _ applied: Applied, _ logTime: UInt64,
        _ safeUntil: (SessionID) -> UInt64
    ) throws(Violation) {
        guard let newest = view.ledger.last else { return }
        for ended in view.ledger.suffix(2) {
            guard let edge = ended.ended, edge.index == applied.index else { continue }
            try require(
                edge.logTimeMilliseconds == logTime
                    && edge.wallTimeMilliseconds == applied.record.wallTimeMilliseconds
                    && allows(edge.cause, applied), "I23 ledger",
                "\(view.name): term \(ended.term) ended with \(edge) by \(applied.record)")
        }
        guard newest.fencingToken != book.terms.last?.fencingToken else { return }
        let first = newest.began
        let wasHeld = book.state?.holder != nil
        let isCauseRight =
            first.cause == .joined
            ? !wasHeld || applied.hasReleased : wasHeld && allows(first.cause, applied)
        try require(
            first.index == applied.index && first.logTimeMilliseconds == logTime && isCauseRight
                && (newest.ended.map { $0.index == applied.index && applied.hasReleased } ?? true),
            "I23 ledger", "\(view.name): term \(newest.term) began with \(first)")
        let since = wasHeld ? idle(book, applied, logTime) : book.idleSince
        let gap = book.terms.isEmpty ? 0 : logTime - min(since, logTime)
        try require(
            newest.gapMilliseconds == gap, "I23 ledger",
            "\(view.name): term \(newest.term) came after a gap of \(newest.gapMilliseconds) ms, "
                + "it was \(gap)")
        // Two sessions may both believe that they hold only if an operator removed one of them, and
        // no longer than the overlap bound says.
        guard wasHeld, let former = ownerOfHolder(in: book) else { return }
        let believes = safeUntil(former) - min(safeUntil(former), applied.now)
        try require(
            isThrownOut(applied.record.command)
                ? newest.overlapBoundMilliseconds >= believes
                : newest.overlapBoundMilliseconds == 0, "I24 overlap",
            "\(view.name): the holder before term \(newest.term) may believe for \(believes) ms "
                + "that it holds, the ledger says \(newest.overlapBoundMilliseconds)")
    }

    /// The session or the lease of the holder.
    private func ownerOfHolder(in book: Book) -> SessionID? {
        book.participantSessions.first.map { leases[$0] ?? $0 }
    }

    /// Returns whether an operator removes the holder.
    private func isThrownOut(_ command: Command) -> Bool {
        switch command {
        case .evict, .handOverByOperator: true
        case .leaderElected, .restore, .openSession, .renew, .closeSession, .delete, .sequenced,
            .closeGap, .expire, .changeRules, .brief, .grantLease, .acquire, .release,
            .withdraw, .keyed, .sweep, .drain, .job:
            false
        }
    }

    private func idle(_ book: Book, _ applied: Applied, _ logTime: UInt64) -> UInt64 {
        // A withdrawn grant ends while its lease lives.
        guard case .expire = applied.record.command, let owner = ownerOfHolder(in: book),
            applied.outcomes.contains(.sessionEnded(owner))
        else {
            return logTime
        }
        return applied.times.lastSign(of: owner) ?? logTime
    }

    /// Returns whether the entry can end a term with this cause. If the entry released held
    /// commands, their types are unknown here.
    private func allows(_ cause: Cause, _ applied: Applied) -> Bool {
        cause == self.cause(of: applied.record.command)
            || applied.hasReleased && (cause == .resigned || cause == .handedOver)
    }

    private func cause(of command: Command) -> Cause {
        switch command {
        case .closeSession(_, _, let isCrash): isCrash ? .expired : .closed
        case .release: .closed
        case .expire: .expired
        case .evict: .evicted
        case .handOverByOperator, .sequenced(_, _, _, .handOver): .handedOver
        case .restore: .restored
        case .delete: .deleted
        case .leaderElected, .openSession, .renew, .sequenced, .closeGap, .changeRules, .brief,
            .grantLease, .acquire, .withdraw, .keyed, .sweep, .drain, .job:
            .resigned
        }
    }

    private mutating func note(_ view: LatchView, _ applied: Applied, _ logTime: UInt64) {
        guard let before = books[view.name] else { return }
        var book = before
        book.terms = view.ledger
        book.state = view.state
        book.participantSessions = view.participantSessions
        if view.ledger.last?.ended?.index == applied.index {
            book.idleSince = idle(before, applied, logTime)
        }
        books[view.name] = book
        for record in view.ledger.suffix(2) {
            let known = shown[view.name]?[record.fencingToken] ?? []
            if known.last != record {
                shown[view.name, default: [:]][record.fencingToken] = known + [record]
            }
        }
    }

    /// Returns the tokens of the latch's terms that began after the term with `token` and up to
    /// `index`, in ascending order. Only the latch that existed at `index` counts.
    func tokens(of name: PrimitiveName, after token: UInt64, at index: UInt64) -> [UInt64] {
        let made = beginnings[name]?.last { $0 <= index } ?? 0
        return (shown[name] ?? [:]).values.compactMap { versions in
            versions.first.flatMap {
                $0.fencingToken > token && (made...index).contains($0.began.index)
                    ? $0.fencingToken : nil
            }
        }.sorted()
    }
}
