package lockstep.client;

import java.io.IOException;
import java.net.URI;
import java.net.URISyntaxException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;

/** Resolved connection settings. {@code ca}, {@code cert} and {@code key} are absolute paths or PEM text. */
record ClientConfig(
        List<String> endpoints, String cluster, String ca, String cert, String key, String password, String serverName,
        boolean onlyEndpoints) {
    private static final long MAX_FILE_BYTES = 1 << 20;

    static boolean isAddress(String address) {
        try {
            URI uri = new URI("https://" + address);
            return address.equals(uri.getHost() + ":" + uri.getPort()) && uri.getPort() > 0 && uri.getPort() < 65536;
        } catch (URISyntaxException invalid) {
            return false;
        }
    }

    /** Validates an address from {@code source}. An empty host means this machine. */
    static String parseAddress(String text, String source) {
        String address = text.startsWith(":") ? "localhost" + text : text;
        if (!isAddress(address)) {
            String shown = text.contains("@") ? "an address with credentials" : "\"" + text + "\"";
            String hint = text.contains("_") ? "Java does not allow underscores in host names" : "use host:port, such as 10.0.0.1:7411";
            throw new ConfigException(source + ": " + shown + " is not valid: " + hint);
        }
        return address;
    }

    static boolean isPem(String value) {
        return value.contains("-----BEGIN");
    }

    static boolean isServerName(String name) {
        return name.length() < 256 && name.matches("([\\w-]+(\\.[\\w-]+)*)?");
    }

    static String readFile(Path file) {
        try (var input = Files.newInputStream(file)) {
            byte[] bytes = input.readNBytes((int) MAX_FILE_BYTES + 1);
            if (bytes.length > MAX_FILE_BYTES) {
                throw new ConfigException(file + " is too large for a configuration file");
            }
            return new String(bytes, StandardCharsets.UTF_8);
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
