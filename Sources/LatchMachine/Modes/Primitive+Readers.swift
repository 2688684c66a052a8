/// The log times that ended terms leave for the other slots of a latch with readers.
struct ReaderMarks: Sendable {
    /// The latest ``Ledger/idleSinceMilliseconds`` of any reader.
    var idleSinceMilliseconds: UInt64 = 0
    /// The latest ``Ledger/believedUntilMilliseconds`` of any reader, and of any writer before one.
    var readersBelievedUntilMilliseconds: UInt64 = 0
    var writersBelievedUntilMilliseconds: UInt64 = 0
}

extension Primitive {
    /// The slot that a participant in this mode can take now, if the latch has `count` slots.
    /// Readers take any slot, and exclude everybody else.
    func seat(for mode: Mode, among count: Int) -> Int? {
        guard pause == nil else { return nil }
        guard queue.holderCount > 0 else { return 0 }
        guard queue.isShared == mode.isShared else { return nil }
        return queue.freeSlot(among: mode.isShared ? Limits.slotsPerLatch : count)
    }

    /// Whether the latch needs one more ledger for this request. A reader gets its ledger when it
    /// comes, because the entry that wakes it cannot refuse it. So does a waiter in a pause.
    func needsLedger(for request: Acquisition, limit: Int) -> Bool {
        guard objection(toSlots: request.slots) == nil else { return false }
        guard request.mode.isShared || pause != nil else {
            return slotForNewcomer(in: request.mode, among: request.slots) == ledgerCount
        }
        let most: Int =
            request.mode.isShared
            ? min(Limits.slotsPerLatch, queue.readerCount + 1) : min(request.slots, queue.count + 1)
        return ledgerCount < most && !isBusy(for: request) && queue.count < limit
    }

    /// Moves the marks of a reader's end into the latch. It overlaps with no other reader.
    mutating func noteEnd(ofReader end: inout TermEnd) {
        changeExtras { [end] extras in
            let old = extras.readers
            extras.readers.idleSinceMilliseconds = max(
                old.idleSinceMilliseconds, end.idleSinceMilliseconds)
            extras.readers.readersBelievedUntilMilliseconds = max(
                old.readersBelievedUntilMilliseconds, end.believedUntilMilliseconds)
        }
        end.believedUntilMilliseconds = 0
    }

    /// The ends of terms that a new term in a free slot follows, in a latch that may have had
    /// readers.
    mutating func past(of slot: Int, isShared: Bool) -> Ledger.Past {
        let (first, own) = (firstSlot.ledger.past, self[slot: slot]?.ledger.past ?? Ledger.Past())
        if isShared {
            changeExtras {
                $0.readers.writersBelievedUntilMilliseconds = max(
                    $0.readers.writersBelievedUntilMilliseconds, first.believedUntilMilliseconds)
            }
        }
        let marks = extras?.value.readers ?? ReaderMarks()
        let idleSince = first.idleSinceMilliseconds.map { max($0, marks.idleSinceMilliseconds) }
        guard !isShared else {
            return Ledger.Past(
                idleSinceMilliseconds: queue.holderCount > 0 ? nil : idleSince,
                believedUntilMilliseconds: marks.writersBelievedUntilMilliseconds)
        }
        return Ledger.Past(
            idleSinceMilliseconds: slotCount == 1 ? idleSince : own.idleSinceMilliseconds,
            believedUntilMilliseconds: max(
                own.believedUntilMilliseconds, marks.readersBelievedUntilMilliseconds))
    }
}
