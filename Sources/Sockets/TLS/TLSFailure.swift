import CLatchOpenSSL

/// The reason why a certificate or a connection cannot be used, as a text for the user.
package struct TLSFailure: Error, Equatable, CustomStringConvertible {
    package let description: String
    /// Whether the next connection may work with the same files on both sides.
    package let mayPass: Bool

    package init(_ description: String, mayPass: Bool = false) {
        self.description = printableLine(description)
        self.mayPass = mayPass
    }

    /// The advice for a key that does not work.
    static let keys: String = "use a key of P-256, P-384, Ed25519, or RSA with at least 2,048 bits"

    /// Describes the newest error of OpenSSL in this thread.
    package static var newest: TLSFailure { TLSFailure(words(for: ERR_peek_last_error())) }

    private static func words(for code: UInt) -> String {
        ERR_reason_error_string(code).map { String(cString: $0) } ?? "OpenSSL error \(code)"
    }

    /// Explains the result of a verification.
    ///
    /// - Parameter name: The certificate at fault.
    static func words(forVerification result: Int32, of name: String = "it") -> String {
        guard !lacksAuthority(result) else { return "no CA in ca.crt has signed it" }
        let words: String = String(cString: X509_verify_cert_error_string(Int(result)))
        return switch result {
        case X509_V_ERR_CERT_HAS_EXPIRED: "\(name) has expired"
        case X509_V_ERR_CERT_NOT_YET_VALID: "\(name) is not valid yet; are the clocks right?"
        // default: open set
        default: name == "it" ? words : "\(name): \(words)"
        }
    }

    /// Whether a verification has found no way to a trusted authority.
    static func lacksAuthority(_ result: Int32) -> Bool {
        [
            X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT,
            X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT, X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN,
            X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, X509_V_ERR_CERT_SIGNATURE_FAILURE,
        ].contains(result)
    }

    /// Returns the name of the certificate in a chain whose dates a verification has refused.
    private static func culprit(of result: Int32, in chain: [OpaquePointer]) -> String {
        let place: Int? = chain.firstIndex { certificate in
            result == X509_V_ERR_CERT_HAS_EXPIRED && remainingSeconds(of: certificate) <= 0
                || result == X509_V_ERR_CERT_NOT_YET_VALID
                    && X509_cmp_current_time(X509_get0_notBefore(certificate)) > 0
        }
        guard let place, place > 0 else { return "it" }
        return authorityName(chain[place])
    }

    /// Explains why `ssl` has just failed.
    init(of ssl: OpaquePointer) {
        let verification = Int32(truncatingIfNeeded: SSL_get_verify_result(ssl))
        guard verification == X509_V_OK else {
            let chain: [OpaquePointer] = certificates(in: SSL_get0_verified_chain(ssl))
            let words: String = Self.words(
                forVerification: verification, of: Self.culprit(of: verification, in: chain))
            self.init("its certificate is refused: \(words)")
            return
        }
        let code = ERR_peek_error()
        // OpenSSL reports an alert of the other side as its number and 1,000.
        switch Int32(ERR_GET_REASON(code)) - SSL_AD_REASON_OFFSET {
        case SSL3_AD_CERTIFICATE_EXPIRED:
            let isOwn: Bool = SSL_get_certificate(ssl).map(remainingSeconds) ?? 0 <= 0
            self.init(
                "it refuses our certificate: \(isOwn ? "it" : "a CA above it") has expired")
        case TLS1_AD_UNKNOWN_CA:
            self.init("it refuses our certificate: no CA that it trusts has signed it")
        case SSL3_AD_BAD_CERTIFICATE, SSL3_AD_UNSUPPORTED_CERTIFICATE, SSL3_AD_CERTIFICATE_UNKNOWN:
            self.init("it refuses our certificate")
        case TLS1_AD_PROTOCOL_VERSION: self.init("it does not speak TLS 1.3")
        // default: open set
        default: self.init("TLS failed: \(Self.words(for: code))", mayPass: true)
        }
    }
}

/// Owns an object of OpenSSL.
///
/// Give it a name while you use its pointer: Swift keeps a named object alive during a call, but
/// not a temporary one.
///
/// OpenSSL counts references atomically, and nobody changes an object after its creation.
package final class Owned: @unchecked Sendable {
    package let pointer: OpaquePointer
    private let free: (OpaquePointer?) -> Void

    package init(_ pointer: OpaquePointer?, _ free: @escaping (OpaquePointer?) -> Void)
        throws(TLSFailure)
    {
        guard let pointer else { throw .newest }
        self.pointer = pointer
        self.free = free
    }

    deinit { free(pointer) }
}
