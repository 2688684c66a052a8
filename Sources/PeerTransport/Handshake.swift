package import LatchCoding
package import NIOCore
package import RaftCore

/// The kind of a connection. It decides which frames the connection carries.
package enum ConnectionKind: UInt8, Hashable, Sendable, CustomStringConvertible {
    /// All frames except snapshot chunks.
    case main = 1
    /// Only snapshot chunks, so that they never delay a heartbeat (N20).
    case snapshot = 2

    package var description: String {
        switch self {
        case .main: "main"
        case .snapshot: "snapshot"
        }
    }
}

/// The dialler's first frame: its identity, the server it wants, and its protocol versions.
package struct Hello: Hashable, Sendable {
    /// "LTCHPEER". Bytes of another protocol fail here with a clear reason.
    package static let magic: UInt64 = 0x4C54_4348_5045_4552

    package var protocolVersions: ClosedRange<UInt16>
    package var clusterID: UInt64
    package var clusterName: String
    package var sender: ServerID
    package var receiver: ServerID
    package var memberDigest: UInt64
    /// The random number of the sender's data directory. 0 if there is none.
    package var disk: UInt64 = 0
    /// The newest level that the sender knows.
    package var level = ClusterConfiguration.newestLevel
    package var kind: ConnectionKind
    /// The dialler's link timeout. It sends a ping every quarter of this time, and the listener
    /// waits at least this long. 0 in a visit.
    package var linkTimeoutMilliseconds: UInt32
    /// A random number. With the listener's nonce, it binds the checksums to this connection (N22).
    /// Its high half is the number of the sender's process.
    package var nonce: UInt64
}

/// The listener's answer if it accepts the connection.
package struct Welcome: Hashable, Sendable {
    package var protocolVersion: UInt16
    package var sender: ServerID
    /// The newest level that the sender knows.
    package var level = ClusterConfiguration.newestLevel
    /// The nonce of the Hello. It shows that this Welcome answers that Hello and not an older one.
    package var echoedNonce: UInt64
    package var nonce: UInt64
}

/// The listener's answer if it refuses the connection. The connection closes after it.
package struct HandshakeRefusal: Hashable, Sendable {
    /// The reason. The numbers are part of the protocol.
    package enum Code: UInt8, Hashable, Sendable, CaseIterable {
        case notAHello = 1
        case noCommonVersion = 2
        case wrongCluster = 3
        case wrongReceiver = 4
        case claimsOwnID = 5
        case removed = 6
        case memberDigestDiffers = 7
        case notCertified = 8
        case outlived = 9
        case otherDisk = 10
        case outdated = 11
        case twin = 12
    }
    package var code: Code
    /// The message for the log: it says what differs, with the values of both sides.
    package var text: String
}

extension Hello {
    package func write(to buffer: inout ByteBuffer) {
        var seal = FrameSeal.unbound
        // The frame always fits: `PeerTransport.Configuration` limits the length of its texts.
        _ = buffer.writeFrame(.hello, seal: &seal) { body in
            body.writeInteger(Hello.magic)
            body.writeInteger(protocolVersions.lowerBound)
            body.writeInteger(protocolVersions.upperBound)
            body.writeInteger(clusterID)
            body.writeInteger(sender.rawValue)
            body.writeInteger(receiver.rawValue)
            body.writeInteger(memberDigest)
            body.writeInteger(disk)
            body.writeInteger(level)
            body.writeInteger(kind.rawValue)
            body.writeInteger(linkTimeoutMilliseconds)
            body.writeInteger(nonce)
            body.writeText(clusterName)
        }
    }

