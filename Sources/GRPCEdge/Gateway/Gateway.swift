/// The paths on which a server takes plain HTTP with JSON, in the form of grpc-gateway.
///
/// Such a request becomes a `Call` of an ordinary `Method`, which does not notice the difference.
package struct Gateway: Sendable {
    /// Turns a JSON object into a message, or the other way round. The description of an error
    /// goes to the client.
    package typealias Conversion = @Sendable (UnsafeRawBufferPointer) throws -> [UInt8]

    /// The meaning of a path.
    package enum Route: Sendable {
        /// A POST calls the method with this gRPC path.
        case method(String, request: Conversion, response: Conversion)
        /// A GET gets this JSON, whoever asks. The status is 503 unless `isWell`.
        case page(String, isWell: Bool)
    }

    let route: @Sendable (_ path: String) -> Route?
    let isOwnHost: @Sendable (_ name: String) -> Bool

    /// - Parameter isOwnHost: Whether the operator has given the server this host name.
    package init(
        route: @escaping @Sendable (_ path: String) -> Route?,
        isOwnHost: @escaping @Sendable (_ name: String) -> Bool
    ) {
        self.route = route
        self.isOwnHost = isOwnHost
    }
}
