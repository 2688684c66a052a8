import LatchMachine
import LatchNode
import RaftCore

// I18, I27, I28: everything that a node tells a client is compared with the log, even if the answer
// is lost on its way.

extension Simulation {
    /// Notes a request that a node is about to get. Returns the check of its answer.
    func noteGiven(
        _ request: SimulatedClient.Request, as call: GivenCall
    ) -> (NodeResult) -> Void {
        if let command = request.command { truth.copies.noteGiven(command, to: call.process.id) }
        // The node may put the keep-alive into a shared entry.
        if case .renewKeys(let id) = request, let lease = truth.models.keyLeases[id] {
            truth.copies.noteGiven(.renew([Renewal(lease: lease)]), to: call.process.id)
        }
        if case .read(.get(_, let session, let requestID)) = request {
            let key = StreamKey(session: session, stream: requestID)
            firstGets[key] = firstGets[key] ?? now
        }
        return { [self] result in
            check { () throws(Violation) in try judge(result, of: request, as: call) }
        }
    }

    private func judge(
        _ result: NodeResult, of request: SimulatedClient.Request, as call: GivenCall
    ) throws(Violation) {
        let (id, commit) = (call.process.id, call.committed)
        switch (request, result) {
        case (.command(let command, _, .latch(let name)), .view(let view, let index)):
            mark(.shownWithAnswer)
            try require(
                index > commit, "I18 no stale answer",
                "\(command) shows \(name) at \(index), \(commit) was committed before it")
            try truth.check(view, of: name, after: command.plain, at: index)
        case (.command(let command, _, .latch), .answer(.latched, _)),
            (.command(let command, _, .latch), .answer(.applied, _)):
            throw Violation("I27 answers", "\(command) is answered without the latch")
        case (.command(let command, _, _), .answer(.keyed(let answer, let revision), let index)):
            let whole = try checkPromise(answer, at: index, to: call)
            try truth.check(.keyed(whole, revision: revision), to: command.plain, at: index)
            guard case .keyed(.grant(0, _, _)) = command, case .alive(let id, _) = answer else {
                break
            }
            // Another cluster would give out the same id at this index.
            try require(
                id >= 1 << 62 && UInt64(id) & 0xFFFF_FFFF_FFFF != index, "I15 sessions",
                "entry \(index) grants the lease \(id), which no node has drawn")
        case (.command(let command, _, _), .answer(let answer, let index)):
            try truth.check(answer, to: command.plain, at: index)
        case (.renew(let renewal), .renewed(let isAlive, let timeout, let view)):
            try truth.check(
                renewal, isAlive: isAlive, timeoutMilliseconds: timeout, view, after: commit)
        case (.renew(let renewal), .lease(let report)) where renewal.primitive == .lease:
            if !truth.isOutcome(report, ofRenewed: renewal.session, after: commit) {
                mark(.promisedRenewal)
                try require(
                    report.index >= commit && timeOfPromisable(renewal.session, for: call) != nil,
                    "I27 answers", "\(renewal) gets \(report), \(commit) was committed before it")
            }
            try truth.models.check(report, of: renewal.session)
        case (.watch(let lease, _), .lease(let report)):
            try require(
                report.index >= commit, "I18 no stale answer",
                "a watch begins at \(report.index), \(commit) was committed before it")
            try truth.models.check(report, of: lease)
        case (.renewKeys(let id), .answer(.keyed(let answer, let revision), let index)):
            let appendedAt: UInt64? = timeOfPromisable(truth.models.keyLeases[id], for: call)
            let isOutcome: Bool =
                index > commit && truth.renews(truth.models.keyLeases[id] ?? 0, at: index)
            if index == commit { mark(.promisedKeyRenewal) }
            let whole = try checkPromise(
                answer, at: index, to: call, since: isOutcome ? nil : appendedAt)
            try require(
                revision == index && (index > commit || index == commit && appendedAt != nil)
                    && whole
                        == truth.models[index].seen(by: call.caller)
                        .renewal(of: id, isPromised: appendedAt != nil),
                "I27 answers",
                "a keep-alive of \(id) gets \(result), \(commit) was committed before it")
        case (.watchKeys(let interest, _), .answer(.keyed(.done, let revision), let index)):
            // A watch with a start does not ask the leader.
            let first = interest.start == 0 ? commit : call.applied
            // A watch that begins behind is told the revision before its start.
            let isBehind =
                options.hasSlowWatches && interest.start > 0
                && revision == max(1, interest.start - 1)
            try require(
                (revision == max(1, index) || isBehind) && index >= first, "I18 no stale answer",
                "a watch begins at \(revision), not at \(first) or later")
        case (.keyProgress, .answer(.keyed(.done, let revision), let index)):
            try require(
                revision == max(1, index) && index >= call.applied, "I52 watches of keys",
                "a node at \(call.applied) reports the progress \(revision)")
            for sink in call.record.keySinks { sink.expectEvents(upTo: index) }
        case (.localKeys(let query), .answer(let answer, let index)):
            try require(
                index >= call.applied
                    && answer == truth.models[index].answer(query, for: call.caller),
                "I27 answers", "\(query) gets \(result) from a node at \(call.applied)")
        case (.read(let query), _):
            try checkRead(result, of: query, as: call)
        case (.localView(let name), .view(let view, let index)):
            try truth.check(view, of: name, at: index)
        case (_, .failed(let failure)):
            if let command = request.command {
                try truth.copies.note(failure, of: command, by: id)
            }
        // default: open set (all other pairs)
        default:
            throw Violation("I27 answers", "\(request) is answered with \(result)")
        }
    }

