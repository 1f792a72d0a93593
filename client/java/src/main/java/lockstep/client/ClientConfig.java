package lockstep.client;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Resolved connection settings. {@code ca}, {@code cert} and {@code key} are absolute paths or PEM text. {@code others} has the
 * other configured clusters with the same CA, which may belong to the same federation.
 */
record ClientConfig(
        List<String> endpoints, String cluster, String ca, String cert, String key, String password, String serverName,
        boolean onlyEndpoints, List<ConfigFiles.Cluster> others) {
    private static final long MAX_FILE_BYTES = 1 << 20;
    private static final String BYTE_ORDER_MARK_AS_LATIN_1 = "\u00ef\u00bb\u00bf";
    private static final Pattern ADDRESS = Pattern.compile("(?:\\[[\\w:.%-]+]|[\\w.-]+):(\\d{1,5})");
    private static final String DEFAULT_SERVER_NAME = "node.lockstep.internal";

    /** Returns the DNS name that server certificates must contain. It is also the TLS server name and the HTTP host. */
    String expectedServerName() {
        return serverName.isEmpty() ? DEFAULT_SERVER_NAME : serverName;
    }

    /** Returns the settings for another cluster of the federation. Unless it is configured, the routing table has its addresses. */
    ClientConfig forCluster(String name) {
        for (ConfigFiles.Cluster other : others) {
            if (other.name().equals(name)) {
                boolean isOnlyEndpoints = other.onlyEndpoints().equals("true");
                return new ClientConfig(other.endpoints(), name, ca, cert, key, password, other.serverName(), isOnlyEndpoints, others);
            }
        }
        return new ClientConfig(List.of(), name, ca, cert, key, password, serverName, /* onlyEndpoints= */ false, others);
    }

    static boolean isAddress(String address) {
        Matcher match = ADDRESS.matcher(address);
        int port = match.matches() ? Integer.parseInt(match.group(1)) : 0;
        return port > 0 && port < 65536;
    }

    /** Validates an address from {@code source}. An empty host means this machine. */
    static String parseAddress(String text, String source) {
        String address = text.startsWith(":") ? "localhost" + text : text;
        if (!isAddress(address)) {
            String shown = text.contains("@") ? "an address with credentials" : "\"" + text + "\"";
            throw new ConfigException(source + ": " + shown + " is not valid: use host:port, such as 10.0.0.1:7411");
        }
        return address;
    }

    static boolean isPem(String value) {
        return value.contains("-----BEGIN");
    }

    /** Returns the contents of a setting that is either PEM text or a path. The text around the blocks may be in any encoding. */
    static String readPem(String value) {
        byte[] bytes = value.isEmpty() || isPem(value) ? value.getBytes(StandardCharsets.UTF_8) : readBytes(Path.of(value));
        return new String(bytes, StandardCharsets.ISO_8859_1).replace(BYTE_ORDER_MARK_AS_LATIN_1, "");
    }

    static boolean isServerName(String name) {
        return name.length() < 256 && name.matches("([\\w-]+(\\.[\\w-]+)*)?");
    }

    static String readFile(Path file) {
        try {
            return StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(readBytes(file))).toString().replaceFirst("^\ufeff", "");
        } catch (CharacterCodingException invalid) {
            throw new ConfigException(file + " is not valid UTF-8: save it with that encoding");
        }
    }

    private static byte[] readBytes(Path file) {
        try (var input = Files.newInputStream(file)) {
            byte[] bytes = input.readNBytes((int) MAX_FILE_BYTES + 1);
            if (bytes.length > MAX_FILE_BYTES) {
                throw new ConfigException(file + " is larger than 1 MiB: is it a configuration file?");
            }
            return bytes;
        } catch (IOException error) {
            throw new ConfigException("cannot read " + file + ": check the path and its permissions (" + error + ")");
        }
    }

    /** Leaves out the credentials. */
    @Override
    public String toString() {
        return "ClientConfig" + endpoints;
    }
}
