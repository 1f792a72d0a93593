package lockstep.client;

import com.google.gson.JsonObject;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/** A token bucket in the cluster, identified by its path, key and period. It is immutable and thread-safe. */
public final class RateLimiter {
    /**
     * The outcome of a request. A denied request consumes no permits.
     *
     * @param retryAfter the estimated time until a denied request could succeed
     */
    public record Decision(boolean isAllowed, long remainingPermits, Duration retryAfter) {}

    private static final String TAKE_METHOD = "RateLimitService/Take";
    private static final int MAX_UNHASHED_KEY_BYTES = 1024;
    private static final String HASH_PREFIX = "lockstep-sha256:";

    private final LockstepClient client;
    private final String path;
    private final JsonObject limit;

    RateLimiter(LockstepClient client, String path, long rate, Duration period) {
        this(client, Wire.message("path", path, "rate", rate, "periodMs", Wire.toMillis(period)));
    }

    private RateLimiter(LockstepClient client, JsonObject limit) {
        this.client = client;
        this.path = Wire.text(limit, "path");
        this.limit = limit;
    }

    /** Returns the same limiter with a different bucket size. */
    public RateLimiter withBurst(long burst) {
        return new RateLimiter(client, Wire.with(limit, "burst", burst));
    }

    /** Returns a limiter with the same settings and a separate bucket. The key can be any string, such as a user name. */
    public RateLimiter forKey(String key) {
        byte[] bytes = key.getBytes(StandardCharsets.UTF_8);
        boolean needsHash = bytes.length > MAX_UNHASHED_KEY_BYTES || key.startsWith(HASH_PREFIX);
        String wireKey = needsHash ? HASH_PREFIX + Wire.sha256(bytes) : new String(bytes, StandardCharsets.UTF_8);
        return new RateLimiter(client, Wire.with(limit, "key", wireKey));
    }

    /** Consumes one permit if it is available now. */
    public boolean tryAcquire() throws InterruptedException {
        return tryAcquire(1, Duration.ZERO).isAllowed();
    }

    /** Waits for one permit, without a limit. */
    public void acquire() throws InterruptedException {
        tryAcquire(1, Countdown.FOREVER);
    }

    /** Waits for permits in FIFO order. The request is denied as soon as it is clear that it would exceed {@code wait}. */
    public Decision tryAcquire(long permits, Duration wait) throws InterruptedException {
        Countdown waitLeft = Countdown.startWait(wait);
        JsonObject request = Wire.with(limit, "cost", permits, "requestId", Wire.randomId(), "poll", true);
        var route = new Route(client, path);
        try {
            while (true) {
                Supplier<JsonObject> poll = () -> Wire.with(request, "waitMs", waitLeft.toWaitMillis());
                JsonObject response = route.await(TAKE_METHOD, poll, waitLeft, client.timeout).body();
                Decision decision = parseDecision(response);
                if (!Wire.isTrue(response, "queued")) {
                    return decision;
                }
                Duration pause = Countdown.min(decision.retryAfter(), waitLeft.remaining());
                Background.await(client.background.whenDoneOrAfter(new CompletableFuture<>(), pause), client::checkOpen);
            }
        } catch (InterruptedException interrupted) {
            route.callWithin(Route.RESPONSE_ALLOWANCE, TAKE_METHOD, () -> Wire.with(request, "withdraw", true));
            throw interrupted;
        }
    }

    /** Reports whether one permit is available, without consuming it. */
    public Decision peek() throws InterruptedException {
        return parseDecision(client.request(path, TAKE_METHOD, Wire.with(limit, "peek", true)));
    }

    /** Refills the bucket. */
    public void reset() throws InterruptedException {
        client.request(path, "RateLimitService/Reset", Wire.message(
                "path", path, "key", Wire.text(limit, "key"), "periodMs", limit.get("periodMs"), "requestId", Wire.randomId()));
    }

    private static Decision parseDecision(JsonObject response) {
        Duration retryAfter = Duration.ofMillis(Wire.number(response, "retryAfterMs"));
        return new Decision(Wire.isTrue(response, "allowed"), Wire.number(response, "remaining"), retryAfter);
    }
}
