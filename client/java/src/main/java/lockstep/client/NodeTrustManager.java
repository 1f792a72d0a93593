package lockstep.client;

import java.io.IOException;
import java.net.Socket;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import javax.net.ssl.SNIHostName;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509ExtendedTrustManager;
import javax.net.ssl.X509TrustManager;

/** Verifies a node's chain, and the server name that the client has asked for instead of the dialed address. Wildcards do not match. */
final class NodeTrustManager extends X509ExtendedTrustManager {
    private static final int DNS_NAME_TYPE = 2;

    private final X509TrustManager chainVerifier;

    NodeTrustManager(Set<X509Certificate> cas) throws GeneralSecurityException, IOException {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        for (X509Certificate ca : cas) {
            store.setCertificateEntry("ca" + store.size(), ca);
        }
        TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
        factory.init(store);
        chainVerifier = (X509TrustManager) factory.getTrustManagers()[0];
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String authType, SSLEngine engine) throws CertificateException {
        chainVerifier.checkServerTrusted(chain, authType);
        String serverName = ((SNIHostName) engine.getSSLParameters().getServerNames().getFirst()).getAsciiName();
        for (List<?> name : Objects.requireNonNullElse(chain[0].getSubjectAlternativeNames(), List.<List<?>>of())) {
            if (name.get(0).equals(DNS_NAME_TYPE) && serverName.equalsIgnoreCase((String) name.get(1))) {
                return;
            }
        }
        throw new CertificateException("the server certificate is missing the DNS name " + serverName + ": check the server name");
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String authType, Socket socket) throws CertificateException {
        throw newUnsupportedError();
    }

    @Override
    public void checkServerTrusted(X509Certificate[] chain, String authType) throws CertificateException {
        throw newUnsupportedError();
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String authType, SSLEngine engine) throws CertificateException {
        throw newUnsupportedError();
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String authType, Socket socket) throws CertificateException {
        throw newUnsupportedError();
    }

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String authType) throws CertificateException {
        throw newUnsupportedError();
    }

    @Override
    public X509Certificate[] getAcceptedIssuers() {
        return chainVerifier.getAcceptedIssuers();
    }

    private static CertificateException newUnsupportedError() {
        return new CertificateException("this context is only for a client's SSLEngine");
    }
}
