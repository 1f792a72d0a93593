package lockstep.client;

import com.google.gson.Gson;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.HexFormat;
import java.util.List;
import java.util.Objects;
import java.util.stream.StreamSupport;

/** Builds and reads the JSON messages of the HTTP API, which omit fields that have their default value. */
final class Wire {
    private static final Gson GSON = new Gson();
    private static final SecureRandom RANDOM = new SecureRandom();

    private Wire() {}

    /** Returns a copy of a message with more fields, given as alternating names and values. */
    static JsonObject with(JsonObject message, Object... fields) {
        JsonObject copy = message.deepCopy();
        for (int i = 0; i < fields.length; i += 2) {
            Object value = Objects.requireNonNull(fields[i + 1], (String) fields[i]);
            if (value instanceof String text && !StandardCharsets.UTF_8.newEncoder().canEncode(text)) {
                throw new InvalidRequestException("invalid " + fields[i] + ": not valid Unicode");
            }
            copy.add((String) fields[i], GSON.toJsonTree(value));
        }
        return copy;
    }

    static JsonObject message(Object... fields) {
        return with(new JsonObject(), fields);
    }

    static JsonObject child(JsonObject message, String name) {
        return message.has(name) ? message.getAsJsonObject(name) : new JsonObject();
    }

    static List<JsonObject> children(JsonObject message, String name) {
        Iterable<JsonElement> elements = message.has(name) ? message.getAsJsonArray(name) : List.of();
        return StreamSupport.stream(elements.spliterator(), false).map(JsonElement::getAsJsonObject).toList();
    }

    static String text(JsonObject message, String name) {
        return message.has(name) ? message.get(name).getAsString() : "";
    }

    static long number(JsonObject message, String name) {
        return message.has(name) ? message.get(name).getAsLong() : 0;
    }

    static boolean isTrue(JsonObject message, String name) {
        return message.has(name) && message.get(name).getAsBoolean();
    }

    /** Returns a value for a secret, nonce or request ID. */
    static String randomId() {
        byte[] bytes = new byte[16];
        RANDOM.nextBytes(bytes);
        return HexFormat.of().formatHex(bytes);
    }

    static String sha256(byte[] bytes) {
        try {
            return HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(bytes));
        } catch (NoSuchAlgorithmException impossible) {
            throw new IllegalStateException("every JVM supports SHA-256", impossible);
        }
    }

    /** Converts a duration to milliseconds, rounding up so that a TTL or period is never shortened. */
    static long toMillis(Duration duration) {
        return Countdown.min(duration, Countdown.FOREVER).plusNanos(999_999).toMillis();
    }
}