    /// I16: a late answer promises only what is left of the TTL. Returns it with the whole TTL.
    private func checkPromise(
        _ answer: KeyAnswer, at index: UInt64, to call: GivenCall, since: UInt64? = nil
    ) throws(Violation) -> KeyAnswer {
        guard case .alive(let id, let told) = answer,
            let committedAt = since ?? truth.commitTime(of: index),
            case .alive(_, let seconds) = truth.models[index].seen(by: nil)
                .renewal(of: id, isPromised: since != nil)
        else { return answer }
        // The node's clock may be 5 % slow.
        let least = ((now - committedAt) * 94 / 100 + 490) / 1_000
        let most = (call.waited + 500) / 1_000
        try require(
            told <= seconds - min(seconds, least) && told + most >= seconds, "I16 never early",
            "lease \(id) is promised \(told) of \(seconds) s, \(now - committedAt) ms after its entry"
        )
        if told < seconds { mark(.shortenedPromise) }
        return .alive(id, seconds: seconds)
    }

    /// Passes the answer to a stale read on to `sink`, and checks its age.
    func localReply(to sink: AnswerSink, from process: SimulatedProcess) -> Reply<LocalView> {
        let (askedAt, call) = (now, sink.call)
        return Reply(on: sink.loop) { [self] result in
            switch result {
            case .success(let local):
                check { () throws(Violation) in
                    guard let age = local.ageMilliseconds else { return }
                    try checkAge(age, at: local.index, of: process, askedAt: askedAt)
                    // A leader says 0 for the shortest election timeout.
                    let leads = age == 0 && process.ledInLife == process.life
                    let bound =
                        leads ? options.settings.electionTimeoutMilliseconds.lowerBound : age
                    try require(
                        call.record.freshAt.map { $0 + bound >= call.givenAt } == true,
                        "I18 no stale answer", "\(process.id) is older than its \(age) ms")
                }
                sink.complete(.view(local.latch, index: local.index))
            case .failure(let failure):
                sink.complete(.failed(failure))
            }
        }
    }

