import DequeModule
import HashTreeCollections
import LatchCoding

/// The state at one index, as a value. Another thread can encode it while the machine continues.
///
/// An image takes constant time. Afterwards, each change of the machine copies a few small nodes.
package struct SnapshotImage: Sendable {
    let state: ReplicatedState

    /// The index of the last entry in it.
    package var lastApplied: UInt64 { state.lastApplied }

    /// The state as bytes. Equal states give equal bytes. Takes time in proportion to the state.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(reservingCapacity: 128 + 256 * state.primitives.count)
        writer.writeRaw(SnapshotLayout.magic)
        writer.write(state.layout)
        writer.isCompact = hasLeases
        writer.write(state.incarnation)
        if state.layout >= 9 { writer.write(state.idPrefix) }
        writer.write(state.lastApplied)
        writer.write(state.time.nowMilliseconds)
        writer.write(state.time.graceStartMilliseconds)
        writer.write(state.time.graceMilliseconds)
        writer.write(state.digest.value)
        writer.write(state.highestForgottenTerm)
        state.deletions.write(to: &writer)
        state.access.write(to: &writer)
        if state.layout >= 10 { writer.write(state.jobs.value, layout: state.layout) }
        if state.layout >= 11 { state.forcedHolders.value.write(to: &writer) }
        writer.write(UInt32(state.primitives.count))
        var names = NameNumbers()
        for (name, primitive) in state.primitives {
            names.reset()
            write(primitive.value, name, &names, to: &writer)
        }
        if hasLeases { state.writeLeases(to: &writer) }
        if state.layout >= 8 { state.writeKeys(to: &writer) }
        writer.isCompact = false
        writer.write(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    private var hasLeases: Bool { state.layout >= 7 }
    private var hasSlots: Bool { state.layout >= 8 }
    private var hasModes: Bool { state.layout >= 9 }

    private func write(
        _ primitive: Primitive, _ name: PrimitiveName, _ names: inout NameNumbers,
        to writer: inout ByteWriter
    ) {
        writer.write(name)
        if hasSlots { writer.write(primitive.extras != nil) }
        writer.write(primitive.latch, &names)
        if let extras = primitive.extras?.value {
            writer.write(UInt16(extras.slotCount))
            writer.write(extras.intervalEndMilliseconds)
            writer.write(UInt32(primitive.queue.holderCount))
            for (slot, _) in primitive.queue.holders { writer.write(UInt16(slot)) }
        }
        for (position, participant) in primitive.queue.map({ $0 }).enumerated() {
            writer.write(participant.session)
            guard hasLeases else { continue }
            writer.write(participant.key.requestID)
            guard participant.key.isOfLease else { continue }
            writer.write(participant.key.owner)
            // The value of slot 0 is in the state of the latch.
            if position > 0 || primitive.queue.holder == nil {
                writer.write(participant.value, &names)
            }
            if primitive.extras != nil { writer.write(participant.intervalMilliseconds) }
            if hasModes { writer.write(modeOf: participant, isRevised: state.isRevised) }
        }
        if hasLeases { writer.write(primitive.changedAt) }
        writer.write(primitive.ring.newestNumber)
        writer.write(UInt32(primitive.ring.events.count))
        for event in primitive.ring.events {
            writer.write(event.index)
            writer.write(event.state, &names)
        }
        writer.write(primitive.firstSlot.ledger, primitive.terms(of: 0), state.layout, &names)
        if let slots = primitive.extras?.value.slots {
            writer.write(UInt32(slots.count))
            for (number, slot) in slots {
                writer.write(slot.term)
                writer.write(slot.fencingToken)
                writer.write(slot.ledger, primitive.terms(of: number), state.layout, &names)
            }
            if hasModes {
                primitive.extras?.value.writeModes(
                    to: &writer, primitive.queue, layout: state.layout)
            }
        }
        writer.write(primitive.unusedSinceMilliseconds ?? 0)
        writer.write(UInt32(primitive.sessions.count))
        for id in primitive.sessions {
            guard let session = state.sessions[id] else {
                preconditionFailure("every session of a primitive is open")
            }
            writer.write(id)
            writer.write(session, hasBriefCommands: hasLeases, &names)
        }
    }
}

extension LatchMachine {
    /// The current state, for encoding on another thread. Takes constant time.
    package func snapshotImage() -> SnapshotImage {
        SnapshotImage(state: state)
    }

    /// The state as bytes. Takes time in proportion to the state; see ``snapshotImage()``.
    package func encodeSnapshot() -> [UInt8] {
        snapshotImage().encoded()
    }

    /// A digest of the whole state, for tests and manual checks. Takes time in proportion to the
    /// state.
    package func fullDigest() -> UInt64 {
        var digest = RollingDigest()
        encodeSnapshot().withUnsafeBytes { digest.write($0) }
        return digest.value
    }
}

extension ByteWriter {
    mutating func write(_ ranges: [VoidRange]) {
        write(UInt32(ranges.count))
        for range in ranges {
            write(range.first)
            write(range.last)
        }
    }

    fileprivate mutating func write(_ text: String, _ names: inout NameNumbers) {
        let (number, isNew) = names.number(of: text)
        write(number)
        if isNew { write(text) }
    }

    fileprivate mutating func write(_ latch: LatchState, _ names: inout NameNumbers) {
        write(latch.term)
        write(latch.fencingToken)
        // In a pause, an empty name stands before waiters that have no holder.
        let isVacant: Bool = latch.holder == nil && !latch.participants.isEmpty
        write(UInt32(latch.participants.count + (isVacant ? 1 : 0)))
        if isVacant { write("", &names) }
        for participant in latch.participants { write(participant, &names) }
        write(latch.value, &names)
    }

    fileprivate mutating func write(
        _ ledger: Ledger, _ records: [TermRecord], _ layout: UInt16, _ names: inout NameNumbers
    ) {
        write(ledger.idleSinceMilliseconds)
        write(ledger.believedUntilMilliseconds)
        write(UInt32(records.count))
        for record in records {
            write(record.holder, &names)
            write(record)
            write(record.chain)
            guard layout >= 8 else { continue }
            write(record.exitStatus != nil)
            if let exitStatus = record.exitStatus { write(exitStatus) }
            if layout >= 9 { write(record.marks) }
            if layout >= 10, record.ended != nil { write(record.drains) }
        }
    }

    fileprivate mutating func write(
        _ session: Session, hasBriefCommands: Bool, _ names: inout NameNumbers
    ) {
        write(session.owner, &names)
        write(session.timeoutMilliseconds)
        write(session.deadlineMilliseconds)
        write(session.lastRequestID)
        write(session.acknowledgedRequestID)
        write(UInt32(session.answers.count))
        for answer in session.answers {
            write(answer.requestID)
            write(answer.command, &names)
            write(answer.result, &names)
        }
        write(UInt32(session.early.count))
        for command in session.early {
            write(command.requestID)
            write(command.command, &names)
            if hasBriefCommands { write(command.isBrief) }
        }
        write(UInt32(session.streams.count))
        for stream in session.streams {
            write(stream.id)
            write(stream.openIndex)
            write(stream.baseEvent)
            write(stream.hasInitial)
            write(stream.acknowledgedResponseID)
        }
        write(session.voids)
    }

    private mutating func write(_ command: SessionCommand, _ names: inout NameNumbers) {
        let parts = command.parts
        write(parts.code)
        write(parts.number)
        write(parts.text, &names)
    }

    private mutating func write(_ result: CommandResult, _ names: inout NameNumbers) {
        switch result {
        case .latched(let state, let index):
            write(SnapshotLayout.Result.latched.rawValue)
            write(index)
            write(state, &names)
        case .applied(let index):
            write(SnapshotLayout.Result.applied.rawValue)
            write(index)
        case .refused(let rejection):
            write(SnapshotLayout.Result.refused.rawValue)
            write(rejection.parts.code)
            write(rejection.parts.text, &names)
        }
    }
}
