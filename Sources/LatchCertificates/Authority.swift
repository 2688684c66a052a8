import CLatchOpenSSL
package import Sockets

/// An authority: its certificate, and the key that signs the certificates of others.
package struct Authority: Sendable {
    /// The certificate as text. Those of older authorities may follow.
    package let certificate: [UInt8]
    /// The private key as text. Its owner can make a certificate of anybody.
    package let key: [UInt8]

    private static let day = 86_400
    /// How long a certificate is valid, in seconds from now. The begin allows for clocks that are
    /// behind.
    private static let ownLife = -3_600..<(3_652 * day)
    package static let life = -3_600..<(730 * day)

    package init(certificate: [UInt8], key: [UInt8]) {
        self.certificate = certificate
        self.key = key
    }

    /// Makes a new authority. Its random number tells it from others of the same cluster.
    package init(cluster: String) throws(TLSFailure) {
        let cluster = cluster.lowercased()
        let number = String(UInt32.random(in: .min ... .max), radix: 16)
        let key = try Owned(tls_new_key(), EVP_PKEY_free)
        // A name has at most 64 characters.
        let name = "latchd \(cluster.prefix(40)) \(number)"
        let draft = try Draft(.name(name), key, Self.ownLife)
        // One more authority may stand between this one and a certificate, see `vouch(for:)`.
        try draft.addAuthorityExtensions(depth: 1)
        try draft.add(NID_subject_alt_name, "URI:\(PeerIdentity.scheme)\(cluster)")
        certificate = try draft.signed(with: key)
        self.key = try PEM.text(ofKey: key)
    }

    /// The name of the cluster, in lower case.
    package var cluster: String {
        get throws(TLSFailure) {
            let own = try PEM.certificates(certificate)[0]
            guard let name = clusterName(ofAuthority: own.pointer) else {
                throw TLSFailure("the certificate is not that of a CA of latchd")
            }
            return name
        }
    }

    /// The number of its key. Certificates name their authority by it.
    package var number: UInt64 {
        get throws(TLSFailure) {
            let own = try PEM.certificates(certificate)[0]
            return tls_key_number(X509_get0_subject_key_id(own.pointer))
        }
    }

    /// The time until its certificate ends.
    package var secondsLeft: Int {
        get throws(TLSFailure) {
            let own = try PEM.certificates(certificate)[0]
            return remainingSeconds(of: own.pointer)
        }
    }

    /// Whether a certificate, the first one of the text, is for this authority's key.
    package func owns(_ certificate: [UInt8]) throws(TLSFailure) -> Bool {
        let key = try PEM.key(key)
        let first = try PEM.certificates(certificate)[0]
        return X509_check_private_key(first.pointer, key.pointer) == 1
    }

    /// Splits a text into its certificates.
    package static func split(_ certificates: [UInt8]) throws(TLSFailure) -> [[UInt8]] {
        var texts: [[UInt8]] = []
        for certificate in try PEM.certificates(certificates) {
            texts.append(try PEM.text(ofCertificate: certificate))
        }
        return texts
    }

    /// Returns a certificate for the newer authority `other`. Those who trust only this one then
    /// also accept certificates by `other`.
    package func vouch(for other: Authority) throws(TLSFailure) -> [UInt8] {
        let own = try PEM.certificates(certificate)[0]
        let theirs = try PEM.certificates(other.certificate)[0]
        let draft = try Draft(
            .subject(of: theirs), try PEM.key(other.key), Self.ownLife, by: own)
        try draft.addAuthorityExtensions(depth: 0)
        return try draft.signed(with: try PEM.key(key))
    }

    /// Whether this authority has signed the certificate.
    package func hasIssued(_ certificate: [UInt8]) throws(TLSFailure) -> Bool {
        let own = try PEM.certificates(self.certificate)[0]
        let issued = try PEM.certificates(certificate)[0]
        return X509_verify(issued.pointer, X509_get0_pubkey(own.pointer)) == 1
    }
}

// MARK: - Certificates for others

extension Authority {
    package typealias Issued = (certificate: [UInt8], key: [UInt8])

    /// Makes a certificate with a new key.
    ///
    /// - Parameter hosts: The names and IP addresses under which clients find a node.
    package func issue(
        _ identity: PeerIdentity, hosts: [String] = [], lasting: Range<Int> = Authority.life
    ) throws(TLSFailure) -> Issued {
        let names = hosts.map { host in
            Endpoint(host: host, port: 1)?.socketAddress == nil ? "DNS:\(host)" : "IP:\(host)"
        }
        let name: String
        let uses: String
        switch identity.role {
        case .node(let id): (name, uses) = ("node \(id)", "serverAuth,clientAuth")
        case .client(let client): (name, uses) = (client, "clientAuth")
        }
        return try issue(
            name, names: (["URI:\(identity)"] + names).joined(separator: ","), uses: uses,
            lasting: lasting)
    }

    /// Makes a certificate with these names. The tests make wrong ones.
    package func issue(
        _ name: String, names: String, uses: String, lasting: Range<Int> = Authority.life
    ) throws(TLSFailure) -> Issued {
        try issue(.name(name), lasting) { draft throws(TLSFailure) in
            try draft.add(NID_ext_key_usage, uses)
            try draft.add(NID_subject_alt_name, names)
        }
    }

