import HashTreeCollections

/// The work that one entry may still do. It counts, so it is the same on every node.
///
/// A change of a latch costs one. A crowded latch costs more, and that is counted apart, so that
/// the first change always fits.
struct Portion {
    /// The number of changes that still fit.
    private(set) var room: Int
    private var roomForCrowds: Int
    /// The latches whose crowd is counted.
    private var counted = SortedChunks<PrimitiveName>()

    init(size: Int) { (room, roomForCrowds) = (size, size) }

    /// Counts one change. Returns false if it does not fit.
    ///
    /// - Parameter name: The latch, if all its changes in this entry reach its crowd together.
    mutating func admit(crowd: Int, once name: PrimitiveName? = nil) -> Bool {
        guard room > 0 else { return false }
        if crowd > 0, name.map(counted.contains) != true {
            guard roomForCrowds > 0 else { return false }
            roomForCrowds -= crowd
            if let name { counted.insert(name) }
        }
        room -= 1
        return true
    }
}

extension LatchMachine {
    /// The further work of taking a participant out of its latch. Each stream gets a frame with the
    /// whole queue, and the search for the next holder may pass every waiter. A writer may wake
    /// readers, and the preemptors may ask other holders.
    func crowd(around key: ParticipantKey, in name: PrimitiveName) -> Int {
        guard let latch = state.primitives[name]?.value else { return 0 }
        let readers = min(latch.queue.waitingReaders, Limits.slotsPerLatch)
        let wakes =
            readers > 0
            && latch.queue.ticket(of: key).flatMap { latch.queue[$0] }?.mode.isShared == false
        let pairs: Bool =
            state.isRevised && latch.queue.hasPreemptors
            && latch.queue.ticket(of: key).map(latch.concernsPreemption) == true
        let asking: Int = min(latch.queue.preemptorCount, latch.mostAsking)
        let paired: Int = pairs ? (latch.queue.holderCount + asking) / 2 : 0
        // The end of a preemptor's term looks for the reader before it.
        let looks: Bool =
            state.isRevised && latch.queue.holder.map { $0.key == key && $0.mode.preempts } == true
        let ledgers: Int = looks ? latch.ledgerCount / limits.participantsPerWork : 0
        return (wakes ? readers : 0) + paired + ledgers + passed(by: key, in: latch)
    }

    private func passed(by key: ParticipantKey, in latch: Primitive) -> Int {
        let (streams, queue) = (latch.cursors.count, latch.queue.count / limits.participantsPerWork)
        guard streams == 0, queue > 0 else { return streams + queue }
        return latch.queue.ticket(of: key).flatMap(Queue.slot(of:)) == nil ? 0 : queue
    }

    /// Counts the changes of latches that the end of a session or lease causes. Returns false if
    /// they do not all fit.
    func admit(endOf id: SessionID, to portion: inout Portion) -> Bool {
        guard let lease = state.leases[id] else {
            guard let name = state.sessions[id]?.primitive else { return true }
            return portion.admit(
                crowd: crowd(around: ParticipantKey(session: id), in: name), once: name)
        }
        return lease.latches.count <= portion.room
            && lease.latches.allSatisfy { requestID, name in
                let key = ParticipantKey(lease: id, requestID: requestID)
                return portion.admit(crowd: crowd(around: key, in: name), once: name)
            }
    }

    /// The number of things that end with a session or lease; at least 1.
    func size(of id: SessionID) -> Int {
        guard let session = state.sessions[id], !session.isLease else {
            return max(1, state.keySpace.value.attached(to: id).count + acquisitionCount(of: id))
        }
        let participants = state.primitives[session.primitive]?.value.queue.count(ofSession: id)
        return max(1, (participants ?? 0) + session.streams.count)
    }
}
