package import LatchCoding
import RaftCore

extension PeerFrame {
    /// Decodes the body of a frame of `type`.
    ///
    /// - Returns: Nil if the connection itself handles this `type`.
    /// - Throws: ``DecodingFailure`` for each body that no correct server writes with
    ///   ``ByteBuffer/write(_:seal:limit:)``. The decoder checks that the bytes exist before it
    ///   allocates memory for a count or a length.
    package static func decode(
        _ type: FrameType, from reader: inout ByteReader
    ) throws(DecodingFailure) -> PeerFrame? {
        switch type {
        case .hello, .welcome, .refusal, .confirm, .ping, .pong, .introduction, .join, .admission:
            return nil
        case .requestVote, .requestVoteReply, .appendEntries, .appendEntriesReply,
            .installSnapshot, .installSnapshotReply, .timeoutNow:
            let from = try reader.readServerID("message.from")
            let term = try reader.readTerm("message.term")
            let body = try Message.Body(type, in: term, from: &reader)
            let promised: LogPosition = try reader.readPromise(in: term)
            return .raft(Message(from: from, term: term, body: body, promised: promised))
        case .proposals:
            return .proposals(try ForwardedProposals(from: &reader))
        case .proposalsRefused:
            return .proposalsRefused(try RefusedProposals(from: &reader))
        case .readIndexRequest:
            return .readIndexRequest(
                number: try reader.read(UInt64.self, "readIndexRequest.number"))
        case .readIndexReply:
            let number = try reader.read(UInt64.self, "readIndexReply.number")
            let isConfirmed = try reader.readBool("readIndexReply.isConfirmed")
            let index = isConfirmed ? try reader.readLogIndex("readIndexReply.index") : nil
            return .readIndexReply(ReadIndexReply(number: number, index: index))
        case .stateDigest:
            return .stateDigest(
                index: try reader.readLogIndex("stateDigest.index"),
                digest: try reader.read(UInt64.self, "stateDigest.digest"))
        case .renewalsPromised:
            return .renewalsPromised(try PromisedRenewals(from: &reader))
        }
    }
}

extension ByteReader {
    /// Reads the position that may follow the body of a message of `term`.
    fileprivate mutating func readPromise(in term: Term) throws(DecodingFailure) -> LogPosition {
        guard remaining == 16 else { return .zero }
        let position: LogPosition = LogPosition(
            index: try readLogIndex("promised.index"), term: try readTerm("promised.term"))
        guard position.term > .zero, position.term <= term else {
            throw .invalid(field: "promised.term", reason: "\(position.term) in term \(term)")
        }
        return position
    }
}

extension PromisedRenewals {
    fileprivate init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            number: try reader.read(UInt64.self, "renewalsPromised.number"),
            index: try reader.readLogIndex("renewalsPromised.index"),
            isPromised: try reader.readArray(
                "renewalsPromised.count", minimumBytesEach: 1, limit: WireLimits.proposalCount
            ) { reader throws(DecodingFailure) in
                try reader.readBool("renewalsPromised.isPromised")
            })
    }
}

extension Message.Body {
    /// - Parameter term: The term of the message.
    fileprivate init(
        _ type: FrameType, in term: Term, from reader: inout ByteReader
    ) throws(DecodingFailure) {
        switch type {
        case .requestVote: self = .requestVote(try RequestVote(from: &reader))
        case .requestVoteReply: self = .requestVoteReply(try RequestVoteReply(from: &reader))
        case .appendEntries: self = .appendEntries(try AppendEntries(in: term, from: &reader))
        case .appendEntriesReply: self = .appendEntriesReply(try AppendEntriesReply(from: &reader))
        case .installSnapshot: self = .installSnapshot(try InstallSnapshot(from: &reader))
        case .installSnapshotReply:
            self = .installSnapshotReply(try InstallSnapshotReply(from: &reader))
        case .timeoutNow: self = .timeoutNow
        case .hello, .welcome, .refusal, .confirm, .ping, .pong, .introduction, .join, .admission,
            .proposals, .proposalsRefused,
            .readIndexRequest, .readIndexReply, .stateDigest, .renewalsPromised:
            throw .invalid(field: "type", reason: "\(type) is not a message")
        }
    }
}

