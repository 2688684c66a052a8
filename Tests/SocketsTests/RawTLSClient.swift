import CLatchOpenSSL
import NIOCore
import NIOEmbedded

/// A client that trusts everybody, made with OpenSSL alone.
final class RawTLSClient {
    private let context = SSL_CTX_new(TLS_method())
    private let ssl: OpaquePointer?
    private let input = BIO_new(BIO_s_mem())
    private let output = BIO_new(BIO_s_mem())

    /// - Parameter version: The newest version of TLS that it speaks.
    /// - Parameter path: Its certificate and its key, without the endings. Nil: it has none.
    init(version: Int32 = TLS1_3_VERSION, showing path: String? = nil) {
        if let path {
            SSL_CTX_use_certificate_file(context, path + ".crt", X509_FILETYPE_PEM)
            SSL_CTX_use_PrivateKey_file(context, path + ".key", X509_FILETYPE_PEM)
        }
        SSL_CTX_ctrl(context, SSL_CTRL_SET_MAX_PROTO_VERSION, Int(version), nil)
        ssl = SSL_new(context)
        SSL_set_bio(ssl, input, output)
        SSL_set_connect_state(ssl)
    }

    deinit {
        SSL_free(ssl)
        SSL_CTX_free(context)
    }

    /// Exchanges bytes with the listener until nobody has any. Returns whether the handshake
    /// succeeded.
    func shakeHands(with listener: EmbeddedChannel) throws -> Bool {
        while true {
            SSL_do_handshake(ssl)
            var bytes = [UInt8](repeating: 0, count: BIO_ctrl_pending(output))
            BIO_read(output, &bytes, Int32(bytes.count))
            if !bytes.isEmpty { _ = try? listener.writeInbound(ByteBuffer(bytes: bytes)) }
            guard let answer = try listener.readOutbound(as: ByteBuffer.self) else { break }
            _ = answer.withUnsafeReadableBytes {
                BIO_write(input, $0.baseAddress, Int32($0.count))
            }
        }
        var rest: [UInt8] = [0]
        // Reads what follows the handshake, such as a ticket.
        SSL_read(ssl, &rest, 1)
        return SSL_is_init_finished(ssl) == 1
    }

    /// Changes its keys so many times, and sends all of that at once with a letter after it.
    func changeKeys(times: Int, _ listener: EmbeddedChannel) {
        for _ in 0..<times {
            SSL_key_update(ssl, SSL_KEY_UPDATE_NOT_REQUESTED)
            SSL_do_handshake(ssl)
        }
        SSL_write(ssl, "x", 1)
        var bytes = [UInt8](repeating: 0, count: BIO_ctrl_pending(output))
        BIO_read(output, &bytes, Int32(bytes.count))
        _ = try? listener.writeInbound(ByteBuffer(bytes: bytes))
    }

    /// Whether it could come back without showing a certificate.
    var canResume: Bool { SSL_SESSION_is_resumable(SSL_get_session(ssl)) == 1 }
}
