import CLatchOpenSSL
import NIOCore

/// The TLS state of one connection: encrypted bytes on one side, plain ones on the other. It does
/// no I/O.
///
/// Any thread may use it, but only one at a time.
final class TLSSession: @unchecked Sendable {
    enum Side {
        case dialler
        case listener
    }

    enum Step: Sendable {
        case done
        /// More encrypted bytes are needed.
        case incomplete
        /// The other side has ended the connection in order.
        case ended
        case failed(TLSFailure)
    }

    /// The largest part of the text that one record of TLS holds.
    private static let recordBytes = 16 << 10
    /// The bytes that encryption adds to a record: header, type and tag.
    private static let overheadBytes = 22

    /// AES-GCM protects about 24 million full records with one key (RFC 8446 §5.5). A link
    /// between nodes sends more in its life.
    private static let recordsOfKey = 1 << 16

    private let ssl: Owned
    /// The encrypted bytes from and for the socket. `ssl` owns both.
    private let input: OpaquePointer
    private let output: OpaquePointer
    private var sentRecords = 0

    init(_ credentials: Credentials, _ side: Side, _ application: ApplicationProtocol?)
        throws(TLSFailure)
    {
        ssl = try Owned(SSL_new(credentials.context.pointer), SSL_free)
        guard let input = BIO_new(BIO_s_mem()) else { throw .newest }
        guard let output = BIO_new(BIO_s_mem()) else {
            BIO_free(input)
            throw .newest
        }
        self.input = input
        self.output = output
        SSL_set_bio(ssl.pointer, input, output)
        if let application { tls_speak(ssl.pointer, application.name.utf8Start) }
        switch side {
        case .dialler: SSL_set_connect_state(ssl.pointer)
        case .listener: SSL_set_accept_state(ssl.pointer)
        }
    }

    /// Puts the host name into the greeting. An IP address or a final dot must not stand there
    /// (RFC 6066 §3).
    func nameServer(at endpoint: Endpoint) {
        guard endpoint.socketAddress == nil, !endpoint.host.contains(":") else { return }
        let name = endpoint.host.hasSuffix(".") ? String(endpoint.host.dropLast()) : endpoint.host
        _ = name.withCString {
            SSL_ctrl(
                ssl.pointer, SSL_CTRL_SET_TLSEXT_HOSTNAME, Int(TLSEXT_NAMETYPE_host_name),
                UnsafeMutableRawPointer(mutating: $0))
        }
    }

    /// Takes encrypted bytes from the socket.
    func take(_ encrypted: ByteBuffer) {
        encrypted.withUnsafeReadableBytes { bytes in
            _ = BIO_write(input, bytes.baseAddress, Int32(bytes.count))
        }
    }

    /// Moves encrypted bytes for the socket to `encrypted`.
    func moveOutput(to encrypted: inout ByteBuffer) {
        let count = BIO_ctrl_pending(output)
        guard count > 0 else { return }
        encrypted.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { room in
            max(0, Int(BIO_read(output, room.baseAddress, Int32(count))))
        }
    }

    func shakeHands() -> Step {
        ERR_clear_error()
        return step(after: SSL_do_handshake(ssl.pointer))
    }

    /// Decrypts everything that has arrived.
    func read(into plain: inout ByteBuffer) -> Step {
        // The limit on new keys is for one read. A connection that lives long needs many.
        _ = tls_is_flooded(input)
        while case let count = BIO_ctrl_pending(input) + Int(SSL_pending(ssl.pointer)), count > 0 {
            ERR_clear_error()
            var result: Int32 = 0
            plain.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { room in
                var written = 0
                result = SSL_read_ex(ssl.pointer, room.baseAddress, room.count, &written)
                return written
            }
            guard result == 1 else { return step(after: result) }
        }
        return .incomplete
    }

    /// Returns the encrypted form of `plain`, or nil if the session is broken.
    func encrypt(_ plain: ByteBuffer, _ allocator: ByteBufferAllocator) -> ByteBuffer? {
        let records = plain.readableBytes / Self.recordBytes + 1
        var encrypted = allocator.buffer(
            capacity: plain.readableBytes + records * Self.overheadBytes)
        // One record after the other keeps the buffer of OpenSSL small.
        var plain = plain
        while plain.readableBytes > 0 {
            let written = plain.readWithUnsafeReadableBytes { bytes in
                var count = 0
                ERR_clear_error()
                SSL_write_ex(
                    ssl.pointer, bytes.baseAddress, min(bytes.count, Self.recordBytes), &count)
                return count
            }
            guard written > 0 else { return nil }
            moveOutput(to: &encrypted)
            sentRecords += 1
            if sentRecords % Self.recordsOfKey == 0 {
                SSL_key_update(ssl.pointer, SSL_KEY_UPDATE_NOT_REQUESTED)
            }
        }
        return encrypted
    }

    /// Says that no more bytes follow.
    func end() {
        ERR_clear_error()
        SSL_shutdown(ssl.pointer)
    }

    /// The number of the authority that has issued the other side's certificate. 0 without one.
    var authority: UInt64 {
        guard let certificate = SSL_get0_peer_certificate(ssl.pointer) else { return 0 }
        return tls_key_number(X509_get0_authority_key_id(certificate))
    }

    /// Returns the ends of the other side's certificate, and of its authorities that `trust` lacks.
    func ends(of owner: String, beside trust: Trust) -> [CertificateEnd] {
        let chain: [OpaquePointer] = certificates(in: SSL_get0_verified_chain(ssl.pointer))
        guard let leaf = chain.first else { return [] }
        return [CertificateEnd(of: leaf, named: "the certificate of \(owner)", above: leaf)]
            + chain.dropFirst().filter { !trust.knows($0) }.map { authority in
                CertificateEnd(
                    of: authority, named: "\(authorityName(authority)) of \(owner)", above: leaf)
            }
    }

    /// Returns who is at the other end, after the handshake.
    func caller(of cluster: String) -> Caller {
        guard let certificate = SSL_get1_peer_certificate(ssl.pointer) else {
            return .nobody("there is no certificate")
        }
        defer { X509_free(certificate) }
        guard let identity = PeerIdentity(certificate: certificate) else {
            return .nobody("the certificate names no node and no client")
        }
        guard identity.cluster == cluster else {
            return .nobody("the certificate is for the cluster \(identity.cluster)")
        }
        return .known(identity)
    }

    private func step(after result: Int32) -> Step {
        switch SSL_get_error(ssl.pointer, result) {
        case SSL_ERROR_NONE: .done
        case SSL_ERROR_WANT_READ:
            tls_is_flooded(input) == 1
                ? .failed(TLSFailure("it changes its keys too often")) : .incomplete
        case SSL_ERROR_ZERO_RETURN: .ended
        // default: open set; the rest are failures
        default: .failed(TLSFailure(of: ssl.pointer))
        }
    }
}

/// The protocol inside a TLS connection (RFC 7301). Some gRPC clients insist on it.
package enum ApplicationProtocol: Sendable {
    case http1
    case http2

    /// The name, after a byte with its length.
    fileprivate var name: StaticString {
        switch self {
        case .http1: "\u{8}http/1.1"
        case .http2: "\u{2}h2"
        }
    }
}
