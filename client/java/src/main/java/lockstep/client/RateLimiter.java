package lockstep.client;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;

/** A token bucket in the cluster, identified by its path, key and period. It is immutable and thread-safe. */
public final class RateLimiter {
    /**
     * The outcome of a request. A denied request consumes no permits.
     *
     * @param remainingPermits the permits that are left in the most constrained limiter
     * @param retryAfter the estimated time until a denied request could succeed
     */
    public record Decision(boolean isAllowed, long remainingPermits, Duration retryAfter) {}

    /** A number of permits to consume with {@link LockstepClient#tryAcquireAll}. */
    public record Charge(RateLimiter limiter, long permits) {}

    private static final int MAX_UNHASHED_KEY_BYTES = 1024;
    private static final String HASH_PREFIX = "lockstep-sha256:";

    private final ClientCore core;
    private final Json limit;

    RateLimiter(ClientCore core, String path, long rate, Duration period) {
        this(core, Json.of("path", Arguments.checkPath(path)).put("rate", checkPositive("rate", rate)).put("burst", rate)
                .put("periodNs", checkPositive("period", Clock.toMillis(period)) * Clock.MILLISECOND));
    }

    private RateLimiter(ClientCore core, Json limit) {
        this.core = core;
        this.limit = limit;
    }

    /** Returns the same limiter with a different bucket size. */
    public RateLimiter withBurst(long burst) {
        return new RateLimiter(core, limit.with("burst", checkPositive("burst", burst)));
    }

    /** Returns a limiter with the same settings and a separate bucket. The key can be any string, such as a user name. */
    public RateLimiter forKey(String key) {
        byte[] bytes = key.getBytes(StandardCharsets.UTF_8);
        boolean needsHash = bytes.length > MAX_UNHASHED_KEY_BYTES || key.startsWith(HASH_PREFIX);
        byte[] wireKey = needsHash ? (HASH_PREFIX + Ids.sha256(bytes)).getBytes(StandardCharsets.UTF_8) : bytes;
        return new RateLimiter(core, limit.with("key", wireKey));
    }

    /** Consumes one permit if it is available now. */
    public boolean tryAcquire() throws InterruptedException {
        return tryAcquire(1, Duration.ZERO).isAllowed();
    }

    /** Waits for one permit, without a limit. */
    public void acquire() throws InterruptedException {
        tryAcquire(1, Duration.ofNanos(Clock.FOREVER));
    }

    /** Waits for permits in FIFO order. The request is denied as soon as it is clear that it would exceed {@code wait}. */
    public Decision tryAcquire(long permits, Duration wait) throws InterruptedException {
        return tryAcquireAll(core, List.of(cost(permits)), wait);
    }

    /** Returns a charge against this limiter. */
    public Charge cost(long permits) {
        return new Charge(this, permits);
    }

    /** Reports whether one permit is available, without consuming it. */
    public Decision peek() throws InterruptedException {
        Json body = Json.of("limits", List.of(limit.with("cost", 1))).put("requestId", Ids.randomText()).put("peek", true);
        return parseDecision(RequestCall.routed(core, limit.text("path"), Json.of("takePermits", body)).send());
    }

    /** Refills the bucket. */
    public void reset() throws InterruptedException {
        Json body = Json.of("path", limit.text("path")).put("binaryKey", limit.text("key"))
                .put("periodMs", limit.number("periodNs") / Clock.MILLISECOND).put("requestId", Ids.randomText());
        RequestCall.routed(core, limit.text("path"), Json.of("resetLimiter", body), /* isPinned= */ true).send();
    }

    static Decision tryAcquireAll(ClientCore core, List<Charge> charges, Duration wait) throws InterruptedException {
        if (charges.isEmpty() || charges.stream().anyMatch(charge -> charge.limiter().core != core)) {
            throw new InvalidRequestException("pass at least one charge, and only those of this client's limiters");
        }
        List<Json> limits = charges.stream().map(charge -> charge.limiter().limit.with("cost", checkPositive("cost", charge.permits())))
                .sorted(Comparator.comparing(charged -> charged.text("path").getBytes(StandardCharsets.UTF_8), Arrays::compareUnsigned))
                .toList();
        var call = new PermitCall(core, limits, Arguments.checkWait(wait));
        call.run();
        return parseDecision(call.decision);
    }

    private static long checkPositive(String name, long value) {
        if (value < 1) {
            throw new InvalidRequestException("the " + name + " of a rate limit must be positive");
        }
        return value;
    }

    private static Decision parseDecision(Json decision) {
        Duration retryAfter = Duration.ofMillis(Math.ceilDiv(decision.number("retryAfterNs"), Clock.MILLISECOND));
        return new Decision(decision.isTrue("allowed"), decision.number("remaining"), retryAfter);
    }
}
