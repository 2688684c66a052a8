import CLatchOpenSSL

/// The authorities of `ca.crt`, and the way from the own certificate to one of them.
struct Trust: Sendable {
    private let authorities: [Owned]
    /// The own certificate, and then each one that has signed the one before.
    private let chain: [Owned]
    /// The authorities beside the chain that had not ended when the files were read.
    private let others: [Owned]

    /// Lets `context` trust the authorities, and verifies its own certificate by them.
    init(_ listed: [Owned], in context: Owned) throws(TLSFailure) {
        let authorities: [Owned] = listed.filter {
            X509_check_ca($0.pointer) != 0 || Self.signs($0, $0)
        }
        let store: OpaquePointer? = SSL_CTX_get_cert_store(context.pointer)
        for authority in authorities {
            guard X509_STORE_add_cert(store, authority.pointer) == 1 else { throw .newest }
        }
        var check: Owned = try Owned(tls_verify_own(context.pointer), X509_STORE_CTX_free)
        // Authorities count without their roots only if the own certificate has no root here. So a
        // stray one beside a root gains nothing, and the root's limits stay in force.
        if TLSFailure.lacksAuthority(X509_STORE_CTX_get_error(check.pointer)) {
            X509_STORE_set_flags(store, UInt(X509_V_FLAG_PARTIAL_CHAIN))
            check = try Owned(tls_verify_own(context.pointer), X509_STORE_CTX_free)
        }
        var chain: [Owned] = []
        for certificate in certificates(in: X509_STORE_CTX_get0_chain(check.pointer)) {
            X509_up_ref(certificate)
            chain.append(try Owned(certificate, X509_free))
        }
        let result: Int32 = X509_STORE_CTX_get_error(check.pointer)
        guard result == X509_V_OK, !chain.isEmpty else {
            let depth: Int = Int(X509_STORE_CTX_get_error_depth(check.pointer))
            guard depth > 0, depth < chain.count, !TLSFailure.lacksAuthority(result) else {
                throw TLSFailure("tls.crt: \(TLSFailure.words(forVerification: result))")
            }
            let name: String = authorityName(chain[depth].pointer)
            let file: String = Self.file(of: chain[depth], authorities)
            throw TLSFailure("\(file): \(TLSFailure.words(forVerification: result, of: name))")
        }
        self.authorities = authorities
        self.chain = chain
        others = authorities.filter { authority in
            remainingSeconds(of: authority.pointer) > 0
                && !chain.contains { X509_cmp($0.pointer, authority.pointer) == 0 }
        }
    }

    /// A digest of each topmost authority's key, in ascending order. So neither the order in
    /// `ca.crt`, nor a renewed certificate, nor an authority below another one makes a difference.
    var keys: [UInt64] {
        let tops: [Owned] = authorities.filter { authority in
            Self.signs(authority, authority) || !authorities.contains { Self.signs($0, authority) }
        }
        return Set(tops.map(Self.digest)).sorted()
    }

    /// The number of authorities that latchctl has made for this cluster.
    func count(ofCluster name: String) -> Int {
        let own: [Owned] = authorities.filter { clusterName(ofAuthority: $0.pointer) == name }
        return Set(own.map(Self.digest)).count
    }

    private static func digest(_ authority: Owned) -> UInt64 {
        var bytes: [UInt8] = [UInt8](repeating: 0, count: Int(EVP_MAX_MD_SIZE))
        X509_pubkey_digest(authority.pointer, EVP_sha256(), &bytes, nil)
        return bytes.prefix(8).reduce(0) { (sum: UInt64, byte: UInt8) in sum << 8 | UInt64(byte) }
    }

    private static func signs(_ issuer: Owned, _ certificate: Owned) -> Bool {
        X509_check_issued(issuer.pointer, certificate.pointer) == X509_V_OK
            || issuer === certificate && X509_self_signed(issuer.pointer, 0) == 1
    }

    private static func file(of certificate: Owned, _ authorities: [Owned]) -> String {
        authorities.contains { X509_cmp($0.pointer, certificate.pointer) == 0 }
            ? "ca.crt" : "tls.crt"
    }

    /// The time until the own certificate, or one that it stands on, ends.
    var secondsLeft: Int {
        chain.map { remainingSeconds(of: renewed($0).pointer) }.min() ?? 0
    }

    /// Returns the ends of the own certificate and of all authorities, the earliest first.
    func ends(of owner: String) -> [CertificateEnd] {
        let leaf: Owned = chain[0]
        var ends: [CertificateEnd] = []
        for certificate in [leaf] + (chain.dropFirst() + others).map(renewed) {
            let file: String = Self.file(of: certificate, authorities)
            let name: String =
                certificate === leaf
                ? "the certificate of \(owner)"
                : "\(authorityName(certificate.pointer)) in \(file) of \(owner)"
            let end: CertificateEnd = CertificateEnd(
                of: certificate.pointer, named: name, above: leaf.pointer)
            if !ends.contains(end) { ends.append(end) }
        }
        return ends.sorted { $0.secondsLeft < $1.secondsLeft }
    }

    /// Whether the own files have this authority.
    func knows(_ certificate: OpaquePointer) -> Bool {
        (chain + authorities).contains { X509_cmp($0.pointer, certificate) == 0 }
    }

    /// Returns the certificate of `ca.crt` with the same name and key that ends last, or this one.
    private func renewed(_ certificate: Owned) -> Owned {
        authorities.reduce(certificate) { last, other in
            X509_subject_name_cmp(other.pointer, last.pointer) == 0
                && EVP_PKEY_eq(X509_get0_pubkey(other.pointer), X509_get0_pubkey(last.pointer)) == 1
                && remainingSeconds(of: other.pointer) > remainingSeconds(of: last.pointer)
                ? other : last
        }
    }

    /// A warning if `ca.crt` has an authority above the one that has signed the own certificate.
    var excess: String? {
        // In a rotation, an authority of latchd stands above the one that replaces it.
        guard chain.count > 2, let top = chain.last,
            clusterName(ofAuthority: top.pointer) == nil || X509_get_pathlen(top.pointer) != 1
        else { return nil }
        return """
            ca.crt has \(authorityName(top.pointer)), so every CA below it can make nodes and \
            administrators. If it signs for others too, let ca.crt have only \(authorityName(chain[1].pointer)).
            """
    }
}
