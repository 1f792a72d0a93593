package lockstep.client;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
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
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SNIHostName;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.TrustManager;

/** A client's CAs and credentials, loaded from PEM files or text. It is immutable. Errors never include the PEM contents. */
final class Certificates {
    /** Loads the files again only if they have changed. One thread at a time may call it. */
    static final class Loader implements Callable<Certificates> {
        private final ClientConfig config;
        private List<String> loadedTexts;
        private Certificates loaded;

        Loader(ClientConfig config) {
            this.config = config;
        }

        /** Throws {@link ConfigException} if the files do not load, which may only mean that they are being rotated. */
        @Override
        public Certificates call() {
            List<String> texts =
                    List.of(ClientConfig.readPem(config.ca()), ClientConfig.readPem(config.cert()), ClientConfig.readPem(config.key()));
            if (!texts.equals(loadedTexts)) {
                loaded = new Certificates(config, texts);
                loadedTexts = texts;
            }
            return loaded;
        }
    }

    private static final Pattern PEM_BLOCK =
            Pattern.compile("(?dm)^-----BEGIN ([A-Z0-9 ]+)-----[ \\t]*\\r?\\n([A-Za-z0-9+/=\\s]*\\n)-----END \\1-----[ \\t]*\\r?$");
    /** Also matches a line that a damaged block leaves behind. The rules are those of the Go package transport/certs. */
    private static final Pattern PEM_BLOCK_OR_FRAGMENT =
            Pattern.compile(PEM_BLOCK.pattern() + "|^(?![ \\t]*#).*-----|^-+\\z|^[A-Za-z0-9+/]{64}\\r?\\n");

    private final Set<X509Certificate> cas;
    private final SSLContext context;

    private Certificates(ClientConfig config, List<String> texts) {
        String source = config.ca();
        try {
            cas = Set.copyOf(List.of(parseCertificates(texts.get(0))));
            var keyManagers = new KeyManager[0];
            if (!config.cert().isEmpty()) {
                source = config.cert();
                X509Certificate[] chain = parseCertificates(texts.get(1));
                source = config.key();
                keyManagers = new KeyManager[] {new ClientKeyManager(chain, parseKey(texts.get(2), chain[0].getPublicKey()))};
            }
            context = SSLContext.getInstance("TLSv1.3");
            context.init(keyManagers, new TrustManager[] {new NodeTrustManager(cas)}, null);
        } catch (GeneralSecurityException | IOException | IllegalArgumentException error) {
            throw new ConfigException("cannot load " + (ClientConfig.isPem(source) ? "the PEM text" : source) + ": " + error.getMessage());
        }
    }

    /** Starts a handshake. The engine has no peer address, so it never resumes a session, and always verifies the node. */
    SSLEngine newEngine(String serverName) throws SSLException {
        SSLEngine engine = context.createSSLEngine();
        engine.setUseClientMode(true);
        SSLParameters parameters = engine.getSSLParameters();
        parameters.setApplicationProtocols(new String[] {"http/1.1"});
        parameters.setServerNames(List.of(new SNIHostName(serverName.getBytes(StandardCharsets.US_ASCII))));
        engine.setSSLParameters(parameters);
        engine.beginHandshake();
        return engine;
    }

    boolean trustsAllCasOf(Certificates earlier) {
        return cas.containsAll(earlier.cas);
    }

    /** Returns the base64 text of each certificate, without whitespace. A damaged block is an error. */
    static List<String> findCertificateBlocks(String text) throws CertificateException {
        var blocks = new ArrayList<String>();
        for (Matcher block = PEM_BLOCK_OR_FRAGMENT.matcher(text); block.find(); ) {
            String label = block.group(1);
            if ("CERTIFICATE".equals(label)) {
                blocks.add(block.group(2).replaceAll("\\s", ""));
            } else if (label == null || label.contains("CERTIFICATE")) {
                long line = text.substring(0, block.start()).lines().count() + 1;
                throw new CertificateException("line " + line + " is part of an incomplete, damaged, indented or unsupported block");
            }
        }
        return blocks;
    }

    private static X509Certificate[] parseCertificates(String text) throws CertificateException {
        var certificates = new ArrayList<X509Certificate>();
        for (String block : findCertificateBlocks(text)) {
            var der = new ByteArrayInputStream(Base64.getDecoder().decode(block));
            certificates.add((X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(der));
        }
        if (certificates.isEmpty()) {
            throw new CertificateException("expected a block that starts with -----BEGIN CERTIFICATE-----, in UTF-8");
        }
        return certificates.toArray(new X509Certificate[0]);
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
}
