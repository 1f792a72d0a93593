package lockstep.client;

import java.lang.ref.WeakReference;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;

/**
 * The locks to acquire in one atomic step, up to 64, and the options for them. It is immutable.
 *
 * <p>A path starts with a slash, and has at most 32 segments and 512 bytes. Paths form a hierarchy,
 * so a lock on {@code /orders} conflicts with one on {@code /orders/42}. The server checks these rules.
 */
public final class LockRequest {
    enum Mode {
        EXCLUSIVE("MODE_EXCLUSIVE"), SHARED("MODE_SHARED"), PERMIT("MODE_PERMIT");

        final String wireName;

        Mode(String wireName) {
            this.wireName = wireName;
        }
    }

    record Item(String path, Mode mode, int permits, int totalPermits) {
        boolean covers(Item other) {
            boolean hasEnough = mode == other.mode && totalPermits == other.totalPermits && permits >= other.permits;
            return path.equals(other.path) && (mode == Mode.EXCLUSIVE || hasEnough);
        }

        boolean conflictsWith(Item other) {
            boolean isRelated = path.equals(other.path) || path.startsWith(other.path + "/") || other.path.startsWith(path + "/");
            return isRelated && !(mode == Mode.SHARED && other.mode == Mode.SHARED);
        }

        Json toJson() {
            Json message = Json.of("path", path).put("mode", mode.wireName);
            return mode == Mode.PERMIT ? message.put("permits", permits).put("totalPermits", totalPermits) : message;
        }
    }

    private static final int MAX_LOCKS = 64;
    private static final int MIN_HOLD_MILLIS = 100;
    private static final byte[] NO_VALUE = {};

    /** In the server's order, which is that of their UTF-8 bytes. */
    final List<Item> locks;
    /** In the application's order. */
    final List<String> paths;
    /** In nanoseconds, or 0 for no limit. */
    final long hold;
    final byte[] value;
    final String link;
    final boolean isReentrant;
    /** Null unless the request is nested. The request does not keep the outer grant from being collected. */
    final WeakReference<Holding> outer;

    private LockRequest(
            List<Item> locks, List<String> paths, long hold, byte[] value, String link, boolean isReentrant, WeakReference<Holding> outer) {
        this.locks = locks;
        this.paths = paths;
        this.hold = hold;
        this.value = value;
        this.link = link;
        this.isReentrant = isReentrant;
        this.outer = outer;
    }

    /** Requests a lock that has at most one holder. */
    public static LockRequest exclusive(String path) {
        return of(new Item(path, Mode.EXCLUSIVE, 0, 0));
    }

    /** Requests a lock that is compatible with other shared locks. */
    public static LockRequest shared(String path) {
        return of(new Item(path, Mode.SHARED, 0, 0));
    }

    /** Requests permits from a semaphore. All clients must use the same {@code totalPermits} for a path. */
    public static LockRequest semaphore(String path, int permits, int totalPermits) {
        if (permits < 1 || permits > totalPermits) {
            throw new InvalidRequestException(path + ": permits must be between 1 and " + totalPermits + ", got " + permits);
        }
        return of(new Item(path, Mode.PERMIT, permits, totalPermits));
    }

    /**
     * Returns a request for both sets of locks. A caller that holds no other lock cannot deadlock on it.
     * Options apply to all locks, so set them on the result.
     */
    public LockRequest and(LockRequest other) {
        if (other.hold > 0 || other.value.length > 0 || !other.link.isEmpty() || other.isReentrant || other.outer != null) {
            throw new InvalidRequestException(other.firstPath() + ": options apply to the whole request, so set them after and()");
        }
        if (locks.size() + other.locks.size() > MAX_LOCKS) {
            throw new InvalidRequestException(firstPath() + ": a request can have at most " + MAX_LOCKS + " locks");
        }
        List<Item> sorted = Stream.concat(locks.stream(), other.locks.stream())
                .sorted(Comparator.comparing(item -> item.path().getBytes(StandardCharsets.UTF_8), Arrays::compareUnsigned)).toList();
        List<String> allPaths = Stream.concat(paths.stream(), other.paths.stream()).toList();
        if (Set.copyOf(allPaths).size() < allPaths.size()) {
            throw new InvalidRequestException("a request must not name a path twice: " + allPaths);
        }
        return new LockRequest(sorted, allPaths, hold, value, link, isReentrant, outer);
    }