extension RequestVote {
    fileprivate init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            lastLogIndex: try reader.readLogIndex("requestVote.lastLogIndex"),
            lastLogTerm: try reader.readTerm("requestVote.lastLogTerm"),
            isPreVote: try reader.readBool("requestVote.isPreVote"),
            round: try reader.read(UInt64.self, "requestVote.round"),
            isLeadershipTransfer: try reader.readBool("requestVote.isLeadershipTransfer"))
    }
}

extension RequestVoteReply {
    fileprivate init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            voteGranted: try reader.readBool("requestVoteReply.voteGranted"),
            isPreVote: try reader.readBool("requestVoteReply.isPreVote"),
            round: try reader.read(UInt64.self, "requestVoteReply.round"),
            hearsLeader: try reader.readBool("requestVoteReply.hearsLeader"))
    }
}

extension AppendEntries {
    fileprivate init(in messageTerm: Term, from reader: inout ByteReader) throws(DecodingFailure) {
        let prevLogIndex = try reader.readLogIndex("appendEntries.prevLogIndex")
        let prevLogTerm = try reader.readTerm("appendEntries.prevLogTerm")
        let leaderCommit = try reader.readLogIndex("appendEntries.leaderCommit")
        let readRound = try reader.read(UInt64.self, "appendEntries.readRound")
        let expectsReply = try reader.readBool("appendEntries.expectsReply")
        let entries = try Self.decodeEntries(
            after: prevLogIndex, prevLogTerm, messageTerm: messageTerm, from: &reader)
        self.init(
            prevLogIndex: prevLogIndex, prevLogTerm: prevLogTerm, entries: entries,
            leaderCommit: leaderCommit, readRound: readRound, expectsReply: expectsReply)
    }

    /// Decodes the entries, and refuses terms that fall along the log or exceed the leader's term
    /// (§5.3). Only a broken or hostile sender writes them.
    private static func decodeEntries(
        after prevLogIndex: LogIndex, _ prevLogTerm: Term, messageTerm: Term,
        from reader: inout ByteReader
    ) throws(DecodingFailure) -> [Entry] {
        let count = try reader.readCount(
            "appendEntries.entries", minimumBytesEach: 4, limit: WireLimits.entryCount)
        // Both numbers are at most 2^62, so the sum does not overflow.
        let last = prevLogIndex.rawValue &+ UInt64(count)
        guard last <= WireLimits.largestNumber else {
            throw .invalid(field: "appendEntries.entries", reason: "index \(last) is absurd")
        }
        var entries: [Entry] = []
        entries.reserveCapacity(count)
        var term = prevLogTerm
        var index = prevLogIndex.rawValue
        for _ in 0..<count {
            let field = try reader.read(UInt32.self, "entry.length")
            if field & EntryLength.termFollows != 0 {
                let next = try reader.readTerm("entry.term")
                guard next > term, next <= messageTerm else {
                    throw .invalid(
                        field: "entry.term",
                        reason: "\(next) after \(term) in a message of term \(messageTerm)")
                }
                term = next
            }
            let length = Int(field & ~EntryLength.termFollows)
            guard length <= Entry.maximumPayloadBytes else {
                throw .tooLong(
                    field: "entry.payload", length: UInt64(length),
                    limit: Entry.maximumPayloadBytes)
            }
            index &+= 1
            let payload = [UInt8](try reader.readRaw(count: length, "entry.payload"))
            entries.append(Entry(index: LogIndex(index), term: term, payload: payload))
        }
        return entries
    }
}

