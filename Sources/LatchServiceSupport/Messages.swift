package import GRPCEdge
package import SwiftProtobuf

extension FramedMessage {
    /// - Throws: `BinaryEncodingError` if the message is larger than 2 GiB.
    package init(_ message: some SwiftProtobuf.Message) throws {
        self.init(prefixing: try message.serializedBytes())
    }
}

/// The bytes of a request are not the message that its method takes.
package struct WrongRequest: Error {
    package let text: String
}

extension SwiftProtobuf.Message {
    package init(decoding bytes: UnsafeRawBufferPointer) throws(WrongRequest) {
        do { try self.init(serializedBytes: bytes.bytes) } catch {
            throw WrongRequest(text: "the request is not a \(Self.protoMessageName): \(error)")
        }
    }
}
