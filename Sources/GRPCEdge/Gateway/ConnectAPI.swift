/// An API whose unary methods also take the Connect protocol, and whose failures say whether a
/// repetition is safe.
///
/// Its methods read and write JSON themselves if ``Call/speaksJSON`` is set.
package final class ConnectAPI: Sendable {
    package typealias Trailers = [(name: String, value: String)]

    /// The beginning of all its paths.
    let prefix: String
    /// Returns the trailers that invite a repetition, after the server itself has ended a call.
    let retryHint: @Sendable (GRPCStatusCode) -> Trailers
    /// Completes the trailers of a failure, and returns the JSON object of its detail.
    let detail: @Sendable (GRPCStatusCode, inout Trailers) -> String
    /// The name of the unary method that does the work of a streaming one, by the path of that.
    let unaryTwins: [String: String]

    package init(
        prefix: String, unaryTwins: [String: String],
        retryHint: @escaping @Sendable (GRPCStatusCode) -> Trailers,
        detail: @escaping @Sendable (GRPCStatusCode, inout Trailers) -> String
    ) {
        self.prefix = prefix
        self.unaryTwins = unaryTwins
        self.retryHint = retryHint
        self.detail = detail
    }
}

extension Method {
    /// Returns the failure for a request that had no effect, and that may succeed later.
    func postponement(_ code: GRPCStatusCode, _ message: String) -> GRPCStatusFailure {
        GRPCStatusFailure(code, message, trailers: connect?.retryHint(code) ?? [])
    }
}