extension AppendEntriesReply {
    fileprivate init(from reader: inout ByteReader) throws(DecodingFailure) {
        let readRound = try reader.read(UInt64.self, "appendEntriesReply.readRound")
        let awaitsCommit = try reader.readBool("appendEntriesReply.awaitsCommit")
        let result: Result
        switch ResultTag(rawValue: try reader.read(UInt8.self, "appendEntriesReply.result")) {
        case .matched:
            result = .matched(try reader.readLogIndex("appendEntriesReply.matched"))
        case .mismatch:
            result = .mismatch(
                rejectedPrevLogIndex: try reader.readLogIndex("appendEntriesReply.rejected"),
                hintIndex: try reader.readLogIndex("appendEntriesReply.hintIndex"),
                hintTerm: try reader.readTerm("appendEntriesReply.hintTerm"))
        case .expecting, .installed, nil:
            throw .invalid(field: "appendEntriesReply.result", reason: "it is not an append's")
        }
        self.init(result: result, readRound: readRound, awaitsCommit: awaitsCommit)
    }
}

extension InstallSnapshot {
    fileprivate init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            lastIncludedIndex: try reader.readLogIndex("installSnapshot.lastIncludedIndex"),
            lastIncludedTerm: try reader.readTerm("installSnapshot.lastIncludedTerm"),
            configuration: try ClusterConfiguration(
                decoding: try reader.readBlob("installSnapshot.configuration", limit: 1 << 16)),
            totalBytes: try reader.readSnapshotOffset("installSnapshot.totalBytes"),
            checksum: try reader.read(UInt32.self, "installSnapshot.checksum"),
            offset: try reader.readSnapshotOffset("installSnapshot.offset"),
            chunk: try reader.readBlob("installSnapshot.chunk", limit: Snapshot.maximumBytes))
        guard offset &+ UInt64(chunk.count) <= totalBytes else {
            throw .invalid(field: "installSnapshot.offset", reason: "past the snapshot's end")
        }
    }
}

extension InstallSnapshotReply {
    fileprivate init(from reader: inout ByteReader) throws(DecodingFailure) {
        let lastIncludedIndex = try reader.readLogIndex("installSnapshotReply.lastIncludedIndex")
        let result: Result
        switch ResultTag(rawValue: try reader.read(UInt8.self, "installSnapshotReply.result")) {
        case .expecting:
            result = .expecting(
                offset: try reader.readSnapshotOffset("installSnapshotReply.offset"))
        case .installed:
            result = .installed(matchIndex: try reader.readLogIndex("installSnapshotReply.match"))
        case .matched, .mismatch, nil:
            throw .invalid(field: "installSnapshotReply.result", reason: "it is not a snapshot's")
        }
        self.init(lastIncludedIndex: lastIncludedIndex, result: result)
    }
}

extension ForwardedProposals {
    fileprivate init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            term: try reader.readTerm("proposals.term"),
            proposals: try reader.readArray(
                "proposals.count", minimumBytesEach: 12, limit: WireLimits.proposalCount
            ) { reader throws(DecodingFailure) in
                Proposal(
                    number: try reader.read(UInt64.self, "proposal.number"),
                    command: try reader.readBlob(
                        "proposal.command", limit: Entry.maximumPayloadBytes))
            })
    }
}

extension RefusedProposals {
    fileprivate init(from reader: inout ByteReader) throws(DecodingFailure) {
        let code = try reader.read(UInt8.self, "proposalsRefused.reason")
        guard let reason = Reason(rawValue: code) else {
            throw .invalid(field: "proposalsRefused.reason", reason: "\(code) is not a reason")
        }
        self.init(
            reason: reason, term: try reader.readTerm("proposalsRefused.term"),
            numbers: try reader.readArray(
                "proposalsRefused.count", minimumBytesEach: 8, limit: WireLimits.proposalCount
            ) { reader throws(DecodingFailure) in
                try reader.read(UInt64.self, "proposalsRefused.number")
            })
    }
}
