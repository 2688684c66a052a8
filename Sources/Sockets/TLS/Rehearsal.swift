import CLatchOpenSSL

/// A handshake of some credentials with themselves. It finds the certificates that are sound, and
/// still fail in every connection.
package struct Rehearsal: Sendable {
    /// The reason why nobody would connect to their owner.
    package private(set) var asListener: TLSFailure?
    /// The reason why no node would accept a connection of their owner.
    package private(set) var asDialler: TLSFailure?

    package init(_ credentials: Credentials) throws(TLSFailure) {
        let dialler: Owned = try Owned(SSL_new(credentials.context.pointer), SSL_free)
        let listener: Owned = try Owned(SSL_new(credentials.context.pointer), SSL_free)
        var (one, other): (OpaquePointer?, OpaquePointer?) = (nil, nil)
        guard BIO_new_bio_pair(&one, 1 << 20, &other, 1 << 20) == 1 else { throw .newest }
        SSL_set_bio(dialler.pointer, one, one)
        SSL_set_bio(listener.pointer, other, other)
        SSL_set_connect_state(dialler.pointer)
        SSL_set_accept_state(listener.pointer)
        // Each side notes its objection and goes on, so one handshake judges both uses.
        for side in [dialler, listener] {
            SSL_set_verify(side.pointer, SSL_VERIFY_PEER) { _, _ in 1 }
        }
        for side in [dialler, listener, dialler, listener, dialler, listener] {
            ERR_clear_error()
            let result: Int32 = SSL_do_handshake(side.pointer)
            guard result != 1, SSL_get_error(side.pointer, result) != SSL_ERROR_WANT_READ else {
                continue
            }
            asListener = Self.breakdown
            asDialler = asListener
            return
        }
        asListener = Self.objection(of: dialler, to: "accept", "serverAuth")
        asDialler = Self.objection(of: listener, to: "open", "clientAuth")
    }

    private static var breakdown: TLSFailure {
        ERR_GET_REASON(ERR_peek_error()) == SSL_R_EXCESSIVE_MESSAGE_SIZE
            ? TLSFailure(
                "tls.crt is too large: nodes take \(Credentials.largestChain >> 10) KiB of certificates"
            )
            : TLSFailure(
                "tls.key does not work with TLS 1.3 (\(TLSFailure.newest)); \(TLSFailure.keys)")
    }

    private static func objection(of judge: Owned, to verb: String, _ use: String) -> TLSFailure? {
        let result: Int32 = Int32(truncatingIfNeeded: SSL_get_verify_result(judge.pointer))
        guard result != X509_V_OK else { return nil }
        guard result == X509_V_ERR_INVALID_PURPOSE else {
            return TLSFailure("tls.crt: \(TLSFailure.words(forVerification: result))")
        }
        return TLSFailure(
            """
            tls.crt may not \(verb) connections: it and its CAs must allow \(use) \
            (extendedKeyUsage), and it must allow digitalSignature (keyUsage)
            """)
    }
}
