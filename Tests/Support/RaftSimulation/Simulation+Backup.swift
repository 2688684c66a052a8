import HistoryChecker
import LatchMachine
import RaftCore

// The cluster goes on from a backup, as after `latchd restore`.

extension Simulation {
    /// Puts the same restored state on all disks. The clients still believe in their old sessions.
    func restoreBackup() throws(Violation) {
        try noteOld(nil)
        try noteOld(.leaderElected(graceMilliseconds: options.graceMilliseconds))
        for client in clients {
            let name = SimulatedClient.names[client.number % options.clients.latchNames]
            let timeout = options.clients.sessionTimeoutMilliseconds.lowerBound
            let opened = try noteOld(.openSession(name, timeoutMilliseconds: timeout), of: client)
            guard case .sessionOpened(let session)? = opened else { continue }
            try noteOld(
                .join(name, session, requestID: 1, participant: "p\(client.number)"), of: client)
            // The restore ends the session at a moment that the client does not know.
            _ = history.begin(client.number, .command(.closeSession(name, session)), at: now)
            client.name = name
            client.session = session
            client.timeoutMilliseconds = timeout
            client.nextRequestID = 2
            client.answeredRequestID = 1
            client.lastState = truth.machine.latchState(name) ?? LatchState()
        }
        for client in leaseClients where options.hasLeasesInBackup { try noteOldLease(of: client) }
        truth.latches.noteLostTokens(upTo: 1_000_000)
        try noteOld(.restore(incarnation: 1))
        // A node that joins later begins with the first members, which are at level 1.
        var restored = members.newest
        if options.hasLeasesInBackup { restored.level = 2 }
        try members.note(restored, at: observer.commitIndex, in: Term(1))
        var backup = Persist(id: PersistID(1))
        backup.vote = Persist.Vote(currentTerm: Term(1), votedFor: nil)
        backup.snapshot = Snapshot(
            lastIncludedIndex: observer.commitIndex, lastIncludedTerm: Term(1),
            configuration: members.newest,
            data: truth.machine.encodeSnapshot())
        for process in processes {
            process.disk.write(backup)
            _ = try process.disk.executeNext()
        }
        mark(.restoredBackup)
    }

    /// Gives a client a lease with an acquisition.
    private func noteOldLease(of client: LeaseClient) throws(Violation) {
        func record(_ call: Call, _ outcome: CheckedOutcome) {
            let operation = history.begin(client.number, .ofLease(call), at: now)
            history.end(operation, .checked(outcome), index: observer.commitIndex.rawValue, at: now)
        }
        let timeout = options.clients.sessionTimeoutMilliseconds.lowerBound
        guard case .leaseGranted(let id)? = try noteOld(.grantLease(timeoutMilliseconds: timeout))
        else { return }
        record(.grantLease(ttlMilliseconds: timeout), .opened(session: id))
        // The restore ends the lease at a moment that the client does not know.
        _ = history.begin(client.number, .ofLease(.revokeLease(lease: id)), at: now)
        let name = SimulatedClient.names[client.number % options.clients.latchNames]
        let request = Acquisition(name, lease: id, requestID: 1, participant: "a\(id)-1")
        if case .placed(let place)? = try noteOld(.acquire(request)) {
            record(request.calls[0], .acquired(AcquireAnswer(place, isFirst: true)))
        }
        client.lease = LeaseClient.Lease(
            id: id, timeoutMilliseconds: timeout, nextRequestID: 2,
            wishes: [1: LeaseClient.Wish(request: request)])
    }

    /// Adds a committed entry from before the backup. Returns its answer.
    @discardableResult
    private func noteOld(
        _ command: Command?, of client: SimulatedClient? = nil
    ) throws(Violation) -> Answer? {
        let index = observer.commitIndex.next()
        let record = command.map {
            LogRecord(
                origin: 1, number: index.rawValue, logTimeMilliseconds: 10 * index.rawValue,
                command: $0)
        }
        if let command { truth.copies.noteGiven(command, to: ServerID(1)) }
        let entry = Entry(index: index, term: Term(1), payload: record?.encoded() ?? [])
        observer.noteOld(entry)
        let applied = try truth.apply(entry, at: now)
        for reached in truth.marks { mark(reached) }
        try observer.noteDigest(truth.machine.digest, at: index, of: ServerID(1))
        guard let command, case .answer(let answer)? = applied?.outcomes.last else { return nil }
        if let client {
            let operation = history.begin(client.number, .command(command), at: now)
            history.end(operation, .answer(answer), index: index.rawValue, at: now)
        }
        return answer
    }
}

extension SwarmOptions {
    /// Whether the backup is one of a cluster at level 2.
    var hasLeasesInBackup: Bool { hasBackup && clients.leases > 0 && members.olderLevel > 1 }
}
