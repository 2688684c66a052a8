import CLatchOpenSSL

/// Certificates and keys as text (RFC 7468). It also reads a single one in DER.
package enum PEM {
    /// Reads all certificates of a file, at least one.
    ///
    /// - Parameter name: The name of the file, for errors.
    package static func certificates(
        _ file: [UInt8], of name: String = "a certificate"
    ) throws(TLSFailure) -> [Owned] {
        var damage: TLSFailure?
        for text in readings(of: file) {
            let bytes = try source(text)
            var certificates: [Owned] = []
            ERR_clear_error()
            while let certificate = PEM_read_bio_X509(bytes.pointer, nil, refusePassphrase, nil) {
                certificates.append(try Owned(certificate, X509_free))
            }
            // This error stands for the end of the text. Every other one is a damaged certificate.
            if ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE {
                damage = TLSFailure("\(name) is damaged: \(TLSFailure.newest)")
            } else if !certificates.isEmpty {
                return certificates
            }
        }
        if let damage { throw damage }
        let bytes = try source(file)
        var certificates: [Owned] = []
        while let certificate = d2i_X509_bio(bytes.pointer, nil) {
            certificates.append(try Owned(certificate, X509_free))
            if BIO_ctrl_pending(bytes.pointer) == 0 { return certificates }
        }
        throw TLSFailure("\(name) has no certificate\(otherContent(of: file))")
    }

    /// Reads the first private key of a file.
    ///
    /// - Parameter name: The name of the file, for errors.
    package static func key(_ file: [UInt8], of name: String = "ca.key") throws(TLSFailure) -> Owned
    {
        for text in readings(of: file) {
            let bytes = try source(text)
            if let key = PEM_read_bio_PrivateKey(bytes.pointer, nil, refusePassphrase, nil) {
                return try Owned(key, EVP_PKEY_free)
            }
        }
        let (plain, sealed) = (try source(file), try source(file))
        if let key = d2i_PrivateKey_bio(plain.pointer, nil) { return try Owned(key, EVP_PKEY_free) }
        let encrypted = d2i_PKCS8_bio(sealed.pointer, nil)
        defer { X509_SIG_free(encrypted) }
        guard encrypted == nil, !tidied(file).contains("ENCRYPTED") else {
            throw TLSFailure(
                "\(name) needs a passphrase; save it without one: openssl pkey -in \(name) -out plain.key"
            )
        }
        guard !labels(of: file).contains("PRIVATE KEY") else {
            throw TLSFailure("\(name) is damaged; copy it again")
        }
        throw TLSFailure("\(name) has no private key\(otherContent(of: file))")
    }

    /// Whether a text has a private key, for example beside a certificate.
    static func hasKey(_ file: [UInt8]) -> Bool {
        labels(of: file).contains { $0.hasSuffix("PRIVATE KEY") }
    }

    /// Returns the text without byte order marks, and then, for a second try, the tidied one.
    private static func readings(of file: [UInt8]) -> [[UInt8]] {
        [file.replacing([0xEF, 0xBB, 0xBF], with: [UInt8]()), Array(tidied(file).utf8)]
    }

    /// Undoes the work of editors, shells and YAML: UTF-16, other line ends, indentation, and files
    /// that were joined without a line end.
    private static func tidied(_ file: [UInt8]) -> String {
        let dashes: [UInt8] = Array("-----".utf8)
        let ascii: [UInt8] = file.filter { (1..<128).contains($0) }
            .replacing(Array("\\n".utf8), with: [10])
            .replacing(dashes + dashes, with: dashes + [10] + dashes)
        return ascii.split { $0 == 10 || $0 == 13 }.map { line -> String in
            String(decoding: line.drop { $0 == 32 || $0 == 9 }, as: UTF8.self) + "\n"
        }.joined()
    }

    /// Returns the kinds of the blocks in a text, such as `CERTIFICATE`.
    private static func labels(of file: [UInt8]) -> [String] {
        tidied(file).split(separator: "\n").filter { $0.hasPrefix("-----BEGIN ") }.map { line in
            String(line.dropFirst(11).prefix { $0.isLetter || $0.isNumber || $0 == " " }.prefix(40))
        }
    }

    /// Ends the sentence about a file that lacks what is looked for.
    private static func otherContent(of file: [UInt8]) -> String {
        guard !file.isEmpty else { return ": it is empty" }
        switch labels(of: file).first {
        case "PKCS7"?: return ", but a bundle: openssl pkcs7 -print_certs unpacks it"
        case "TRUSTED CERTIFICATE"?: return " in the plain form: openssl x509 -clrtrust writes that"
        case let label?: return ", but begins with the block \(label)"
        case nil where file.starts(with: "LS0tLS1".utf8):
            return ", but base64: base64 -d decodes it"
        case nil: return " in PEM or DER; openssl pkcs12 -noenc unpacks a .p12 or .pfx file"
        }
    }

    package static func text(ofCertificate certificate: Owned) throws(TLSFailure) -> [UInt8] {
        let target = try source([])
        guard PEM_write_bio_X509(target.pointer, certificate.pointer) == 1 else { throw .newest }
        return content(of: target)
    }

    package static func text(ofKey key: Owned) throws(TLSFailure) -> [UInt8] {
        let target = try source([])
        let isWritten = PEM_write_bio_PrivateKey(
            target.pointer, key.pointer, nil, nil, 0, nil, nil)
        guard isWritten == 1 else { throw .newest }
        return content(of: target)
    }

    /// Returns the further names of a certificate as OpenSSL prints them: `DNS:a, IP Address:…`.
    package static func text(ofNamesIn certificate: Owned) throws(TLSFailure) -> String {
        let target: Owned = try source([])
        let place: Int32 = X509_get_ext_by_NID(certificate.pointer, NID_subject_alt_name, -1)
        if let names = X509_get_ext(certificate.pointer, place) {
            X509V3_EXT_print(target.pointer, names, 0, 0)
        }
        return String(decoding: content(of: target), as: UTF8.self)
    }

    /// Keeps OpenSSL from cleaning up at the exit, while other threads may still use it.
    private static let livesOn = OPENSSL_init_crypto(UInt64(OPENSSL_INIT_NO_ATEXIT), nil) == 1

    private static func source(_ text: [UInt8]) throws(TLSFailure) -> Owned {
        guard livesOn else { throw .newest }
        let bytes = try Owned(BIO_new(BIO_s_mem()), BIO_free_all)
        guard text.isEmpty || BIO_write(bytes.pointer, text, Int32(text.count)) == text.count else {
            throw .newest
        }
        return bytes
    }

    private static func content(of target: Owned) -> [UInt8] {
        var text = [UInt8](repeating: 0, count: BIO_ctrl_pending(target.pointer))
        let count = BIO_read(target.pointer, &text, Int32(text.count))
        return Array(text.prefix(max(0, Int(count))))
    }
}

/// Without this function OpenSSL would ask for the passphrase of an encrypted text on the terminal.
private func refusePassphrase(
    _: UnsafeMutablePointer<CChar>?, _: Int32, _: Int32, _: UnsafeMutableRawPointer?
) -> Int32 { -1 }
