import PeerTransport
import RaftCore

/// Old messages to one server, from all its lives. The network may bring them once more.
struct Echoes {
    fileprivate var frames: [(frame: PeerFrame, sender: ServerID, life: Int)] = []
    fileprivate var count = 0
    /// The numbers that the server has used for rounds of reads, and its last use of each.
    fileprivate var readNumbers: [UInt64: (life: Int, at: UInt64)] = [:]
}

// Messages from before a restart arrive after it.
extension Simulation {
    /// Keeps a sample of the frames that reach a server.
    func remember(_ frame: PeerFrame, from sender: ServerID, at process: SimulatedProcess) {
        guard options.network.hasEchoes, !areFaultsOver else { return }
        if case .proposals = frame { return }
        process.echoes.count += 1
        // Votes are few, and matter most.
        let isRare = if case .raft(let message) = frame { message.isOfElection } else { true }
        guard isRare || process.echoes.count.isMultiple(of: 8) else { return }
        if process.echoes.frames.count == 32 {
            process.echoes.frames.remove(at: generator.below(32))
        }
        process.echoes.frames.append((frame, sender, process.life))
    }

    /// Delivers some old frames to a server that has started, campaigns, or has begun to lead.
    func planEchoes(to process: SimulatedProcess, within reach: UInt64) {
        for (frame, sender, life) in process.echoes.frames where generator.happens(permille: 300) {
            // Only Raft tolerates a second copy within one life.
            let isOfRaft = if case .raft = frame { true } else { false }
            guard isOfRaft || process.startedAt == now else { continue }
            time.after(generator.draw(upTo: reach)) { [self] in
                guard !areFaultsOver, self.process(of: sender)?.isGone == false else { return }
                mark(.echoedFrame)
                deliver(frame, from: sender, to: process, life: life)
            }
        }
    }

    /// C16: an answer to an earlier process of a server must confirm nothing. One process may
    /// repeat its question after an election timeout.
    func noteReadNumber(_ number: UInt64, of process: SimulatedProcess) throws(Violation) {
        defer { process.echoes.readNumbers[number] = (process.life, process.clock) }
        guard let last = process.echoes.readNumbers[number] else { return }
        mark(.repeatedReadRequest)
        let patience: UInt64 = options.settings.electionTimeoutMilliseconds.lowerBound
        try require(
            last.life == process.life && process.clock >= last.at + patience,
            "C16 read without a round", "\(process.id) asks for read index \(number) again")
    }

    /// Flips a bit in some chunks of snapshots. The checksum of the whole must reveal that.
    func damaged(_ frame: PeerFrame) -> PeerFrame {
        guard !areFaultsOver, options.network.lossPermille > 0, case .raft(let message) = frame,
            case .installSnapshot(let part) = message.body, !part.chunk.isEmpty,
            generator.happens(permille: 30)
        else { return frame }
        mark(.damagedSnapshot)
        var chunk = part.chunk
        chunk[generator.below(chunk.count)] ^= 1
        let changed = InstallSnapshot(
            lastIncludedIndex: part.lastIncludedIndex, lastIncludedTerm: part.lastIncludedTerm,
            configuration: part.configuration, totalBytes: part.totalBytes,
            checksum: part.checksum, offset: part.offset, chunk: chunk)
        return .raft(
            Message(
                from: message.from, term: message.term, body: .installSnapshot(changed),
                promised: message.promised))
    }
}

extension Message {
    fileprivate var isOfElection: Bool {
        switch body {
        case .requestVote, .requestVoteReply, .timeoutNow: true
        case .appendEntries, .appendEntriesReply, .installSnapshot, .installSnapshotReply: false
        }
    }
}