    /**
     * Nests the request in a grant, so that it never waits for that grant's locks, and the server can detect deadlocks.
     * A grant can have one nested request at a time, whether waiting or held.
     */
    public LockRequest within(Grant grant) {
        return new LockRequest(locks, paths, hold, value, link, isReentrant, new WeakReference<>(grant.holding));
    }

    /** If a grant that the request is {@link #within} already holds the locks, shares that grant and its options. */
    public LockRequest reentrant() {
        return new LockRequest(locks, paths, hold, value, link, /* isReentrant= */ true, outer);
    }

    /**
     * Makes the locks expire after a time, from 100 ms to 30 days, even if this process is still running.
     * The stop margin is then at most a sixth of it.
     */
    public LockRequest withHoldLimit(Duration limit) {
        return new LockRequest(locks, paths, checkHold(limit), value, link, isReentrant, outer);
    }

    /** Replaces the value of the first lock, which must be exclusive, and clears it when the grant ends. */
    public LockRequest withValue(String text) {
        if (locks.stream().anyMatch(item -> item.path().equals(firstPath()) && item.mode() != Mode.EXCLUSIVE)) {
            throw new InvalidRequestException(firstPath() + ": only an exclusive lock can have a value");
        }
        return new LockRequest(locks, paths, hold, Arguments.checkValue(text), link, isReentrant, outer);
    }

    /** Shows the HTTP or HTTPS URL of your job or trace to other users while the locks are held. */
    public LockRequest withLink(String url) {
        return new LockRequest(locks, paths, hold, value, Arguments.checkText("link", url), isReentrant, outer);
    }

    static long checkHold(Duration limit) {
        return Arguments.checkDuration("the hold limit", limit, MIN_HOLD_MILLIS);
    }

    String firstPath() {
        return paths.getFirst();
    }

    /** The server routes a request by its smallest path. */
    String routePath() {
        return locks.getFirst().path();
    }

    boolean isShared() {
        for (Item item : locks) {
            if (item.mode() != Mode.SHARED) {
                return false;
            }
        }
        return true;
    }

    /** Reports whether a grant of this request allows everything that the other asks for. */
    boolean covers(LockRequest other) {
        return other.locks.stream().allMatch(wanted -> locks.stream().anyMatch(held -> held.covers(wanted)));
    }

    /** Errs toward a conflict for semaphores, and for namespaces without a hierarchy. */
    boolean conflictsWith(LockRequest other) {
        return other.locks.stream().anyMatch(wanted -> locks.stream().anyMatch(held -> held.conflictsWith(wanted)));
    }

    /** Returns the fields of an Acquire request. */
    Json toJson() {
        return toJson(locks);
    }

    /** Returns the fields of an AcquireLease request. It keeps the application's order, which gives an adopter the same first path. */
    Json toLeaseJson() {
        return toJson(locks.stream().sorted(Comparator.comparingInt(item -> paths.indexOf(item.path()))).toList());
    }

    private Json toJson(List<Item> items) {
        Json message = items.getFirst().toJson();
        if (items.size() > 1) {
            message.put("additionalLocks", items.stream().skip(1).map(Item::toJson).toList());
        }
        if (hold > 0) {
            message.put("holdNs", hold);
        }
        return link.isEmpty() ? message : message.put("link", link);
    }

    private static LockRequest of(Item item) {
        return new LockRequest(List.of(item), List.of(Arguments.checkPath(item.path())), 0, NO_VALUE, "", /* isReentrant= */ false, null);
    }
}
