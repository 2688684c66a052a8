package import LatchCoding

/// A command with its attributes. In the bytes, each attribute is a code before the command.
package struct CommandEnvelope: Hashable, Sendable {
    package var command: Command
    /// Only commands that need the name have it: those that open a session, those of operators, and
    /// those for a session that the accepting node did not know.
    package var caller: String?
    /// The slot of the grant that a hand-over or a publication names by its token.
    package var slot: Int
    /// Whether the work of the entry has a limit. The effect is the same if the work fits.
    /// Otherwise a lease ends and keeps its acquisitions, and a latch only closes to newcomers,
    /// until ``Command/sweep`` comes to them.
    package var isPortioned: Bool = false
    /// Whether the rules of level 5 hold from this entry on. They change the effects of older
    /// commands, so a node marks every command until it has applied a marked one.
    package var beginsLevel5: Bool = false

    package init(_ command: Command, caller: String? = nil, slot: Int = 0) {
        self.command = command
        self.caller = caller
        self.slot = slot
    }

    package static func by(_ caller: String, _ command: Command) -> Self {
        Self(command, caller: caller)
    }

    /// The same command in portions, if its work can be long.
    package var portioned: Self {
        var envelope: Self = self
        envelope.isPortioned = command.mayTakeLong
        return envelope
    }

    /// See ``Command/level``.
    package var level: UInt8 {
        max(command.level, beginsLevel5 ? 5 : isPortioned ? 3 : slot != 0 ? 2 : 1)
    }

    /// See ``Command/layout``.
    var layout: UInt16 {
        max(command.layout, beginsLevel5 ? 11 : isPortioned ? 9 : slot != 0 ? 8 : 6)
    }

    // MARK: Bytes

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(reservingCapacity: 128)
        write(to: &writer)
        return writer.bytes
    }

    /// Reads the output of ``encoded()``.
    ///
    /// - Throws: If the bytes are anything else: too short, too long, or with a name over its
    ///   limit.
    package init(decoding bytes: [UInt8]) throws(DecodingFailure) {
        self = try ByteReader.withReader(over: bytes) { reader throws(DecodingFailure) in
            try Self(from: &reader)
        }
    }

    func write(to sink: inout some FieldSink) {
        if beginsLevel5 { sink.write(CommandCode.atLevel5.rawValue) }
        if let caller {
            sink.write(CommandCode.by.rawValue)
            sink.write(caller)
        }
        if slot != 0 {
            sink.write(CommandCode.inSlot.rawValue)
            sink.write(UInt16(clamping: slot))
        }
        if isPortioned { sink.write(CommandCode.inPortions.rawValue) }
        command.write(to: &sink)
    }

    init(from reader: inout ByteReader) throws(DecodingFailure) {
        var code: UInt8 = try reader.read(UInt8.self, "command code")
        beginsLevel5 = code == CommandCode.atLevel5.rawValue
        if beginsLevel5 { code = try reader.read(UInt8.self, "command code") }
        if code == CommandCode.by.rawValue {
            caller = try reader.readName("caller")
            code = try reader.read(UInt8.self, "command code")
        }
        let hasSlot: Bool = code == CommandCode.inSlot.rawValue
        slot = hasSlot ? Int(try reader.read(UInt16.self, "slot")) : 0
        let hasPortions: Bool = code == CommandCode.inPortions.rawValue
        if hasSlot || hasPortions { code = try reader.read(UInt8.self, "command code") }
        command = try Command(code: code, from: &reader)
        isPortioned = hasPortions
        guard !hasSlot || (1..<Limits.slotsPerLatch).contains(slot) && command.namesGrant else {
            throw .invalid(field: "slot", reason: "\(slot) does not fit its command")
        }
        guard !isPortioned || command.mayTakeLong else {
            throw .invalid(field: "portions", reason: "their command has none")
        }
    }
}
