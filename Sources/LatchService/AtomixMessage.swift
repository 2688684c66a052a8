import GRPCEdge
import LatchAPI
import LatchServiceSupport
import SwiftProtobuf

/// A request of a stock Atomix client. Go does not check texts, so they may contain any bytes, but
/// SwiftProtobuf accepts only UTF-8.
protocol AtomixMessage: SwiftProtobuf.Message {
    /// The positions of the texts in the message.
    static var texts: [TextField] { get }
}

/// The position of a text in a message.
struct TextField {
    /// The name for error messages.
    let name: String
    /// The field numbers that lead to the text, from the outside in.
    let path: [UInt64]
}

extension Call {
    /// Decodes the request of a call, even if some texts are not UTF-8.
    ///
    /// - Returns: The request, and the names of the texts that are not UTF-8. Each byte of such a
    ///   text is replaced by "?". Nil after an INVALID_ARGUMENT if the bytes are no such message.
    func decodeMending<Request: AtomixMessage>(
        _ type: Request.Type, from bytes: UnsafeRawBufferPointer
    ) -> (request: Request, notText: Set<String>)? {
        guard !bytes.hasTooManyEntries else { return decode(type, from: bytes).map { ($0, []) } }
        if let request = try? Request(serializedBytes: bytes.bytes) { return (request, []) }
        var message: [UInt8] = Array(bytes)
        return message.withUnsafeMutableBytes { message in
            let mended = mend(Request.texts.map { ($0.name, $0.path[...]) }, in: message)
            return decode(type, from: UnsafeRawBufferPointer(message)).map { ($0, mended) }
        }
    }
}

/// Replaces the bytes of texts that are not UTF-8 by "?", and returns the texts' names.
private func mend(
    _ texts: [(name: String, path: ArraySlice<UInt64>)], in message: UnsafeMutableRawBufferPointer
) -> Set<String> {
    var mended: Set<String> = []
    var reader = WireReader(UnsafeRawBufferPointer(message))
    while let field = try? reader.read() {
        switch field {
        case .number: break
        case .bytes(let number, let bytes), .fixed(let number, let bytes):
            let value = UnsafeMutableRawBufferPointer(mutating: bytes)
            let inside = texts.filter { $0.path.first == number }
                .map { (name: $0.name, path: $0.path.dropFirst()) }
            guard let text = inside.first(where: \.path.isEmpty) else {
                if !inside.isEmpty { mended.formUnion(mend(inside, in: value)) }
                continue
            }
            guard String(validating: bytes, as: UTF8.self) == nil else { continue }
            value.initializeMemory(as: UInt8.self, repeating: UInt8(ascii: "?"))
            mended.insert(text.name)
        }
    }
    return mended
}
