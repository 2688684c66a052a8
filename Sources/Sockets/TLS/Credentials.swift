import CLatchOpenSSL
import LatchFiles
import Synchronization

/// The certificate and key of this process, and the authorities that it trusts.
///
/// They never change. ``LiveCredentials`` makes a new value when the files change.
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

        /// Reads the three files of a directory. A key in `tls.crt` stands in for `tls.key`.
        package init(directory: String) throws(TLSFailure) {
            authorities = try Self.read("\(directory)/ca.crt")
            certificate = try Self.read("\(directory)/tls.crt")
            do {
                key = try Self.read("\(directory)/tls.key")
            } catch {
                guard PEM.hasKey(certificate) else { throw error }
                key = certificate
            }
        }

        /// Reads one file with certificates or a key.
        package static func read(_ path: String) throws(TLSFailure) -> [UInt8] {
            do {
                return try FileBytes.read(path, atMost: 256 << 10, isRepeated: true)
            } catch {
                throw TLSFailure("\(path) cannot be read: \(error.message)")
            }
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
    static let largestChain = 16 << 10
    /// Some clients come for a moment only, so an absent one counts for so long.
    static let memory: Duration = .seconds(900)
    /// The limit on the clients that a node names in one report.
    static let mostClients: Int = 20

    let context: Owned
    package let files: Files
    package let identity: PeerIdentity
    /// The number of the authority that has issued the certificate. See `Authority.number`.
    package let authority: UInt64
    private let trusted: Set<[UInt8]>
    let trust: Trust
    /// The ends that are near, of the certificates that clients have shown.
    private let clients: Mutex<[String: NotedEnds]> = Mutex([:])
    /// Whether an authority replaces another one, so that certificates of both are in use. The
    /// older one then vouches for the newer one's key.
    package let isRotating: Bool
    /// Whether `ca.crt` has both authorities of a rotation, whatever `tls.crt` has.
    package let trustsOldAuthority: Bool
    /// Equal for all who trust the same authorities. See `Trust.keys`.
    package let trustedAuthorities: [UInt64]
    /// How many times an authority has left the files. Connections of an earlier epoch may stand on
    /// one that is no longer trusted.
    package let epoch: Int

    /// Checks that the files fit together, and that the certificate is valid now.
    ///
    /// - Parameter old: The credentials that these replace.
    package init(_ files: Files, replacing old: Credentials? = nil) throws(TLSFailure) {
        let authorities = try PEM.certificates(files.authorities, of: "ca.crt")
        var chain = try PEM.certificates(files.certificate, of: "tls.crt")
        let key = try PEM.key(files.key, of: "tls.key")
        // The key tells the own certificate from those of the authorities, in any order.
        let place: Int? = chain.firstIndex { X509_check_private_key($0.pointer, key.pointer) == 1 }
        guard let place else {
            throw TLSFailure("tls.key is not the key of tls.crt; copy both of them")
        }
        chain.insert(chain.remove(at: place), at: 0)
        let context = try Owned(SSL_CTX_new(TLS_method()), SSL_CTX_free)
        guard tls_restrict(context.pointer, Self.largestChain) == 1 else { throw .newest }
        guard SSL_CTX_use_certificate(context.pointer, chain[0].pointer) == 1,
            SSL_CTX_use_PrivateKey(context.pointer, key.pointer) == 1,
            chain.dropFirst().allSatisfy({ tls_add_chain(context.pointer, $0.pointer) == 1 })
        else {
            throw TLSFailure(
                "OpenSSL refuses tls.crt (\(TLSFailure.newest)); sign with SHA-256, and \(TLSFailure.keys)"
            )
        }
        var trusted: Set<[UInt8]> = []
        for authority in authorities { trusted.insert(try PEM.text(ofCertificate: authority)) }
        guard let identity = PeerIdentity(certificate: chain[0].pointer) else {
            throw TLSFailure(
                "tls.crt names no node and no client; latchctl cert makes one that does")
        }
        let trust: Trust = try Trust(authorities, in: context)
        self.trust = trust
        trustedAuthorities = trust.keys
        trustsOldAuthority = trust.count(ofCluster: identity.cluster) > 1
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

    /// Returns the warnings about files that work, but let in more than their owner may think.
    package func risks(in directory: String) -> [String] {
        let secrets: [String] = ["tls.key"] + (PEM.hasKey(files.certificate) ? ["tls.crt"] : [])
        return secrets.map { "\(directory)/\($0)" }.filter(FileBytes.isPublic).map { key in
            "everybody on this machine can read \(key), and then be its owner: chmod 600 \(shellWord(key))."
        } + [trust.excess].compactMap(\.self)
    }

    /// The time until the certificate ends, or an authority that it stands on. Negative after that.
    package var secondsLeft: Int { trust.secondsLeft }

    /// The ends that are near or past: of the own certificate, of every authority, and of the
    /// certificates that clients have shown lately.
    package var nearEnds: [CertificateEnd] {
        let shown: [CertificateEnd] = clients.withLock { clients in
            clients.values.filter { $0.since + Self.memory > .now }.flatMap(\.current)
        }
        return trust.ends(of: identity.name).filter(\.isNear) + shown.sorted { $0.name < $1.name }
    }

    /// Notes the ends of the certificates that a client shows.
    func note(_ ends: [CertificateEnd], ofClient name: String) {
        let near: [CertificateEnd] = ends.filter(\.isNear)
        clients.withLock { clients in
            clients[name] = nil
            guard !near.isEmpty else { return }
            clients = clients.filter { $0.value.since + Self.memory > .now }
            if clients.count < Self.mostClients { clients[name] = NotedEnds(near) }
        }
    }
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

/// Returns the cluster of a CA's certificate, or nil if latchd has not made that CA.
package func clusterName(ofAuthority certificate: OpaquePointer) -> String? {
    let scheme: String = PeerIdentity.scheme
    guard let name = uriName(of: certificate), name.hasPrefix(scheme) else { return nil }
    return String(name.dropFirst(scheme.count))
}

/// Returns the URI name of a certificate, or nil unless it has exactly one.
func uriName(of certificate: OpaquePointer) -> String? {
    var name = [CChar](repeating: 0, count: 200)
    let length = tls_uri_name(certificate, &name, Int32(name.count))
    guard length > 0 else { return nil }
    return String(
        decoding: name.prefix(Int(length)).map(UInt8.init(bitPattern:)), as: UTF8.self)
}
