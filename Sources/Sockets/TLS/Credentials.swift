import COpenSSL

/// The certificate and key of this process, and the authorities that it trusts.
///
/// A value never changes. ``LiveCredentials`` makes a new one when the files change.
package final class Credentials: Sendable {
    /// The contents of a directory: `ca.crt`, `tls.crt` and `tls.key`, the names of a Kubernetes
    /// TLS secret.
    package struct Files: Equatable, Sendable {
        /// The certificates of the trusted authorities.
        package var authorities: [UInt8]
        /// The own certificate, and those by which older authorities vouch for its own.
        package var certificate: [UInt8]
        package var key: [UInt8]

        package init(authorities: [UInt8], certificate: [UInt8], key: [UInt8]) {
            self.authorities = authorities
            self.certificate = certificate
            self.key = key
        }

        /// Reads the three files of a directory.
        package init(directory: String) throws(TLSFailure) {
            func read(_ name: String) throws(TLSFailure) -> [UInt8] {
                do {
                    return try FileBytes.read(
                        "\(directory)/\(name)", atMost: 256 << 10, isRepeated: true)
                } catch {
                    throw TLSFailure("\(directory)/\(name) cannot be read: \(error.message)")
                }
            }
            authorities = try read("ca.crt")
            certificate = try read("tls.crt")
            key = try read("tls.key")
        }

        /// Writes the three files into a directory that exists. Only their owner may read the key.
        package func write(to directory: String) throws(TLSFailure) {
            func write(
                _ bytes: [UInt8], _ name: String, isSecret: Bool = false
            ) throws(TLSFailure) {
                do {
                    try FileBytes.write(bytes, to: "\(directory)/\(name)", isSecret: isSecret)
                } catch {
                    throw TLSFailure("\(directory)/\(name) cannot be written: \(error.message)")
                }
            }
            // The certificate comes last: a directory that has one is whole.
            try write(authorities, "ca.crt")
            try write(key, "tls.key", isSecret: true)
            try write(certificate, "tls.crt")
        }
    }

    /// The limit on the certificates that a stranger may send, in bytes.
    private static let largestChain = 16 << 10

    let context: Owned
    package let files: Files
    package let identity: PeerIdentity
    /// The number of the authority that has issued the certificate. See ``Authority/number``.
    package let authority: UInt64
    private let trusted: Set<[UInt8]>
    /// Whether an authority replaces another one, so that certificates of both are in use. The
    /// older one then vouches for the newer one's key.
    package let isRotating: Bool
    /// How many times an authority has left the files. Connections of an earlier epoch may stand on
    /// one that is no longer trusted.
    package let epoch: Int

    /// Checks that the files fit together, and that the certificate is valid now.
    ///
    /// - Parameter old: The credentials that these replace.
    package init(_ files: Files, replacing old: Credentials? = nil) throws(TLSFailure) {
        let authorities = try PEM.certificates(files.authorities, of: "ca.crt")
        let chain = try PEM.certificates(files.certificate, of: "tls.crt")
        let key = try PEM.key(files.key)
        let context = try Owned(SSL_CTX_new(TLS_method()), SSL_CTX_free)
        guard tls_restrict(context.pointer, Self.largestChain) == 1,
            SSL_CTX_use_certificate(context.pointer, chain[0].pointer) == 1
        else { throw .newest }
        guard X509_check_private_key(chain[0].pointer, key.pointer) == 1,
            SSL_CTX_use_PrivateKey(context.pointer, key.pointer) == 1
        else { throw TLSFailure("tls.key is not the key of tls.crt; copy both of them") }
        for certificate in chain.dropFirst() {
            guard tls_add_chain(context.pointer, certificate.pointer) == 1 else { throw .newest }
        }
        let store = SSL_CTX_get_cert_store(context.pointer)
        var trusted: Set<[UInt8]> = []
        for authority in authorities {
            guard X509_STORE_add_cert(store, authority.pointer) == 1 else { throw .newest }
            trusted.insert(try PEM.text(ofCertificate: authority))
        }
        guard let identity = PeerIdentity(certificate: chain[0].pointer) else {
            throw TLSFailure(
                "tls.crt names no node and no client; latchctl cert makes one that does")
        }
        let verification = tls_verify_own(context.pointer)
        guard verification == X509_V_OK else {
            throw TLSFailure("tls.crt: \(TLSFailure.words(forVerification: Int(verification)))")
        }
        self.context = context
        self.files = files
        self.identity = identity
        authority = tls_key_number(X509_get0_authority_key_id(chain[0].pointer))
        self.trusted = trusted
        let keys = Set(authorities.map { tls_key_number(X509_get0_subject_key_id($0.pointer)) })
        var isRotating = false
        for other in chain.dropFirst()
        where keys.contains(tls_key_number(X509_get0_subject_key_id(other.pointer))) {
            if try !trusted.contains(PEM.text(ofCertificate: other)) { isRotating = true }
        }
        self.isRotating = isRotating
        epoch = old.map { $0.epoch + ($0.trusted.isSubset(of: trusted) ? 0 : 1) } ?? 0
    }

    /// Returns a warning if everybody on the machine can read the key in a directory.
    package static func exposure(ofKeyIn directory: String) -> String? {
        let key = "\(directory)/tls.key"
        guard FileBytes.isPublic(key) else { return nil }
        return "everybody on this machine can read \(key), and then be its owner: chmod 600 \(key)."
    }

    /// The time until the certificate ends. Negative if it has ended.
    package var secondsLeft: Int {
        SSL_CTX_get0_certificate(context.pointer).map(remainingSeconds) ?? 0
    }
}

/// Returns the time until a certificate ends. Negative if it has ended.
func remainingSeconds(of certificate: OpaquePointer) -> Int {
    var (days, seconds): (Int32, Int32) = (0, 0)
    ASN1_TIME_diff(&days, &seconds, nil, X509_get0_notAfter(certificate))
    return Int(days) * 86_400 + Int(seconds)
}

extension PeerIdentity {
    /// Reads the identity of the first certificate of a text.
    package init?(certificate text: [UInt8]) {
        guard let first = try? PEM.certificates(text)[0] else { return nil }
        self.init(certificate: first.pointer)
    }

    /// Reads the identity of a certificate. Nil unless its only URI name is one.
    init?(certificate: OpaquePointer) {
        guard let name = uriName(of: certificate) else { return nil }
        self.init(name)
    }
}

/// Returns the URI name of a certificate, or nil unless it has exactly one.
func uriName(of certificate: OpaquePointer) -> String? {
    var name = [CChar](repeating: 0, count: 200)
    let length = tls_uri_name(certificate, &name, Int32(name.count))
    guard length > 0 else { return nil }
    return String(
        decoding: name.prefix(Int(length)).map(UInt8.init(bitPattern:)), as: UTF8.self)
}
