package lockstep.client;

import java.nio.charset.StandardCharsets;
import java.util.HexFormat;

/** Maps the lock names of other frameworks to paths. */
final class LockNames {
    private LockNames() {}

    /**
     * Appends a name to a path as one segment, so that different names never conflict through the
     * hierarchy. Bytes other than ASCII letters, digits and {@code -_.:} are percent-encoded.
     */
    static String toPath(String prefix, String name) {
        if (name.isEmpty() || !StandardCharsets.UTF_8.newEncoder().canEncode(name)) {
            throw new InvalidRequestException("a lock name must be valid Unicode and not empty");
        }
        boolean isDotSegment = name.equals(".") || name.equals("..");
        var path = new StringBuilder(prefix).append('/');
        for (byte b : name.getBytes(StandardCharsets.UTF_8)) {
            boolean isLiteral = b > 0 && !isDotSegment && (Character.isLetterOrDigit(b) || "-_.:".indexOf(b) >= 0);
            path.append(isLiteral ? Character.toString(b) : "%" + HexFormat.of().withUpperCase().toHexDigits(b));
        }
        return path.toString();
    }

    static String checkPrefix(String prefix) {
        if (!prefix.matches("(/[^/]+)+")) {
            throw new InvalidRequestException("invalid prefix \"" + prefix + "\": use a path such as /billing/locks");
        }
        return prefix;
    }
}