    package static func decode(from reader: inout ByteReader) throws(DecodingFailure) -> Hello {
        guard try reader.read(UInt64.self, "hello.magic") == magic else {
            throw .invalid(field: "hello.magic", reason: "these bytes are no latchd peer's")
        }
        let lowest = try reader.read(UInt16.self, "hello.minimumVersion")
        let highest = try reader.read(UInt16.self, "hello.maximumVersion")
        guard lowest <= highest else {
            throw .invalid(field: "hello.versions", reason: "\(lowest) is over \(highest)")
        }
        let clusterID = try reader.read(UInt64.self, "hello.clusterID")
        let sender = try reader.readServerID("hello.sender")
        let receiver = try reader.readServerID("hello.receiver")
        let memberDigest = try reader.read(UInt64.self, "hello.memberDigest")
        let disk = try reader.read(UInt64.self, "hello.disk")
        let level = try reader.read(UInt8.self, "hello.level")
        let code = try reader.read(UInt8.self, "hello.kind")
        guard let kind = ConnectionKind(rawValue: code) else {
            throw .invalid(field: "hello.kind", reason: "\(code) is no kind of connection")
        }
        let linkTimeout = try reader.read(UInt32.self, "hello.linkTimeout")
        let nonce = try reader.read(UInt64.self, "hello.nonce")
        return Hello(
            protocolVersions: lowest...highest, clusterID: clusterID,
            clusterName: try reader.readText("hello.clusterName"), sender: sender,
            receiver: receiver, memberDigest: memberDigest, disk: disk, level: level, kind: kind,
            linkTimeoutMilliseconds: linkTimeout, nonce: nonce)
    }
}

extension Welcome {
    package func write(to buffer: inout ByteBuffer) {
        var seal = FrameSeal.unbound
        _ = buffer.writeFrame(.welcome, seal: &seal) { body in
            body.writeInteger(protocolVersion)
            body.writeInteger(sender.rawValue)
            body.writeInteger(level)
            body.writeInteger(echoedNonce)
            body.writeInteger(nonce)
        }
    }

    package static func decode(from reader: inout ByteReader) throws(DecodingFailure) -> Welcome {
        Welcome(
            protocolVersion: try reader.read(UInt16.self, "welcome.version"),
            sender: try reader.readServerID("welcome.sender"),
            level: try reader.read(UInt8.self, "welcome.level"),
            echoedNonce: try reader.read(UInt64.self, "welcome.echoedNonce"),
            nonce: try reader.read(UInt64.self, "welcome.nonce"))
    }
}

extension HandshakeRefusal {
    package func write(to buffer: inout ByteBuffer) {
        var seal = FrameSeal.unbound
        _ = buffer.writeFrame(.refusal, seal: &seal) { body in
            body.writeInteger(code.rawValue)
            body.writeText(text)
        }
    }

    package static func decode(from reader: inout ByteReader) throws(DecodingFailure)
        -> HandshakeRefusal
    {
        let number = try reader.read(UInt8.self, "refusal.code")
        guard let code = Code(rawValue: number) else {
            throw .invalid(field: "refusal.code", reason: "\(number) is not a reason")
        }
        return HandshakeRefusal(code: code, text: try reader.readText("refusal.text"))
    }
}

extension ByteBuffer {
    /// Writes a 32-bit count and UTF-8, cut to ``WireLimits/textBytes``.
    mutating func writeText(_ text: String) {
        writeBlob([UInt8](text.prefixOfUTF8(bytes: WireLimits.textBytes).utf8))
    }
}

extension ByteReader {
    /// Reads text for the log. Control characters become "?".
    mutating func readText(_ field: StaticString) throws(DecodingFailure) -> String {
        let text = try readString(field, limit: WireLimits.textBytes)
        return String(
            String.UnicodeScalarView(
                text.unicodeScalars.map { scalar in
                    switch scalar.properties.generalCategory {
                    case .control, .format, .lineSeparator, .paragraphSeparator: "?"
                    // default: open set
                    default: scalar
                    }
                }))
    }
}

extension String {
    /// Returns the longest prefix of whole characters that takes at most `bytes` bytes of UTF-8.
    package func prefixOfUTF8(bytes: Int) -> Substring {
        var prefix = self[...]
        while prefix.utf8.count > bytes { prefix = prefix.dropLast() }
        return prefix
    }
}