    /// I18: a node must not say that its state is newer than it can know.
    ///
    /// It knows nothing that was committed after it last heard another server. A leader that was
    /// cut off leads on for an election timeout, and its clock may be 5 % slow.
    private func checkAge(
        _ age: UInt64, at index: UInt64, of process: SimulatedProcess, askedAt: UInt64
    ) throws(Violation) {
        mark(.readLocally)
        guard process.node?.raft.configuration.voters != [process.id] else { return }
        let timeout = options.settings.electionTimeoutMilliseconds.upperBound
        let leading = timeout * 106 / 100 + 50
        let bound = age * 106 / 100 + leading
        try require(
            process.heardAt + bound >= askedAt, "I18 no stale answer",
            "\(process.id) says at \(askedAt) that its state is \(age) ms old, and has heard nobody "
                + "since \(process.heardAt)")
        // Messages may be old themselves. Streams bound their age, unless a process was paused.
        guard options.network.isStream, processes.allSatisfy({ $0.stops == 0 }),
            let missing = truth.commitTime(of: index + 1)
        else { return }
        let transit = linkTimeout + 2 * options.network.delayMilliseconds.upperBound + 20
        try require(
            missing + bound + 2 * transit >= askedAt, "I18 no stale answer",
            "\(process.id) says at \(askedAt) that its state at \(index) is \(age) ms old, the next "
                + "entry was committed at \(missing)")
    }

    /// I18: a read must include everything that was committed when it was sent, and must show the
    /// true state at its index.
    private func checkRead(
        _ result: NodeResult, of query: ReadQuery, as call: GivenCall
    ) throws(Violation) {
        let commit = call.committed
        /// The read must show a state since it was sent: that at its index, if it has one.
        func expect(at index: UInt64? = nil, _ fits: (MachineModel) -> Bool) throws(Violation) {
            let (first, last) = (max(commit, index ?? 0), index ?? call.record.applied)
            try require(
                first <= last && (first...last).contains { fits(truth.models[$0]) },
                "I18 no stale answer", "\(query) gets \(result), \(commit) was committed before it")
        }
        switch (query, result) {
        case (.get(let name, let id, let requestID), .latch(let state, let index)):
            mark(.readInSession)
            try checkRead(of: name, at: index, after: commit)
            try expect(at: index) { $0.latches[name]?.state == state }
            try expect(at: index) { $0.sessions[id].map { $0.decided >= requestID } == true }
        case (.get(_, let session, _), .unknownSession):
            mark(.readOfUnknownSession)
            try require(
                !truth.latches.isOpen(session), "I27 answers",
                "session \(session) is said to be unknown, it is open")
        case (.list(let namespace, let prefix, let after, let limit), .latches(let rows, let at)):
            mark(.readOfList)
            try expect(at: at) { model in
                rows.map(\.name)
                    == model.names(
                        in: namespace, prefix: prefix, after: after, limit: limit, for: call.caller)
            }
            for row in rows { try truth.check(row, of: row.name, at: at) }
        case (.jobs, .jobs(let rows)):
            mark(.readOfJobs)
            try expect { $0.lists(rows, for: call.caller) }
        case (.history(let name), .history(let past)):
            try expect(at: past.index) { $0.has(past, of: name) }
            if let view = past.latch { try truth.check(view, of: name, at: view.index) }
        case (_, .failed(let failure)):
            if failure == .noLeader { mark(.readExpired) }
        case (.view(let name), .view(let view, let index)):
            mark(.readOfLedger)
            try checkRead(of: name, at: index, after: commit)
            try truth.check(view, of: name, at: index)
        case (.primitives(let namespace), .primitives(let names)):
            try expect { $0.names(in: namespace, for: call.caller) == names }
        case (.keyed(let question), .answer(let answer, let index)):
            try expect(at: index) { $0.answer(question, for: call.caller) == answer }
        case (.access, .access(let access, let index)):
            try expect(at: index) { $0.rules.matches(access) }
        case (.keyed, _), (.watch, _), (.primitives, _), (.get, _), (.list, _), (.view, _),
            (.history, _), (.access, _), (.lease, _), (.jobs, _):
            throw Violation("I27 answers", "\(query) is answered with \(result)")
        }
    }

    private func checkRead(
        of name: PrimitiveName, at index: UInt64, after commit: UInt64
    ) throws(Violation) {
        try require(
            index >= commit, "I18 no stale answer",
            "a read of \(name) shows \(index), \(commit) was committed before it")
        try require(
            index <= observer.commitIndex.rawValue, "I18 no stale answer",
            "a read of \(name) shows \(index), which nobody has committed")
    }
}
