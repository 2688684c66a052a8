extension PrimitiveName {
    /// The namespace of the latches that show the keys of etcd's API.
    package static let keyNamespace: String = "etcd.v3"

    /// The latch whose name is these bytes.
    package init(key: ByteString) { self.init(namespace: Self.keyNamespace, name: key.text) }

    var isInKeyNamespace: Bool { namespace.hasSameBytes(as: Self.keyNamespace) }
}

/// The latch and the participant that show a key. They stay the same while the key lives.
///
/// A key that ends in `/` and the id of its lease queues in the latch that the rest names. Any
/// other key is a latch of its own.
final class Seat: Sendable {
    let latch: PrimitiveName
    let participant: String
    /// The lease under which the key was created.
    let firstLease: KeyLeaseID

    static let separator: UInt8 = UInt8(ascii: "/")
    /// The text of so many bytes is never cut, so no other bytes have the same text.
    static let bytesNeverCut: Int = Limits.nameBytes / 4

    init(_ key: ByteString, firstLease: KeyLeaseID) {
        self.firstLease = firstLease
        let hex = String(firstLease, radix: 16)
        if let slash = key.bytes.lastIndex(of: Self.separator), slash > 0,
            case let last = key.bytes[(slash + 1)...],
            last.elementsEqual(hex.utf8) || last.elementsEqual(String(firstLease).utf8)
        {
            latch = PrimitiveName(key: ByteString(Array(key.bytes[..<slash])))
            participant = key.text
        } else {
            latch = PrimitiveName(key: key)
            participant = "lease-" + hex
        }
    }
}

extension ByteString {
    private static let backslash: UInt8 = UInt8(ascii: "\\")

    /// The bytes as a name or a value of a latch.
    ///
    /// Control characters and the backslash become `\xNN`. So do all bytes above ASCII, unless the
    /// whole is UTF-8. A text that would be too long is cut, and ends in `\#` and a digest.
    var text: String {
        func isPlain(_ byte: UInt8) -> Bool {
            byte >= 0x20 && byte != 0x7F && byte != Self.backslash
        }
        if count <= Limits.nameBytes, bytes.allSatisfy({ isPlain($0) && $0 < 0x80 }) {
            return String(decoding: bytes, as: UTF8.self)
        }
        let isUTF8: Bool = String(validating: bytes, as: UTF8.self) != nil
        var escaped: [UInt8] = []
        for byte in bytes {
            if isPlain(byte), byte < 0x80 || isUTF8 {
                escaped.append(byte)
            } else {
                escaped += ((byte < 0x10 ? "\\x0" : "\\x") + String(byte, radix: 16)).utf8
            }
        }
        if escaped.count > Limits.nameBytes {
            var digest = RollingDigest()
            digest.writeBlob(bytes)
            let mark = Array(("\\#" + String(digest.value, radix: 16)).utf8)
            var end = Limits.nameBytes - mark.count
            // The cut must not divide a character.
            while escaped[end] & 0xC0 == 0x80 { end -= 1 }
            escaped = escaped[..<end] + mark
        }
        return String(decoding: escaped, as: UTF8.self)
    }

    /// The bytes that a name stands for. It reverses ``text``.
    init(unescaping name: some Collection<UInt8>) {
        var bytes: [UInt8] = []
        var rest = Array(name)[...]
        while let first = rest.first {
            if rest.count >= 4, rest.starts(with: "\\x".utf8),
                let byte = UInt8(
                    String(decoding: rest.dropFirst(2).prefix(2), as: UTF8.self), radix: 16)
            {
                bytes.append(byte)
                rest = rest.dropFirst(4)
            } else {
                bytes.append(first)
                rest = rest.dropFirst()
            }
        }
        self.init(bytes)
    }
}
