// The C headers of OpenSSL 3 (Debian: libssl-dev), and functions in place of macros, which Swift cannot
// call.
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdint.h>
#include <string.h>

#if OPENSSL_VERSION_MAJOR < 3
#error "latchd and LatchClient need OpenSSL 3.0 or newer"
#endif

/// Chooses the protocol of `tls_speak`, if the client offers it.
static int tls_choose(SSL *ssl, const unsigned char **chosen, unsigned char *length,
                      const unsigned char *offered, unsigned int count, void *unused) {
    const unsigned char *own = SSL_get_app_data(ssl);
    (void)unused;
    return own != NULL
                   && SSL_select_next_proto((unsigned char **)chosen, length, own, own[0] + 1u,
                                            offered, count) == OPENSSL_NPN_NEGOTIATED
               ? SSL_TLSEXT_ERR_OK
               : SSL_TLSEXT_ERR_NOACK;
}

/// Counts the changes of keys by the other side in the application data of the input. Each costs some 10 µs,
/// and a read of the socket can hold thousands, so a flood of them ends the input.
static void tls_count_new_keys(int is_written, int version, int type, const void *message,
                               size_t length, SSL *ssl, void *unused) {
    (void)version;
    (void)unused;
    if (is_written || type != SSL3_RT_HANDSHAKE || length == 0
        || *(const unsigned char *)message != SSL3_MT_KEY_UPDATE)
        return;
    BIO *input = SSL_get_rbio(ssl);
    intptr_t count = (intptr_t)BIO_get_app_data(input) + 1;
    BIO_set_app_data(input, (void *)count);
    if (count > 8) (void)BIO_reset(input);
}

/// Returns whether the other side has changed its keys too often since the last call.
static inline int tls_is_flooded(BIO *input) {
    intptr_t count = (intptr_t)BIO_get_app_data(input);
    BIO_set_app_data(input, NULL);
    return count > 8;
}

/// Allows TLS 1.3 only. Without tickets no connection can skip the check of a certificate, and there is
/// no early data. Asks clients for a certificate; they may have none.
static inline int tls_restrict(SSL_CTX *context, long largest_chain) {
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    // Otherwise OpenSSL looks for the authority's own certificate in each handshake, and sends it.
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    // Some machines prefer P-384, which takes three times as long. Without X25519 their choice stays.
    SSL_CTX_set1_groups_list(context, "X25519:P-256:P-384");
    SSL_CTX_set_max_cert_list(context, largest_chain);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
    SSL_CTX_set_alpn_select_cb(context, tls_choose, NULL);
    SSL_CTX_set_msg_callback(context, tls_count_new_keys);
    return SSL_CTX_set_num_tickets(context, 0)
           && SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION);
}

/// Names the protocol inside the connection: a byte with the length, then the name. The text must live on.
static inline void tls_speak(SSL *ssl, const unsigned char *protocol) {
    SSL_set_app_data(ssl, (void *)protocol);
    SSL_set_alpn_protos(ssl, protocol, protocol[0] + 1u);
}

static inline int tls_add_chain(SSL_CTX *context, X509 *certificate) {
    return (int)SSL_CTX_add1_chain_cert(context, certificate);
}

/// Verifies the context's own certificate by the authorities that it trusts. Returns the finished check with its
/// error and its chain, or NULL. The caller frees it.
static inline X509_STORE_CTX *tls_verify_own(SSL_CTX *context) {
    STACK_OF(X509) *chain = NULL;
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    SSL_CTX_get0_chain_certs(context, &chain);
    if (check == NULL
        || !X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(context),
                                SSL_CTX_get0_certificate(context), chain)) {
        X509_STORE_CTX_free(check);
        return NULL;
    }
    if (X509_verify_cert(check) != 1 && X509_STORE_CTX_get_error(check) == X509_V_OK)
        X509_STORE_CTX_set_error(check, X509_V_ERR_UNSPECIFIED);
    return check;
}

static inline int tls_count(const STACK_OF(X509) *list) { return sk_X509_num(list); }

static inline X509 *tls_certificate(const STACK_OF(X509) *list, int place) {
    return sk_X509_value(list, place);
}

/// Copies the URI name of a certificate. Returns its length, or -1 unless there is exactly one that fits.
static inline int tls_uri_name(X509 *certificate, char *room, int size) {
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    int length = -1, found = 0;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type != GEN_URI) continue;
        length = ASN1_STRING_length(name->d.uniformResourceIdentifier);
        if (found++ > 0 || length > size) length = -1;
        if (length > 0)
            memcpy(room, ASN1_STRING_get0_data(name->d.uniformResourceIdentifier), (size_t)length);
    }
    GENERAL_NAMES_free(names);
    return length;
}

/// Returns the first bytes of the number of a key, or 0 if there is none.
static inline uint64_t tls_key_number(const ASN1_OCTET_STRING *number) {
    uint64_t first = 0;
    for (int i = 0; number != NULL && i < 8 && i < ASN1_STRING_length(number); i++)
        first = first << 8 | ASN1_STRING_get0_data(number)[i];
    return first;
}

/// Makes a key on the curve P-256.
static inline EVP_PKEY *tls_new_key(void) { return EVP_EC_gen("P-256"); }
