package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class CredentialsTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    @BeforeAll
    static void createForeignCertificates() throws Exception {
        CLUSTER.run("lockstepd certs init --dir other-ca --cluster other");
        CLUSTER.run("lockstepd certs client app --ca-dir other-ca --dir other");
    }

    private static LockstepClient.Builder withFiles(String ca, String cert, String key) {
        return CLUSTER.builder().ca(CLUSTER.file(ca)).certificate(CLUSTER.file(cert), CLUSTER.file(key));
    }

    private static void requireFailure(Class<? extends LockstepException> type, String text, LockstepClient.Builder builder) {
        String message = assertThrows(type, () -> CLUSTER.connect(builder)).getMessage();
        assertTrue(message.contains(text), message);
    }

    @Test
    void wrongCertificatesHaveSpecificErrors() {
        String ca = "data/client/ca.pem";
        String cert = "data/client/client.pem";
        requireFailure(ConfigException.class, "the CA certificate", withFiles("other/ca.pem", cert, "data/client/client-key.pem"));
        requireFailure(DeniedException.class, "the client certificate", withFiles(ca, "other/client.pem", "other/client-key.pem"));
        requireFailure(ConfigException.class, "does not match", withFiles(ca, cert, "other/client-key.pem"));
        requireFailure(ConfigException.class, "unencrypted private key", withFiles(ca, cert, cert));
        requireFailure(ConfigException.class, "cannot read", withFiles(ca, cert, "absent.pem"));
    }

    @Test
    void nodesWithAnotherNameOrClusterAreRejected() {
        requireFailure(ConfigException.class, "DNS name locks.example.com", CLUSTER.builder().serverName("locks.example.com"));
        requireFailure(ConfigException.class, "expected \"billing\"", CLUSTER.builder().cluster("billing"));
    }

    @Test
    void unreachableClusterIsUnavailable() {
        LockstepClient.Builder builder = CLUSTER.builder().endpoints("127.0.0.1:1").timeout(Duration.ofSeconds(1));
        requireFailure(UnavailableException.class, "lockstep status", builder);
    }

    @Test
    void passwordReplacesTheCertificate() throws Exception {
        Matcher password = Pattern.compile("lockstep_\\w{20,}").matcher(CLUSTER.run("lockstep passwords issue app"));
        assertTrue(password.find());
        LockstepClient.Builder builder = CLUSTER.builder().password(password.group()).ca(CLUSTER.file("data/client/ca.pem"));
        CLUSTER.connect(builder).acquire("/password").close();
        requireFailure(DeniedException.class, "password", builder.password("wrong"));
    }

    /** cert-manager and older versions of OpenSSL write these formats by default. */
    @Test
    void readsTraditionalKeyFormats() throws Exception {
        for (String algorithm : List.of("rsa:2048", "ec -pkeyopt ec_paramgen_curve:P-256", "ec -pkeyopt ec_paramgen_curve:P-384")) {
            CLUSTER.run("openssl req -x509 -newkey " + algorithm + " -nodes -subj /CN=app -keyout pkcs8.pem -out self-signed.pem");
            CLUSTER.run("openssl pkey -in pkcs8.pem -traditional -out traditional.pem");
            withFiles("data/client/ca.pem", "self-signed.pem", "traditional.pem").build().close();
        }
    }

    @Test
    void reloadsCertificateFiles() throws Exception {
        CLUSTER.run("cp -R other rotated");
        try (LockstepClient client = withFiles("rotated/ca.pem", "rotated/client.pem", "rotated/client-key.pem").build()) {
            assertThrows(ConfigException.class, () -> client.leader("/rotated"));
            CLUSTER.run("cp data/client/ca.pem data/client/client.pem data/client/client-key.pem rotated");
            DevCluster.eventually("the new certificates", () -> {
                try {
                    return client.leader("/rotated").isEmpty();
                } catch (ConfigException | DeniedException oldCertificates) {
                    return false;
                }
            });
        }
    }

    @Test
    void firstCallAfterAnIdlePeriodUsesTheNewCertificate() throws Exception {
        CLUSTER.run("cp -R other idle");
        try (LockstepClient client = withFiles("idle/ca.pem", "idle/client.pem", "idle/client-key.pem").build()) {
            assertThrows(ConfigException.class, () -> client.leader("/idle"));
            Thread.sleep(1000);
            CLUSTER.run("cp data/client/ca.pem data/client/client.pem data/client/client-key.pem idle");
            assertTrue(client.leader("/idle").isEmpty());
        }
    }

    @Test
    void tabInsideQuotesIsKept() throws Exception {
        Path file = CLUSTER.directory.resolve("tab.yaml");
        Files.writeString(file, "clusters:\n  a: {endpoints: [\"a:1\"], ca: \"my\tca.pem\", cert: c, key: k}\n");
        assertEquals(CLUSTER.file("my\tca.pem"), resolve(Map.of(ConfigResolver.Option.CONFIG, file.toString())).ca());
    }

    /** Random edits of valid input must be accepted or cause a ConfigException that reveals no key. */
    @Test
    void fuzzConfigurationAndPem() throws Exception {
        String yaml = """
                default: a
                clusters:
                  a:
                    endpoints: ["[::1]:1", b:2]
                    ca: x
                    cert: y
                    key: z
                    transport: tcp
                """;
        String key = Files.readString(Path.of(CLUSTER.file("data/client/client-key.pem")));
        String cert = Files.readString(Path.of(CLUSTER.file("data/client/client.pem")));
        Path file = CLUSTER.directory.resolve("fuzz.yaml");
        var random = new Random(1);
        for (int i = 0; i < 1000; i++) {
            Files.writeString(file, mutate(random, yaml));
            acceptConfigError(key, () -> resolve(Map.of(ConfigResolver.Option.CONFIG, file.toString())));
            if (i % 10 == 0) {
                var options = Map.of(
                        ConfigResolver.Option.ENDPOINTS, "a:1", ConfigResolver.Option.CA, i % 20 == 0 ? mutate(random, cert) : cert,
                        ConfigResolver.Option.CERT, cert, ConfigResolver.Option.KEY, mutate(random, key));
                acceptConfigError(key, () -> new Certificates.Loader(resolve(options)).call());
            }
        }
    }

    private static ClientConfig resolve(Map<ConfigResolver.Option, String> options) {
        return new ConfigResolver(options, Map.of(), CLUSTER.directory).resolve();
    }

    private static String mutate(Random random, String text) {
        var edited = new StringBuilder(text);
        String alphabet = " \n:-[]{},\"'&*!|#%\\0Az/=\u00e9";
        for (int edits = 1 + random.nextInt(3); edits > 0; edits--) {
            int start = random.nextInt(edited.length());
            edited.replace(start, start + random.nextInt(3), String.valueOf(alphabet.charAt(random.nextInt(alphabet.length()))));
        }
        return edited.toString();
    }

    private static void acceptConfigError(String key, Runnable action) {
        try {
            action.run();
        } catch (ConfigException rejected) {
            assertFalse(rejected.getMessage().contains(key.substring(80, 90)), rejected.getMessage());
        }
    }
}