    /// Returns the names and IP addresses in the first certificate of a text.
    package static func hosts(in certificate: [UInt8]) throws(TLSFailure) -> [String] {
        let first: Owned = try PEM.certificates(certificate)[0]
        return try PEM.text(ofNamesIn: first).split(separator: ", ").compactMap { name -> String? in
            if name.hasPrefix("DNS:") { return String(name.dropFirst(4)) }
            guard name.hasPrefix("IP Address:") else { return nil }
            return Endpoint(host: String(name.dropFirst(11)), port: 1)?.host
        }
    }

    /// Makes a new certificate and key with the names and uses of an older certificate.
    package func renew(_ old: [UInt8]) throws(TLSFailure) -> Issued {
        let old = try PEM.certificates(old)[0]
        return try issue(.subject(of: old), Self.life) {
            draft throws(TLSFailure) in
            try draft.copy(NID_ext_key_usage, from: old)
            try draft.copy(NID_subject_alt_name, from: old)
        }
    }

    private func issue(
        _ subject: Subject, _ lasting: Range<Int>,
        _ addNames: (Draft) throws(TLSFailure) -> Void
    ) throws(TLSFailure) -> Issued {
        let own = try PEM.certificates(certificate)[0]
        let key = try Owned(tls_new_key(), EVP_PKEY_free)
        let draft = try Draft(subject, key, lasting, by: own)
        try draft.add(NID_basic_constraints, "critical,CA:FALSE")
        try draft.add(NID_key_usage, "critical,digitalSignature")
        try draft.addKeyNumbers()
        try addNames(draft)
        return (try draft.signed(with: try PEM.key(self.key)), try PEM.text(ofKey: key))
    }
}

/// The name of a certificate. It is for people; nobody decides by it.
private enum Subject {
    case name(String)
    case subject(of: Owned)
}

/// A certificate that is not signed yet.
private struct Draft {
    private let certificate: Owned
    private let authority: Owned

    /// - Parameter authority: Nil if the certificate signs itself.
    init(
        _ subject: Subject, _ key: Owned, _ lasting: Range<Int>, by authority: Owned? = nil
    ) throws(TLSFailure) {
        certificate = try Owned(X509_new(), X509_free)
        self.authority = authority ?? certificate
        let pointer = certificate.pointer
        let isNamed: Int32
        switch subject {
        case .name(let name):
            let text = Array(name.utf8)
            isNamed = X509_NAME_add_entry_by_NID(
                X509_get_subject_name(pointer), NID_commonName, MBSTRING_UTF8, text,
                Int32(text.count), -1, 0)
        case .subject(let other):
            isNamed = X509_set_subject_name(pointer, X509_get_subject_name(other.pointer))
        }
        let number = UInt64.random(in: 1...UInt64(Int64.max))
        guard isNamed == 1, X509_set_version(pointer, Int(X509_VERSION_3)) == 1,
            ASN1_INTEGER_set_uint64(X509_get_serialNumber(pointer), number) == 1,
            X509_set_issuer_name(pointer, X509_get_subject_name(self.authority.pointer)) == 1,
            X509_gmtime_adj(X509_getm_notBefore(pointer), lasting.lowerBound) != nil,
            X509_gmtime_adj(X509_getm_notAfter(pointer), lasting.upperBound) != nil,
            X509_set_pubkey(pointer, key.pointer) == 1
        else { throw .newest }
    }

    func add(_ extensionID: Int32, _ value: String) throws(TLSFailure) {
        var context = X509V3_CTX()
        X509V3_set_ctx(&context, authority.pointer, certificate.pointer, nil, nil, 0)
        let made = try Owned(
            X509V3_EXT_conf_nid(nil, &context, extensionID, value), X509_EXTENSION_free)
        guard X509_add_ext(certificate.pointer, made.pointer, -1) == 1 else { throw .newest }
    }

    func copy(_ extensionID: Int32, from other: Owned) throws(TLSFailure) {
        let place = X509_get_ext_by_NID(other.pointer, extensionID, -1)
        guard let found = X509_get_ext(other.pointer, place),
            X509_add_ext(certificate.pointer, found, -1) == 1
        else { throw TLSFailure("the old certificate lacks names or uses") }
    }

    /// - Parameter depth: The number of authorities that may stand below this one.
    func addAuthorityExtensions(depth: Int) throws(TLSFailure) {
        try add(NID_basic_constraints, "critical,CA:TRUE,pathlen:\(depth)")
        try add(NID_key_usage, "critical,keyCertSign,cRLSign")
        try addKeyNumbers()
    }

    /// Adds the numbers of both keys. With them a reader finds the right one of several
    /// authorities.
    func addKeyNumbers() throws(TLSFailure) {
        try add(NID_subject_key_identifier, "hash")
        try add(NID_authority_key_identifier, "keyid:always")
    }

    func signed(with key: Owned) throws(TLSFailure) -> [UInt8] {
        guard X509_sign(certificate.pointer, key.pointer, EVP_sha256()) > 0 else { throw .newest }
        return try PEM.text(ofCertificate: certificate)
    }
}
