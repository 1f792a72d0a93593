package lockstep.client;

import java.lang.ref.WeakReference;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Set;
import java.util.function.Consumer;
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

    /** The fields of a request that is being built. */
    private static final class Draft {
        List<Item> locks;
        List<String> paths;
        long hold;
        long lockDelay;
        int priority;
        byte[] value = NO_VALUE;
        String link = "";
        boolean isReentrant;
        WeakReference<Holding> outer;
    }

    private static final int MAX_LOCKS = 64;
    private static final int MAX_PRIORITY = 1000;
    private static final Duration MAX_LOCK_DELAY = Duration.ofHours(1);
    private static final int MIN_HOLD_MILLIS = 100;
    private static final byte[] NO_VALUE = {};

    /** In the server's order, which is that of their UTF-8 bytes. */
    final List<Item> locks;
    /** In the application's order. */
    final List<String> paths;
    /** In nanoseconds, or 0 for no limit. */
    final long hold;
    /** In nanoseconds. */
    final long lockDelay;
    final int priority;
    final byte[] value;
    final String link;
    final boolean isReentrant;
    /** Null unless the request is nested. The request does not keep the outer grant from being collected. */
    final WeakReference<Holding> outer;

    private LockRequest(Draft draft) {
        locks = draft.locks;
        paths = draft.paths;
        hold = draft.hold;
        lockDelay = draft.lockDelay;
        priority = draft.priority;
        value = draft.value;
        link = draft.link;
        isReentrant = draft.isReentrant;
        outer = draft.outer;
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
        if (other.hasOptions()) {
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
        return copyWith(draft -> {
            draft.locks = sorted;
            draft.paths = allPaths;
        });
    }

    /**
     * Nests the request in a grant, so that it never waits for that grant's locks, and the server can detect deadlocks.
     * A grant can have one nested request at a time, whether waiting or held.
     */
    public LockRequest within(Grant grant) {
        return copyWith(draft -> draft.outer = new WeakReference<>(grant.holding));
    }

    /** If a grant that the request is {@link #within} already holds the locks, shares that grant and its options. */
    public LockRequest reentrant() {
        return copyWith(draft -> draft.isReentrant = true);
    }

    /**
     * Makes the locks expire after a time, from 100 ms to 30 days, even if this process is still running.
     * The stop margin is then at most a sixth of it.
     */
    public LockRequest withHoldLimit(Duration limit) {
        return copyWith(draft -> draft.hold = checkHold(limit));
    }

    /**
     * Keeps the locks unavailable for up to an hour after they expire or are force-released, so that writes in flight
     * can finish. Closing the grant has no delay. A lost grant that is garbage collected stays held for this much longer.
     */
    public LockRequest withLockDelay(Duration delay) {
        return copyWith(draft -> draft.lockDelay = checkLockDelay(delay));
    }

    /**
     * Sets the priority, from 0 (the default) to 1,000. Higher priorities are served first if the namespace's queue
     * policy uses them. A priority never preempts a holder.
     */
    public LockRequest withPriority(int priority) {
        return copyWith(draft -> draft.priority = checkPriority(priority));
    }

    /** Replaces the value of the first lock, which must be exclusive, and clears it when the grant ends. */
    public LockRequest withValue(String text) {
        if (locks.stream().anyMatch(item -> item.path().equals(firstPath()) && item.mode() != Mode.EXCLUSIVE)) {
            throw new InvalidRequestException(firstPath() + ": only an exclusive lock can have a value");
        }
        return copyWith(draft -> draft.value = Arguments.checkValue(text));
    }

    /** Shows the HTTP or HTTPS URL of your job or trace to other users while the locks are held. */
    public LockRequest withLink(String url) {
        return copyWith(draft -> draft.link = Arguments.checkText("link", url));
    }

    static long checkHold(Duration limit) {
        return Arguments.checkDuration("the hold limit", limit, MIN_HOLD_MILLIS);
    }

    static long checkLockDelay(Duration delay) {
        if (delay.isNegative() || delay.compareTo(MAX_LOCK_DELAY) > 0) {
            throw new InvalidRequestException("the lock delay must be between zero and 1 hour, got " + delay);
        }
        return delay.toNanos();
    }

    static int checkPriority(int priority) {
        if (priority < 0 || priority > MAX_PRIORITY) {
            throw new InvalidRequestException("the priority must be between 0 and " + MAX_PRIORITY + ", got " + priority);
        }
        return priority;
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
        if (lockDelay > 0) {
            message.put("lockDelayNs", lockDelay);
        }
        if (priority > 0) {
            message.put("priority", priority);
        }
        return link.isEmpty() ? message : message.put("link", link);
    }

    private boolean hasOptions() {
        return hold > 0 || lockDelay > 0 || priority > 0 || value.length > 0 || !link.isEmpty() || isReentrant || outer != null;
    }

    private LockRequest copyWith(Consumer<Draft> change) {
        var draft = new Draft();
        draft.locks = locks;
        draft.paths = paths;
        draft.hold = hold;
        draft.lockDelay = lockDelay;
        draft.priority = priority;
        draft.value = value;
        draft.link = link;
        draft.isReentrant = isReentrant;
        draft.outer = outer;
        change.accept(draft);
        return new LockRequest(draft);
    }

    private static LockRequest of(Item item) {
        var draft = new Draft();
        draft.locks = List.of(item);
        draft.paths = List.of(Arguments.checkPath(item.path()));
        return new LockRequest(draft);
    }
}
