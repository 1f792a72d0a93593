package lockstep.client;

import java.nio.charset.StandardCharsets;
import java.util.HexFormat;

/** Maps the lock names of other frameworks to paths. */
final class LockNames {
    private static final int MAX_SEGMENT_LENGTH = 256;

    private LockNames() {}

    /**
     * Appends a name to a path as one segment, so that different names never conflict through the
     * hierarchy. Bytes other than ASCII letters, digits and {@code -_.:} are percent-encoded, and
     * long names are hashed.
     */
    static String toPath(String prefix, String name) {
        if (name.isEmpty() || !StandardCharsets.UTF_8.newEncoder().canEncode(name)) {
            throw new InvalidRequestException("a lock name must be valid Unicode and not empty");
        }
        boolean isDotSegment = name.equals(".") || name.equals("..");
        byte[] bytes = name.getBytes(StandardCharsets.UTF_8);
        var segment = new StringBuilder();
        for (byte b : bytes) {
            boolean isLiteral = b > 0 && !isDotSegment && (Character.isLetterOrDigit(b) || "-_.:".indexOf(b) >= 0);
            segment.append(isLiteral ? Character.toString(b) : "%" + HexFormat.of().withUpperCase().toHexDigits(b));
        }
        return prefix + "/" + (segment.length() > MAX_SEGMENT_LENGTH ? "sha256=" + Ids.sha256(bytes) : segment);
    }

    static String checkPrefix(String prefix) {
        if (!prefix.matches("(/[^/]+)+")) {
            throw new InvalidRequestException("invalid prefix \"" + prefix + "\": use a path such as /billing/locks");
        }
        return prefix;
    }
}
