package lockstep.client;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.Socket;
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
import java.util.Arrays;
import java.util.Base64;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509ExtendedTrustManager;
import javax.net.ssl.X509TrustManager;

/** Builds a TLS context from PEM files or text. Errors never include the PEM contents. */
final class Certificates {
    private static final String DEFAULT_SERVER_NAME = "node.lockstep.internal";
    private static final Pattern PEM_BLOCK = Pattern.compile("-----BEGIN ([A-Z ]+)-----([A-Za-z0-9+/=\\s]+)-----END");
    private static final int DNS_NAME_TYPE = 2;

    private final ClientConfig config;
    private List<String> loadedTexts;
    private volatile SSLContext context;

    Certificates(ClientConfig config) {
        this.config = config;
        load(readTexts());
    }

    SSLContext context() {
        return context;
    }

    /**
     * Returns whether there is a new context. Files that do not load may be mid-rotation, and are
     * ignored. Only one thread at a time may call it.
     */
    boolean reloadIfChanged() {
        try {
            List<String> texts = readTexts();
            boolean hasChanged = !texts.equals(loadedTexts);
            if (hasChanged) {
                load(texts);
            }
            return hasChanged;
        } catch (ConfigException incomplete) {
            return false;
        }
    }

    private List<String> readTexts() {
        return Stream.of(config.ca(), config.cert(), config.key())
                .map(value -> value.isEmpty() || ClientConfig.isPem(value) ? value : ClientConfig.readFile(Path.of(value))).toList();
    }

    private void load(List<String> texts) {
        String source = config.ca();
        try {
            var trustManagers = new TrustManager[] {new NodeTrustManager(parseCertificates(texts.get(0)), config.serverName())};
            var keyManagers = new KeyManager[0];
            if (!config.cert().isEmpty()) {
                source = config.cert();
                X509Certificate[] chain = parseCertificates(texts.get(1));
                source = config.key();
                keyManagers = newKeyManagers(chain, parseKey(texts.get(2), chain[0].getPublicKey()));
            }
            SSLContext loaded = SSLContext.getInstance("TLSv1.3");
            loaded.init(keyManagers, trustManagers, null);
            context = loaded;
            loadedTexts = texts;
        } catch (GeneralSecurityException | IOException | IllegalArgumentException error) {
            throw new ConfigException("cannot load " + (ClientConfig.isPem(source) ? "the PEM text" : source) + ": " + error.getMessage());
        }
    }

    private static KeyManager[] newKeyManagers(X509Certificate[] chain, PrivateKey key) throws GeneralSecurityException, IOException {
        char[] storePassword = "in-memory".toCharArray();
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        store.setKeyEntry("client", key, storePassword, chain);
        KeyManagerFactory factory = KeyManagerFactory.getInstance("SunX509");
        factory.init(store, storePassword);
        return factory.getKeyManagers();
    }

