/// The header fields by which a request can name the server it wants.
///
/// The server refuses a request that names another server, before a service sees it. It accepts a
/// request without the fields.
package final class Addressee: Sendable {
    package typealias Check = @Sendable (UnsafeBufferPointer<UInt8>) -> Bool

    private let field: [UInt8]
    private let name: [UInt8]
    private let list: (field: [UInt8], entry: [UInt8])?
    private let token: (field: [UInt8], fits: Check)?
    /// The answer to a request that names another server.
    let refusal: GRPCStatusFailure

    /// - Parameters:
    ///   - field: the name of the header field, in lower case.
    ///   - name: the name of this server, as the field contains it.
    ///   - list: a second field, which lists servers with commas, and this server's entry.
    ///   - token: a third field, whose value the service judges unless it is empty.
    ///   - refusal: the answer to a request that names another server.
    package init(
        field: String, name: String, list: (field: String, entry: String)? = nil,
        token: (field: String, fits: Check)? = nil, refusal: GRPCStatus,
        trailers: [(name: String, value: String)]
    ) {
        self.field = Array(field.utf8)
        self.name = Array(name.utf8)
        self.list = list.map { (Array($0.field.utf8), Array($0.entry.utf8)) }
        self.token = token.map { (Array($0.field.utf8), $0.fits) }
        self.refusal = GRPCStatusFailure(refusal.code, refusal.message, trailers: trailers)
    }

    /// Returns whether this is one of the header fields and it names another server.
    func isOther(name: UnsafeBufferPointer<UInt8>, value: UnsafeBufferPointer<UInt8>) -> Bool {
        if let list, name.count == list.field.count, name.elementsEqual(list.field) {
            return !value.split(separator: UInt8(ascii: ",")).contains {
                $0.elementsEqual(list.entry)
            }
        }
        if name.count == token?.field.count, let token, name.elementsEqual(token.field) {
            return !value.isEmpty && !token.fits(value)
        }
        return name.count == field.count && name.elementsEqual(field)
            && !value.elementsEqual(self.name)
    }
}
