package latchd;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/** The folder with ca.crt, tls.crt and tls.key. A set of files that is half copied changes nothing. */
final class Tls {
    private static final Pattern BLOCK = Pattern.compile("-----BEGIN ([A-Z ]+)-----([^-]*)-----END");

    private final Path folder;
    private final AtomicBoolean reading = new AtomicBoolean();
    private List<String> files;
    private volatile SSLContext context;

    /** Without a folder the context is null. */
    Tls(Path folder) {
        this.folder = folder;
        try {
            if (folder != null) {
                read();
            }
        } catch (IOException | GeneralSecurityException | IllegalArgumentException bad) {
            throw new IllegalArgumentException("the certificate in " + folder + " cannot be used: " + bad.getMessage(),
                bad);
        }
    }

    SSLContext context() {
        return context;
    }

    /** Reads the files in the background, because a file system may hang. */
    void refresh(Threads threads) {
        if (folder != null && reading.compareAndSet(false, true)) {
            threads.start(() -> {
                try {
                    read();
                } catch (IOException | GeneralSecurityException | IllegalArgumentException bad) {
                    threads.warn("the former certificate stays in use, because " + folder + " is not usable: " + bad);
                    threads.sleep(1000);
                } finally {
                    reading.set(false);
                }
            });
        }
    }

    static String readText(Path file) throws IOException {
        if (!Files.isRegularFile(file) || !Files.isReadable(file) || Files.size(file) > 1 << 20) {
            throw new IOException(file.getFileName() + " is no readable file of at most 1 MiB");
        }
        byte[] bytes = Files.readAllBytes(file);
        boolean wide = bytes.length > 1 && (bytes[0] & 0xfe) == 0xfe;
        return new String(bytes, wide ? StandardCharsets.UTF_16 : StandardCharsets.UTF_8).replace("\ufeff", "");
    }

    private void read() throws IOException, GeneralSecurityException {
        String authorities = readText(folder.resolve("ca.crt"));
        String own = readText(folder.resolve("tls.crt"));
        String key = Files.exists(folder.resolve("tls.key")) ? readText(folder.resolve("tls.key")) : own;
        if (List.of(authorities, own, key).equals(files)) {
            return;
        }
        KeyStore store = KeyStore.getInstance("JKS");
        store.load(null, null);
        for (X509Certificate authority : certificates("ca.crt", authorities)) {
            store.setCertificateEntry("ca" + store.size(), authority);
        }
        TrustManagerFactory trusts = TrustManagerFactory.getInstance("PKIX");
        trusts.init(store);
        X509TrustManager trust = (X509TrustManager) trusts.getTrustManagers()[0];
        List<X509Certificate> all = certificates("tls.crt", own);
        for (X509Certificate leaf : all) {
            PrivateKey secret = keyOf(leaf.getPublicKey(), key);
            if (secret != null) {
                X509Certificate[] chain =
                    Stream.concat(Stream.of(leaf), all.stream()).distinct().toArray(X509Certificate[]::new);
                leaf.checkValidity();
                trust.checkClientTrusted(chain, "UNKNOWN");
                store.setKeyEntry("own", secret, new char[0], chain);
                KeyManagerFactory keys = KeyManagerFactory.getInstance("SunX509");
                keys.init(store, new char[0]);
                TrustManager[] nodes = {new NodeTrust(trust, NodeTrust.name(leaf)[2])};
                SSLContext made = SSLContext.getInstance("TLSv1.3");
                made.init(keys.getKeyManagers(), nodes, null);
                context = made;
                files = List.of(authorities, own, key);
                return;
            }
        }
        throw new CertificateException("tls.key has no unencrypted key in PEM that fits tls.crt");
    }

    private static List<byte[]> blocks(String text, String label) {
        return BLOCK.matcher(text).results().filter(block -> block.group(1).endsWith(label))
            .map(block -> Base64.getMimeDecoder().decode(block.group(2))).toList();
    }

    private static List<X509Certificate> certificates(String file, String text) throws CertificateException {
        List<X509Certificate> found = new ArrayList<>();
        for (byte[] block : blocks(text, "CERTIFICATE")) {
            found.add((X509Certificate) CertificateFactory.getInstance("X.509")
                .generateCertificate(new ByteArrayInputStream(block)));
        }
        Options.require(!found.isEmpty(), file + " has no certificate in PEM");
        return found;
    }

    /** Returns the key in the text if it belongs to the public one, and otherwise null. */
    private static PrivateKey keyOf(PublicKey open, String text) {
        byte[] block = blocks(text, "PRIVATE KEY").stream().findFirst().orElse(new byte[0]);
        String algorithm = open.getAlgorithm();
        try {
            byte[] encoded = text.contains("BEGIN PRIVATE KEY") ? block : pkcs8(block, open.getEncoded());
            PrivateKey key = KeyFactory.getInstance(algorithm).generatePrivate(new PKCS8EncodedKeySpec(encoded));
            Signature proof =
                Signature.getInstance(Map.of("EC", "SHA256withECDSA", "RSA", "SHA256withRSA")
                    .getOrDefault(algorithm, algorithm));
            proof.initSign(key);
            proof.update((byte) 1);
            byte[] signed = proof.sign();
            proof.initVerify(open);
            proof.update((byte) 1);
            return proof.verify(signed) ? key : null;
        } catch (GeneralSecurityException other) {
            return null;
        }
    }

    /** Java reads no SEC 1 or PKCS #1. PKCS #8 puts a version and the public key's algorithm before such a key. */
    private static byte[] pkcs8(byte[] key, byte[] publicKey) {
        int start = publicKey[1] < 0 ? 2 + (publicKey[1] & 0x7f) : 2;
        ByteArrayOutputStream fields = new ByteArrayOutputStream();
        fields.writeBytes(der(0x02, new byte[1]));
        fields.write(publicKey, start, 2 + (publicKey[start + 1] & 0x7f));
        fields.writeBytes(der(0x04, key));
        return der(0x30, fields.toByteArray());
    }

    private static byte[] der(int tag, byte[] content) {
        ByteArrayOutputStream field = new ByteArrayOutputStream();
        field.write(tag);
        if (content.length > 0xff) {
            field.write(0x82);
            field.write(content.length >> 8);
        } else if (content.length > 0x7f) {
            field.write(0x81);
        }
        field.write(content.length);
        field.writeBytes(content);
        return field.toByteArray();
    }
}