    private static X509Certificate[] parseCertificates(String text) throws CertificateException {
        var certificates = new ArrayList<X509Certificate>();
        for (Matcher block = PEM_BLOCK.matcher(text); block.find(); ) {
            if (block.group(1).equals("CERTIFICATE")) {
                var der = new ByteArrayInputStream(Base64.getMimeDecoder().decode(block.group(2)));
                certificates.add((X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(der));
            }
        }
        if (certificates.isEmpty()) {
            throw new CertificateException("expected a block that starts with -----BEGIN CERTIFICATE-----");
        }
        return certificates.toArray(X509Certificate[]::new);
    }

    private static PrivateKey parseKey(String text, PublicKey publicKey) throws GeneralSecurityException {
        var block = PEM_BLOCK.matcher(text).results().filter(match -> match.group(1).matches("(RSA |EC )?PRIVATE KEY")).findFirst()
                .orElseThrow(() -> new GeneralSecurityException("expected an unencrypted private key in PEM format"));
        byte[] der = Base64.getMimeDecoder().decode(block.group(2));
        var spec = new PKCS8EncodedKeySpec(block.group(1).equals("PRIVATE KEY") ? der : wrapInPkcs8(der, publicKey));
        String algorithm = publicKey.getAlgorithm();
        PrivateKey key = KeyFactory.getInstance(algorithm).generatePrivate(spec);

        var signature = Signature.getInstance(Map.of("EC", "SHA256withECDSA", "RSA", "SHA256withRSA").getOrDefault(algorithm, algorithm));
        signature.initSign(key);
        signature.update(der);
        byte[] signed = signature.sign();
        signature.initVerify(publicKey);
        signature.update(der);
        if (!signature.verify(signed)) {
            throw new GeneralSecurityException("the private key does not match the certificate");
        }
        return key;
    }

    /**
     * The JDK only reads PKCS #8, which is a version, an algorithm and a PKCS #1 or SEC 1 key (RFC 5208,
     * section 5). The algorithm is also the first element of the encoded public key (RFC 5280, section 4.1).
     */
    private static byte[] wrapInPkcs8(byte[] key, PublicKey publicKey) {
        byte[] encoded = publicKey.getEncoded();
        int start = encoded[1] >= 0 ? 2 : 2 + (encoded[1] & 0x7f);
        byte[] algorithm = Arrays.copyOfRange(encoded, start, start + 2 + encoded[start + 1]);
        return encodeDer(0x30, new byte[] {2, 1, 0}, algorithm, encodeDer(0x04, key));
    }

    private static byte[] encodeDer(int tag, byte[]... parts) {
        int length = Stream.of(parts).mapToInt(part -> part.length).sum();
        var out = new ByteArrayOutputStream();
        out.write(tag);
        out.writeBytes(length < 0x80 ? new byte[] {(byte) length}
                : length < 0x100 ? new byte[] {(byte) 0x81, (byte) length} : new byte[] {(byte) 0x82, (byte) (length >> 8), (byte) length});
        Stream.of(parts).forEach(out::writeBytes);
        return out.toByteArray();
    }

    /** Verifies the chain and a fixed DNS name, instead of the address that was dialed. Wildcards do not match. */
    private static final class NodeTrustManager extends X509ExtendedTrustManager {
        private final X509TrustManager chainVerifier;
        private final String serverName;

        NodeTrustManager(X509Certificate[] cas, String serverName) throws GeneralSecurityException, IOException {
            KeyStore store = KeyStore.getInstance("PKCS12");
            store.load(null, null);
            for (X509Certificate ca : cas) {
                store.setCertificateEntry("ca" + store.size(), ca);
            }
            TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
            factory.init(store);
            this.chainVerifier = (X509TrustManager) factory.getTrustManagers()[0];
            this.serverName = serverName.isEmpty() ? DEFAULT_SERVER_NAME : serverName;
        }

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String authType) throws CertificateException {
            chainVerifier.checkServerTrusted(chain, authType);
            Collection<List<?>> names = Objects.requireNonNullElse(chain[0].getSubjectAlternativeNames(), List.of());
            if (names.stream().noneMatch(name -> name.get(0).equals(DNS_NAME_TYPE) && serverName.equalsIgnoreCase((String) name.get(1)))) {
                throw new CertificateException("the server certificate is missing the DNS name " + serverName + ": check the server name");
            }
        }

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String authType, SSLEngine engine) throws CertificateException {
            checkServerTrusted(chain, authType);
        }

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String authType, Socket socket) throws CertificateException {
            checkServerTrusted(chain, authType);
        }

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String authType) throws CertificateException {
            throw new CertificateException("this context is only for clients");
        }

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String authType, SSLEngine engine) throws CertificateException {
            checkClientTrusted(chain, authType);
        }

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String authType, Socket socket) throws CertificateException {
            checkClientTrusted(chain, authType);
        }

        @Override
        public X509Certificate[] getAcceptedIssuers() {
            return chainVerifier.getAcceptedIssuers();
        }
    }
}
