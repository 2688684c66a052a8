import Sockets

/// One method of a service, registered by its path "/package.Service/Method".
///
/// One "*" in the path stands for any text. The first method that fits a path gets the call.
package final class Method: Sendable {
    /// The number of messages in each direction.
    package enum Kind: Sendable {
        /// One message each way.
        case unary
        /// One message from the client, any number from the server.
        case serverStreaming
        /// Any number of messages each way.
        case bidirectional
    }

    /// The callers that a server with certificates serves.
    package enum Access: Sendable {
        case everybody
        /// Clients and nodes.
        case certified
        case clients
    }

    /// Handles a call. Runs on the call's loop and must not block.
    ///
    /// For `unary` and `serverStreaming` it runs once, with the bytes of the request message. They
    /// are valid only until it returns. For `bidirectional` it runs when the call opens, with an
    /// empty buffer, and sets `Call.onMessage` and `Call.onHalfClose`.
    package typealias Handler = @Sendable (Call, UnsafeRawBufferPointer) -> Void

    /// Ends a call whose request is too large, with the service's own answer.
    ///
    /// It gets the status that the server would send, and the first bytes of the message, if any.
    package typealias Refusal = @Sendable (Call, GRPCStatus, UnsafeRawBufferPointer) -> Void

    /// The path, as in the `:path` header.
    package let path: String
    package let kind: Kind
    private let access: Access
    /// Whether clients repeat the call after UNAVAILABLE, and give up after RESOURCE_EXHAUSTED. The
    /// server then tells of its own limits with the first.
    let isResumable: Bool
    /// Whether a call with one request starts as soon as that is complete, as in servers in Go.
    /// The client need not end its stream, and further bytes are ignored.
    let startsAtFirstMessage: Bool
    /// Nil if the method takes only gRPC at its path.
    package let connect: ConnectAPI?
    let handler: Handler
    /// Nil: the server sends its own status.
    let refusal: Refusal?
    private let pathBytes: [UInt8]
    private let wildcard: Int?

    package init(
        _ path: String, kind: Kind, for access: Access = .clients, isResumable: Bool = false,
        startsAtFirstMessage: Bool = false, connect: ConnectAPI? = nil, refusal: Refusal? = nil,
        handler: @escaping Handler
    ) {
        self.path = path
        self.kind = kind
        self.access = access
        self.isResumable = isResumable
        self.startsAtFirstMessage = startsAtFirstMessage
        self.connect = connect
        self.handler = handler
        self.refusal = refusal
        pathBytes = Array(path.utf8)
        wildcard = pathBytes.firstIndex(of: UInt8(ascii: "*"))
    }

    /// The code for a call that the server has no room for.
    var overload: GRPCStatusCode { isResumable ? .unavailable : .resourceExhausted }

    /// Returns the answer to a caller that may not call this method, or nil if it may.
    func refusal(to caller: Caller) -> GRPCStatus? {
        switch (access, caller) {
        case (.everybody, _), (_, .unchecked), (.certified, .known): return nil
        case (.clients, .known(let identity)):
            if case .client = identity.role { return nil }
            return GRPCStatus(
                .permissionDenied, "the certificate of a node may only ask for the status")
        case (_, .plaintext):
            return GRPCStatus(
                .unauthenticated,
                "this cluster wants TLS with a certificate: latchctl --tls DIRECTORY")
        case (_, .nobody(let reason)):
            return GRPCStatus(
                .unauthenticated,
                "this cluster does not know its caller: \(reason). latchctl cert client NAME makes one"
            )
        }
    }

    /// Returns whether this method handles calls to `path`.
    func answers(_ path: UnsafeBufferPointer<UInt8>) -> Bool {
        guard let wildcard else {
            // The paths of a service differ at their ends.
            return pathBytes.count == path.count && pathBytes.last == path.last
                && pathBytes.withUnsafeBufferPointer { own in
                    own.indices.reduce(0) { $0 | (own[$1] ^ path[$1]) } == 0
                }
        }
        let tail = pathBytes[(wildcard + 1)...]
        return path.count >= wildcard + tail.count
            && path.starts(with: pathBytes[..<wildcard])
            && path.suffix(tail.count).elementsEqual(tail)
    }
}

/// The methods of a server. A search compares bytes and creates no String.
struct MethodTable: Sendable {
    let methods: [Method]

    /// Returns the position of the first method that handles calls to `path`.
    func index(of path: UnsafeBufferPointer<UInt8>) -> Int? {
        guard path.first == UInt8(ascii: "/") else {
            // Servers in Go do not need the first slash.
            return ([UInt8(ascii: "/")] + path).withUnsafeBufferPointer { index(of: $0) }
        }
        return methods.firstIndex { $0.answers(path) }
    }
}
