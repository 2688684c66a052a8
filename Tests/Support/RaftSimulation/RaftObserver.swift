import LatchCoding
package import RaftCore

/// Watches all servers and knows the true history of the cluster (Figure 3).
package struct RaftObserver: Sendable {
    private struct Position: Hashable {
        let index: LogIndex
        let term: Term
    }

    private struct Committed {
        let term: Term
        let chain: UInt64
        /// The term of the server that first applied the entry. It is at least the term of the
        /// leader that committed it.
        let committedIn: Term
        /// The state machine's digest after this entry.
        var digest: UInt64?
    }

    /// The last known state of one server. A restart resets it to the state on the disk.
    private struct View {
        var term = Term.zero
        var vote: ServerID?
        var commitIndex = LogIndex.zero
        var lastIndex = LogIndex.zero
        var isLeader = false
    }

    private var leaders: [Term: ServerID] = [:]
    /// A hash over each known entry and all before it. Equal hashes mean equal logs so far (I4).
    private var chains: [Position: UInt64] = [:]
    private var committed: [Committed] = []
    private var snapshots: [LogIndex: UInt32] = [:]
    private var views: [View]
    private(set) var electionCount = 0
    private(set) var newestLedTerm = Term.zero

    package init(count: Int) {
        views = Array(repeating: View(), count: count)
    }

    /// The highest index that any server has committed.
    var commitIndex: LogIndex { LogIndex(UInt64(committed.count)) }

    /// Notes a committed entry from before the simulation. Entries come in order.
    mutating func noteOld(_ entry: Entry) {
        let previous = chains[Position(index: commitIndex, term: entry.term)] ?? 0
        let chain = Self.chain(after: previous, entry)
        chains[Position(index: entry.index, term: entry.term)] = chain
        committed.append(Committed(term: entry.term, chain: chain, committedIn: entry.term))
    }

    /// Notes a server that starts with the state on its disk.
    package mutating func noteStart(_ server: Int, _ raft: Raft) throws(Violation) {
        views[server] = View(
            term: raft.currentTerm, vote: raft.votedFor, commitIndex: raft.commitIndex,
            lastIndex: raft.log.lastIndex)
        try noteLog(of: raft, from: raft.log.firstIndex)
    }

    /// Checks a server after each of its steps.
    mutating func noteStep(_ server: Int, _ raft: Raft) throws(Violation) {
        let old = views[server]
        try require(
            raft.currentTerm >= old.term, "I2 term and vote",
            "\(raft.id) went from term \(old.term) to \(raft.currentTerm)")
        try require(
            raft.currentTerm > old.term || old.vote == nil || raft.votedFor == old.vote,
            "I2 term and vote", "\(raft.id) changed its vote in term \(old.term)")
        try require(
            raft.commitIndex >= old.commitIndex && raft.commitIndex <= raft.log.lastIndex,
            "I9 index chain", "\(raft.id): \(raft.status.summary)")
        let isLeader = raft.role == .leader
        if isLeader, old.isLeader, old.term == raft.currentTerm {
            try require(
                raft.log.lastIndex >= old.lastIndex, "I3 leader append-only",
                "\(raft.id) cut its log from \(old.lastIndex) to \(raft.log.lastIndex)")
        }
        if isLeader, old.isLeader, old.term == raft.currentTerm, raft.commitIndex > old.commitIndex
        {
            try require(
                raft.log.term(at: raft.commitIndex) == raft.currentTerm, "§5.4.2 commit rule",
                "\(raft.id) commits \(raft.commitIndex) of an earlier term by counting")
        }
        if isLeader, leaders[raft.currentTerm] != raft.id { try noteElection(raft) }
        views[server] = View(
            term: raft.currentTerm, vote: raft.votedFor, commitIndex: raft.commitIndex,
            lastIndex: raft.log.lastIndex, isLeader: isLeader)
    }

    private mutating func noteElection(_ raft: Raft) throws(Violation) {
        if let other = leaders[raft.currentTerm] {
            throw Violation(
                "I1 election safety", "\(other) and \(raft.id) both led term \(raft.currentTerm)")
        }
        leaders[raft.currentTerm] = raft.id
        newestLedTerm = max(newestLedTerm, raft.currentTerm)
        electionCount += 1
        var index = max(raft.log.firstIndex, LogIndex(1))
        // A candidate of an old term may win late, without the entries of later terms.
        while index <= commitIndex {
            let entry = committed[Int(index.rawValue) - 1]
            guard entry.committedIn < raft.currentTerm else { return }
            try require(
                raft.log.term(at: index) == entry.term, "I5 leader completeness",
                "\(raft.id) leads term \(raft.currentTerm) without \(index)@\(entry.term), "
                    + "committed in term \(entry.committedIn)")
            index = index.next()
        }
    }

    /// Checks a log from `first` on: the same index and term must mean the same entries (I4).
    mutating func noteLog(of raft: Raft, from first: LogIndex) throws(Violation) {
        var index = max(first, raft.log.firstIndex)
        guard index <= raft.log.lastIndex else { return }
        var chain = chainBefore(index, in: raft.log)
        while index <= raft.log.lastIndex {
            guard let entry = raft.log.entry(at: index) else {
                throw Violation("I9 index chain", "\(raft.id) has no entry \(index)")
            }
            let position = Position(index: index, term: entry.term)
            let known = chains[position]
            let computed = chain.map { RaftObserver.chain(after: $0, entry) }
            if let known, let computed, known != computed {
                throw Violation(
                    "I4 log matching", "\(raft.id) has another history of \(index)@\(entry.term)")
            }
            guard let value = known ?? computed else {
                throw Violation(
                    "I4 log matching", "\(raft.id) has \(index)@\(entry.term), which nobody made")
            }
            chains[position] = value
            chain = value
            index = index.next()
        }
    }

    private func chainBefore(_ index: LogIndex, in log: Log) -> UInt64? {
        let previous = index.previous()
        if previous == .zero { return 0 }
        return log.term(at: previous).flatMap { chains[Position(index: previous, term: $0)] }
    }

    private static func chain(after previous: UInt64, _ entry: Entry) -> UInt64 {
        var checksum = CRC32C()
        checksum.update(previous)
        checksum.update(entry.index.rawValue)
        checksum.update(entry.term.rawValue)
        checksum.update(entry.payload)
        return UInt64(checksum.value) << 32 | (entry.index.rawValue & 0xFFFF_FFFF)
    }

    /// Checks an entry that a server applies. Returns true if it is the first server to apply this
    /// index.
    ///
    /// - Parameter electorates: The disks of the voters, and how many of them are a majority. The
    ///   members may have changed in the same turn, so one of several electorates must do.
    package mutating func noteApplied(
        _ entry: Entry, by id: ServerID, in term: Term,
        electorates: @autoclosure () -> [(disks: [SimulatedDisk], majority: Int)]
    ) throws(Violation) -> Bool {
        guard let chain = chains[Position(index: entry.index, term: entry.term)] else {
            throw Violation(
                "I6 committed is for ever", "\(id) applies \(entry.index), unseen before")
        }
        if entry.index <= commitIndex {
            let known = committed[Int(entry.index.rawValue) - 1]
            try require(
                known.term == entry.term && known.chain == chain, "I6 committed is for ever",
                "\(id) applies \(entry.index)@\(entry.term), committed was term \(known.term)")
            return false
        }
        try require(
            entry.index == commitIndex.next(), "I9 index chain",
            "\(id) applies \(entry.index) after \(commitIndex)")
        let isDurable = electorates().contains { electorate in
            let holders = electorate.disks.count { $0.holds(entry.index, term: entry.term) }
            return holders >= electorate.majority
        }
        try require(
            isDurable, "I7 committed on a durable majority",
            "\(id) commits \(entry.index)@\(entry.term), which no majority has on disk")
        committed.append(Committed(term: entry.term, chain: chain, committedIn: term))
        return true
    }

    /// Checks that the state machine's digest after `index` is the same on all servers (I8).
    mutating func noteDigest(
        _ digest: UInt64, at index: LogIndex, of id: ServerID
    ) throws(Violation) {
        guard index > .zero else { return }
        guard index <= commitIndex else {
            throw Violation("I8 state machine safety", "\(id) has applied \(index), uncommitted")
        }
        let position = Int(index.rawValue) - 1
        guard let known = committed[position].digest else {
            committed[position].digest = digest
            return
        }
        try require(
            known == digest, "I8 state machine safety", "\(id) has another state after \(index)")
    }

    /// Checks that snapshots of one index are equal byte for byte (I8, I22). Returns true for the
    /// first snapshot of an index.
    mutating func noteSnapshot(
        _ data: [UInt8], at index: LogIndex, of id: ServerID
    ) throws(Violation) -> Bool {
        let checksum = CRC32C.checksum(data)
        guard let known = snapshots[index] else {
            snapshots[index] = checksum
            return true
        }
        try require(
            known == checksum, "I8 state machine safety",
            "\(id) has other snapshot bytes at \(index)")
        return false
    }

    /// Checks that a disk deletes no committed entry.
    ///
    /// Two cases are allowed: a snapshot contains the entry, or a late message comes from a leader
    /// of a term before the commit. That leader need not have the entry, and this disk does not
    /// belong to the majority that has it.
    ///
    /// - Parameter others: The disks of the other voters.
    package func checkTruncation(
        _ persist: Persist, of disk: SimulatedDisk, _ id: ServerID, others: [SimulatedDisk],
        majority: Int
    ) throws(Violation) {
        guard let first = persist.truncateFrom, !persist.resetsLog else { return }
        let term = persist.vote?.currentTerm ?? disk.image.currentTerm
        for entry in disk.image.entries where entry.index >= first {
            guard entry.index <= commitIndex else { return }
            let known = committed[Int(entry.index.rawValue) - 1]
            guard known.term == entry.term else { continue }
            let holders = others.count { $0.holds(entry.index, term: entry.term) }
            try require(
                term < known.committedIn && holders >= majority, "I6 committed is for ever",
                "\(id) deletes the committed \(entry.index)@\(entry.term) in term \(term), "
                    + "\(holders) others have it")
        }
    }
}
