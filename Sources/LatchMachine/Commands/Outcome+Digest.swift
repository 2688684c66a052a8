extension RollingDigest {
    /// Adds an outcome. A latch counts by its numbers only, because its names are already in the
    /// digest with their records. So an entry costs its own size, not that of its latch.
    mutating func write(_ outcome: Outcome) {
        switch outcome {
        case .answer(let answer):
            write(1)
            write(answer)
        case .earlyAnswer(let session, let requestID, let answer):
            write(2)
            write(session)
            write(requestID)
            write(answer)
        case .frame(let key, let frame):
            write(3)
            write(key)
            write(frame)
        case .streamTaken(let key):
            write(4)
            write(key)
        case .sessionEnded(let session):
            write(5)
            write(session)
        case .departed(let key, _):
            // Level 1 has no such outcome for sessions, and its digests never change.
            guard key.isOfLease else { break }
            write(6)
            write(key)
        case .leaseChanged(let lease):
            write(7)
            write(lease)
        case .keysChanged(let events): write(events: events)
        // They follow from the entry itself.
        case .changed, .acquisitionBegan, .slotChanged, .groupChanged: break
        }
    }

    private mutating func write(_ answer: Answer) {
        switch answer {
        case .done: write(10)
        case .sessionOpened(let session):
            write(11)
            write(session)
        case .renewed(let results):
            write(12)
            for result in results { write(result) }
        case .closed: write(13)
        case .deleted(let deletions):
            write(18)
            for deletion in deletions { write(deletion.rawValue) }
        case .latched(let state, let index):
            write(14)
            write(state)
            write(index)
        case .streamOpened(let key, let replay):
            write(15)
            write(key)
            for frame in replay { write(frame) }
        case .applied(let index):
            write(19)
            write(index)
        case .leaseGranted(let lease):
            write(20)
            write(lease)
        case .placed(let place):
            write(21)
            write(place)
        case .keyed(let answer, _): write(keyAnswer: answer)
        case .early: write(16)
        case .refused(let rejection):
            write(17)
            // The text is left out, because another version of this program may use other words.
            write(rejection.parts.code)
        }
    }

    private mutating func write(_ place: Place) {
        write(place.session)
        write(place.participants)
        // Only a group has this and `grants`, so the digests of released commands stay.
        if place.waitsFor > 0 { write(place.waitsFor) }
        switch place.standing {
        case .holding(let token, let term):
            write(40)
            write(token)
            write(term)
            if place.slot > 0 { write(place.slot) }
            for grant in place.grants {
                write(grant.fencingToken)
                write(grant.term)
                write(grant.slot)
            }
        case .queued(let position):
            write(41)
            write(position)
        case .busy: write(42)
        case .out: write(43)
        case .skipped: write(44)
        }
    }

    private mutating func write(_ frame: Frame) {
        write(frame.responseID)
        write(frame.index)
        switch frame.content {
        case .open: write(30)
        case .changed(let state):
            write(31)
            write(state)
        case .close: write(32)
        }
    }

    private mutating func write(_ key: StreamKey) {
        write(key.session)
        write(key.stream)
    }

    private mutating func write(_ state: LatchState) {
        write(state.term)
        write(state.fencingToken)
        write(state.participants.count)
        write(state.holder != nil)
    }
}
