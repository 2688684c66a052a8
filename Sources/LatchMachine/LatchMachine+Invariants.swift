import DequeModule
import HashTreeCollections
import LatchCoding

extension LatchMachine {
    /// Describes every broken invariant of the state; empty if all hold. Takes time in proportion
    /// to the state, so it is for tests and the simulator.
    package func brokenInvariants() -> [String] {
        var broken: [String] = []
        var (sessions, holders, ledgers) = (0, 0, 0)
        for (name, box) in state.primitives {
            let primitive = box.value
            sessions += primitive.sessions.count
            holders += primitive.queue.holders.count
            ledgers += primitive.ledgerCount
            checkLatch(primitive, name, &broken)
            for id in primitive.sessions { checkSession(id, primitive, name, &broken) }
        }
        if sessions + leaseCount != state.sessions.count {
            broken.append("a session belongs to no primitive")
        }
        if holders != state.holders || ledgers != state.ledgerCount {
            broken.append("the holders or the slots are miscounted")
        }
        if deadlines.count != state.sessions.count { broken.append("a session has no deadline") }
        do throws(DecodingFailure) {
            try state.checkLeases(limits)
            try state.checkKeys(limits)
            try state.checkGroups()
        } catch {
            broken.append("\(error) (I13)")
        }
        var listed = ReplicatedState(incarnation: 0)
        for (name, box) in state.primitives {
            listed.list(drainsOf: box.value, name, isThere: true)
        }
        if !listed.alarms.elementsEqual(state.alarms) || !listed.asked.elementsEqual(state.asked) {
            broken.append("the drains and pauses are others")
        }
        let unused = state.primitives.compactMap { name, box in
            box.value.unusedSinceMilliseconds.map { UnusedLatch(sinceMilliseconds: $0, name: name) }
        }
        if unused.sorted() != Array(state.unused) { broken.append("the unused latches are others") }
        if state.sessions.count > limits.sessions || ledgers > limits.primitives {
            broken.append("a bound is exceeded (I19)")
        }
        return broken
    }

    private func checkLatch(
        _ primitive: Primitive, _ name: PrimitiveName, _ broken: inout [String]
    ) {
        let latch = primitive.latch
        let job: Job? = state.jobs.value[name]
        if primitive.hasJob != (job != nil) || primitive.pause != job?.pause {
            broken.append("\(name): it has another job")
        }
        if latch.holder != latch.participants.first, primitive.pause == nil {
            broken.append("\(name): the holder is not the oldest participant")
        }
        let isEmpty = primitive.sessions.isEmpty && primitive.queue.isEmpty && job == nil
        if isEmpty != (primitive.unusedSinceMilliseconds != nil) {
            broken.append("\(name): it is unused and has sessions or participants, or neither")
        }
        for key in primitive.queue.map(\.key)
        where !key.isOfLease && !primitive.showsKeys && !isOpen(session: key.owner, of: name) {
            broken.append("\(name): a participant's session \(key.owner) is not live (I13)")
        }
        do throws(DecodingFailure) {
            try primitive.ring.check(against: latch, upTo: state)
            try primitive.checkSlots(upTo: state)
            try primitive.checkModes(upTo: state)
            for slot in 0..<primitive.ledgerCount {
                try primitive[slot: slot]?.check(
                    primitive.terms(of: slot), heldBy: primitive.queue.holder(of: slot), upTo: state
                )
            }
        } catch {
            broken.append("\(name): \(error) (I14, I17)")
        }
        if primitive.queue.count > limits.longestQueue(at: state.level)
            || primitive.ring.events.count > limits.eventsPerLatch
        {
            broken.append("\(name): a bound is exceeded (I19)")
        }
    }

    private func checkSession(
        _ id: SessionID, _ primitive: Primitive, _ name: PrimitiveName,
        _ broken: inout [String]
    ) {
        guard let session = state.session(id, of: name) else {
            broken.append("\(name): session \(id) is listed but not open")
            return
        }
        for stream in session.streams {
            let key = StreamKey(session: id, stream: stream.id)
            var cursors = primitive.cursors.from(StreamCursor(key: key, offset: 0))
            guard let cursor = cursors.next(), cursor.key == key, cursor.offset == stream.offset
            else {
                broken.append("\(name): stream \(key) gets no events")
                continue
            }
        }
        if session.queuedDeadlineMilliseconds > state.time.effectiveDeadline(of: session) {
            broken.append("\(name): session \(id) would expire late")
        }
        do throws(DecodingFailure) {
            try session.check(id, in: state, limits)
        } catch {
            broken.append("\(name): session \(id): \(error) (I19)")
        }
    }
}
