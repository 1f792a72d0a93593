package lockstep.client;

import com.google.gson.JsonObject;
import java.util.List;
import java.util.stream.Stream;

/**
 * The locks to acquire in one atomic step, up to 64. It is immutable.
 *
 * <p>A path starts with a slash, and has at most 32 segments and 512 bytes. Paths form a hierarchy,
 * so a lock on {@code /orders} conflicts with one on {@code /orders/42}. The server checks these rules.
 */
public final class LockRequest {
    private final List<JsonObject> locks;

    private LockRequest(List<JsonObject> locks) {
        this.locks = locks;
    }

    /** Requests a lock that has at most one holder. */
    public static LockRequest exclusive(String path) {
        return new LockRequest(List.of(Wire.message("path", path, "mode", "MODE_EXCLUSIVE")));
    }

    /** Requests a lock that is compatible with other shared locks. */
    public static LockRequest shared(String path) {
        return new LockRequest(List.of(Wire.message("path", path, "mode", "MODE_SHARED")));
    }

    /** Requests permits from a semaphore. All clients must use the same {@code totalPermits} for a path. */
    public static LockRequest semaphore(String path, int permits, int totalPermits) {
        if (permits < 1 || permits > totalPermits) {
            throw new InvalidRequestException(path + ": permits must be between 1 and " + totalPermits + ", got " + permits);
        }
        return new LockRequest(List.of(Wire.message("path", path, "permits", permits, "totalPermits", totalPermits)));
    }

    /** Returns a request for both sets of locks. A caller that holds no other lock cannot deadlock on it. */
    public LockRequest and(LockRequest other) {
        return new LockRequest(Stream.concat(locks.stream(), other.locks.stream()).toList());
    }

    String firstPath() {
        return Wire.text(locks.get(0), "path");
    }

    JsonObject toMessage() {
        return Wire.with(locks.get(0), "additionalLocks", locks.subList(1, locks.size()));
    }
}
