package lockstep.client;

import com.google.gson.JsonObject;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Sends related requests, such as those of one lease, and retries them unchanged. Each request must
 * be idempotent. A route changes its cluster only when that cluster redirects it, because only the
 * cluster that executed a request can deduplicate a retry. It is thread-safe.
 */
final class Route {
    private static final Logger LOG = LoggerFactory.getLogger(Route.class);
    /** How long a call may run past its wait limit. This is enough to replace an unresponsive node. */
    static final Duration RESPONSE_ALLOWANCE = Duration.ofSeconds(5);
    private static final Duration WARN_AFTER = Duration.ofSeconds(10);
    private static final long MAX_BACKOFF_MILLIS = 300;

    private final LockstepClient client;
    private final String path;
    private final Set<ClusterLink> formerLinks = ConcurrentHashMap.newKeySet();
    private volatile ClusterLink link;
    private volatile boolean hasSent;
    private volatile LockstepException lastFailure;

    Route(LockstepClient client, String path) {
        this.client = client;
        this.path = path;
        this.link = client.homeLink;
    }

    /** If this is false after a call was canceled, no node has received it. */
    boolean hasSent() {
        return hasSent;
    }

    /** Retries a request until it succeeds, is rejected or is canceled. */
    CompletableFuture<Transport.Response> call(String method, Supplier<JsonObject> body) {
        var result = new CompletableFuture<Transport.Response>();
        sendAttempt(result, method, body, 0);
        return result;
    }

    /** Like {@link #call}, but gives up after a time. */
    CompletableFuture<Transport.Response> callWithin(Duration timeout, String method, Supplier<JsonObject> body) {
        return client.background.failAfter(timeout, call(method, body), this::newOutageError);
    }

    RequestSlots longPollSlots() {
        return link.longPollSlots;
    }

    /** Sends a request once. A failure has no effect on the choice of node. */
    CompletableFuture<Transport.Response> longPoll(String method, JsonObject body, Duration limit) {
        return link.selectNode().thenCompose(address -> client.transport.longPoll(address, method, body, limit));
    }

    /**
     * Makes a call on behalf of an application thread. It fails shortly after {@code wait} expires, or
     * after {@code outageLimit} without a response.
     */
    Transport.Response await(String method, Supplier<JsonObject> body, Countdown wait, Duration outageLimit) throws InterruptedException {
        Countdown deadline = Countdown.start(wait.remaining().plus(RESPONSE_ALLOWANCE));
        Countdown[] outage = {Countdown.start(outageLimit)};
        var hasWarned = new AtomicBoolean();
        Runnable checkLimits = () -> {
            client.checkOpen();
            LockstepException failure = lastFailure;
            boolean isMoving = failure != null && failure.reason().equals("moving");
            if (isMoving) { // time spent on a range move counts as waiting
                outage[0] = Countdown.start(outageLimit);
            }
            if (isMoving && !wait.length().isZero() && wait.isExpired()) {
                throw new NotAcquiredException(failure.getMessage(), "moving");
            }
            if (deadline.isExpired() || outage[0].isExpired()) {
                throw newOutageError();
            }
            if (outage[0].withLength(WARN_AFTER).isExpired() && !hasWarned.getAndSet(true)) {
                LOG.warn("still retrying {}", newOutageError().getMessage());
            }
        };
        client.checkOpen();
        // The certificate may have expired while the client was idle. Renewals never wait for the disk.
        Background.await(client.transport.reloadCertificatesIfDue(), client::checkOpen);
        return Background.await(call(method, body), checkLimits);
    }

    private UnavailableException newOutageError() {
        LockstepException failure = lastFailure;
        String cause = failure == null ? "request timed out" : failure.getMessage();
        String reason = failure == null ? "" : failure.reason();
        String summary = reason.equals("busy")
                ? "the cluster is limiting this client's requests, including the renewals of its locks"
                : "the cluster is unavailable; check the endpoints and run `lockstep status`";
        return new UnavailableException(path + ": " + summary + ": " + cause, reason);
    }

    private void sendAttempt(CompletableFuture<Transport.Response> result, String method, Supplier<JsonObject> body, int failureCount) {
        if (result.isDone()) {
            return;
        }
        ClusterLink target = link;
        RequestSlots slots = target.slotsFor(method);
        CompletableFuture<Void> slot = slots.acquire();
        slot.thenCompose(unused -> target.selectNode()).thenCompose(address -> {
            hasSent = true; // before the check, so that a concurrent cancellation sees it
            return result.isDone() ? result : postAndReport(target, address, method, body.get());
        }).whenComplete((response, error) -> {
            slots.release(slot);
            if (result.isDone()) {
                return;
            }
            if (error == null) {
                lastFailure = null;
                result.complete(response);
            } else if (error.getCause() instanceof UnavailableException failure) {
                lastFailure = followRedirect(failure);
                client.background.schedule(backoff(failureCount), () -> sendAttempt(result, method, body, failureCount + 1));
            } else {
                result.completeExceptionally(error.getCause());
            }
        });
    }

    private CompletableFuture<Transport.Response> postAndReport(ClusterLink target, String address, String method, JsonObject body) {
        return client.transport.post(address, method, body).exceptionally(error -> {
            // One node's certificate may be wrong. If all of them are, the next search reports that.
            var failure = error instanceof ConfigException ? new UnavailableException(error.getMessage(), "") : (LockstepException) error;
            if (failure instanceof UnavailableException && !Set.of("busy", "moved", "moving").contains(failure.reason())) {
                target.reportFailure(address);
            }
            throw failure;
        });
    }

    /** Returns the failure to report. Two clusters redirect to each other until a move between them has finished. */
    private UnavailableException followRedirect(UnavailableException failure) {
        if (failure instanceof MovedException moved && moved.addresses.stream().allMatch(ClientConfig::isAddress)) {
            formerLinks.add(link);
            link = client.linkTo(moved.addresses);
            client.background.workers.execute(() -> LOG.debug("{} has moved to {}", path, moved.addresses));
            if (formerLinks.contains(link)) {
                return new UnavailableException(path + ": the path is moving to another cluster: try again in a moment", "moving");
            }
        }
        return failure;
    }

    private static Duration backoff(int failureCount) {
        long limit = Math.min(10L * failureCount * failureCount, MAX_BACKOFF_MILLIS);
        return Duration.ofMillis(ThreadLocalRandom.current().nextLong(limit / 2, limit + 1));
    }
}
