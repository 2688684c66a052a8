/// The gRPC status codes with their numbers on the wire.
package enum GRPCStatusCode: Int, Sendable, CaseIterable {
    case ok = 0
    case cancelled
    case unknown
    case invalidArgument
    case deadlineExceeded
    case notFound
    case alreadyExists
    case permissionDenied
    case resourceExhausted
    case failedPrecondition
    case aborted
    case outOfRange
    case unimplemented
    case internalError = 13
    case unavailable = 14
    case dataLoss
    case unauthenticated
}

/// The result of a call: a code, and a message for the user.
package struct GRPCStatus: Sendable {
    /// The code, on which the client's program decides.
    package var code: GRPCStatusCode
    /// The message for the user. It may be any Unicode text, and is percent-encoded on the wire.
    package var message: String

    package init(_ code: GRPCStatusCode, _ message: String = "") {
        self.code = code
        self.message = message
    }

    package static let ok = GRPCStatus(.ok)
}
