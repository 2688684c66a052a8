package latchd;

import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.Collection;
import java.util.List;
import java.util.stream.Stream;
import javax.net.ssl.X509TrustManager;

/**
 * Knows a node by its chain and its URI name, whatever address leads to it. That replaces the check of the host name.
 */
final class NodeTrust implements X509TrustManager {
    private static final Integer URI_NAME = 6;

    private final X509TrustManager authorities;
    private final String cluster;

    NodeTrust(X509TrustManager authorities, String cluster) {
        this.authorities = authorities;
        this.cluster = cluster;
    }

    /** Splits spiffe://CLUSTER/ROLE/NAME at its slashes. */
    static String[] name(X509Certificate certificate) throws CertificateException {
        List<String> names = Stream.ofNullable(certificate.getSubjectAlternativeNames()).flatMap(Collection::stream)
            .filter(name -> URI_NAME.equals(name.get(0))).map(name -> (String) name.get(1)).toList();
        if (names.size() != 1 || !names.get(0).matches("spiffe:/(/[^/]+){3}")) {
            throw new CertificateException("the certificate needs exactly one URI name, spiffe://CLUSTER/ROLE/NAME");
        }
        return names.get(0).split("/");
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String type) throws CertificateException {
        authorities.checkServerTrusted(chain, type);
        String[] name = name(chain[0]);
        if (!cluster.equals(name[2]) || !"node".equals(name[3])) {
            throw new CertificateException(String.join("/", name) + " is no node of the cluster " + cluster);
        }
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String type) throws CertificateException {
        throw new CertificateException("a client accepts no connections");
    }

    @Override
    public X509Certificate[] getAcceptedIssuers() {
        return new X509Certificate[0];
    }
}
