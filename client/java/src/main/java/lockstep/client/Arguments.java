package lockstep.client;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Objects;

/** Validates the application's arguments. The server checks everything that can be sent to it unchanged. */
final class Arguments {
    /** The server's limit for waits, holds and leases. */
    static final long MAX_DURATION = 30 * Clock.DAY;
    private static final int MAX_VALUE_BYTES = 4096;

    private Arguments() {}

    /** Rejects unpaired surrogates, which UTF-8 would turn into question marks, so that two different paths became one. */
    static String checkText(String name, String text) {
        for (int i = 0; i < Objects.requireNonNull(text, name).length(); ) {
            int codePoint = text.codePointAt(i);
            if (codePoint >= Character.MIN_SURROGATE && codePoint <= Character.MAX_SURROGATE) {
                throw new InvalidRequestException("invalid " + name + ": not valid Unicode");
            }
            i += Character.charCount(codePoint);
        }
        return text;
    }

    static String checkPath(String path) {
        return checkText("path", path);
    }

    static byte[] checkValue(String text) {
        return checkValue(checkText("value", text).getBytes(StandardCharsets.UTF_8));
    }

    /** Returns a copy, because the value is sent later, from another thread. */
    static byte[] checkValue(byte[] data) {
        if (data.length > MAX_VALUE_BYTES) {
            throw new InvalidRequestException("the value has " + data.length + " bytes, but the limit is " + MAX_VALUE_BYTES);
        }
        return data.clone();
    }

    static long checkWait(Duration wait) {
        if (wait.isNegative()) {
            throw new InvalidRequestException("the wait must not be negative, got " + wait);
        }
        return Clock.toNanos(wait);
    }

    static long checkDuration(String name, Duration duration, long minimumMillis) {
        long nanos = Clock.toNanos(duration);
        if (nanos < minimumMillis * Clock.MILLISECOND || nanos > MAX_DURATION) {
            throw new InvalidRequestException(name + " must be between " + minimumMillis + " ms and 30 days, got " + duration);
        }
        return nanos;
    }
}
