package lockstep.client;

import com.google.gson.JsonObject;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Acquires a lease on the calling thread. */
final class AcquireCall {
    private static final Logger LOG = LoggerFactory.getLogger(AcquireCall.class);
    /** The server drops a waiter after 10 seconds without a request. This leaves time to fail over. */
    private static final Duration LONG_POLL_LIMIT = Duration.ofMillis(3500);
    private static final Duration MIN_POLL_INTERVAL = Duration.ofMillis(250);
    private static final Duration MAX_POLL_INTERVAL = Duration.ofSeconds(1);
    private static final Duration WARN_AFTER = Duration.ofSeconds(10);

    private final LockstepClient client;
    private final String path;
    private final Lease.Terms terms;
    private final Countdown wait;
    private JsonObject request;
    private Duration outageLimit;
    private Countdown nextWarning = Countdown.start(WARN_AFTER);

    AcquireCall(LockstepClient client, LockRequest locks, Lease.Terms terms, Countdown wait) {
        this.client = client;
        this.path = locks.firstPath();
        this.terms = terms;
        this.wait = wait;
        this.outageLimit = client.timeout;
        this.request = Wire.with(locks.toMessage(), "ttlMs", Wire.toMillis(terms.ttl()), "label", client.label, "host", client.hostName);
    }

    AcquireCall setValue(String value) {
        request = Wire.with(request, "value", value);
        return this;
    }

    AcquireCall setOutageLimit(Duration limit) {
        outageLimit = limit;
        return this;
    }

    Grant run() throws InterruptedException {
        while (true) {
            if (Thread.interrupted()) {
                throw new InterruptedException();
            }
            Lease lease = client.openLease(path, terms);
            Grant grant = null;
            try {
                grant = acquireLease(lease);
                return grant;
            } catch (LockLostException | RejectedException error) {
                // The lease can end before its caller sees it, for example during a pause. That needs a new secret.
                if (error instanceof RejectedException && !Lease.isEndReason(error.reason())) {
                    throw error;
                }
                client.checkOpen();
                if (wait.withLength(wait.length().plus(Route.RESPONSE_ALLOWANCE)).isExpired()) {
                    throw new UnavailableException(path + ": the lock expired before it could be used: use a longer TTL", "lease_ended");
                }
            } finally {
                if (grant == null) {
                    lease.abandon();
                }
            }
        }
    }

    private Grant acquireLease(Lease lease) throws InterruptedException {
        Transport.Response response = pollServer(lease);
        if (Wire.isTrue(response.body(), "queued")) {
            response = waitInQueue(lease);
        }
        lease.recordGrant(response);
        if (lease.needsRenewalBeforeUse()) {
            lease.recordGrant(lease.route.await("LeaseService/Extend", lease::credentials, wait, outageLimit));
        }
        return lease.startHolding();
    }

    /** The client's oldest waiters use long polls, and the others poll at intervals. */
    private Transport.Response waitInQueue(Lease lease) throws InterruptedException {
        RequestSlots slots = lease.route.longPollSlots();
        CompletableFuture<Void> slot = slots.acquire();
        try {
            while (!wait.isExpired()) {
                warnIfSlow();
                Duration pause = Countdown.min(wait.remaining(), Countdown.min(terms.ttl().dividedBy(4), MAX_POLL_INTERVAL));
                Background.await(client.background.whenDoneOrAfter(slot, pause), client::checkOpen);
                Optional<Transport.Response> granted = slot.isDone() ? awaitGrant(lease) : Optional.empty();
                Transport.Response response = granted.isPresent() ? granted.get() : pollServer(lease);
                if (!Wire.isTrue(response.body(), "queued")) {
                    return response;
                }
            }
            throw newTimeoutError();
        } finally {
            slots.release(slot);
        }
    }

    /** Sends a request that returns at once. It joins the queue, keeps its place there, or returns the grant. */
    private Transport.Response pollServer(Lease lease) throws InterruptedException {
        try {
            return lease.route.await("LeaseService/Acquire", () -> buildRequest(lease, /* isPoll= */ true), wait, outageLimit);
        } catch (NotAcquiredException | InvalidRequestException rejected) {
            if (!rejected.reason().equals("moving")) {
                lease.markRejected(); // every copy of the request gets this rejection
            }
            // If a short wait expires before the request is sent, the server treats the request as a single try.
            boolean isTimeout = rejected.reason().equals("timed_out") || rejected.reason().equals("held") && !wait.length().isZero();
            throw isTimeout ? newTimeoutError() : rejected;
        }
    }

    /** Sends a request that returns as soon as the lease is granted. The next poll finds the cause of any failure. */
    private Optional<Transport.Response> awaitGrant(Lease lease) throws InterruptedException {
        Duration limit = Countdown.min(wait.remaining(), LONG_POLL_LIMIT);
        Countdown pause = Countdown.start(Countdown.min(limit, MIN_POLL_INTERVAL));
        var longPoll = lease.route.longPoll("LeaseService/Acquire", buildRequest(lease, /* isPoll= */ false), limit);
        Transport.Response response = Background.await(longPoll.exceptionally(error -> null), client::checkOpen);
        if (response == null) {
            TimeUnit.NANOSECONDS.sleep(pause.remaining().toNanos());
        }
        return Optional.ofNullable(response);
    }

    private JsonObject buildRequest(Lease lease, boolean isPoll) {
        return Wire.with(request, "secret", lease.secret, "waitMs", wait.toWaitMillis(), "poll", isPoll);
    }

    private NotAcquiredException newTimeoutError() {
        return new NotAcquiredException(path + ": timed out waiting for the lock", "timed_out");
    }

    private void warnIfSlow() {
        if (nextWarning.isExpired() && !request.has("value")) { // election candidates are expected to wait
            nextWarning = nextWarning.withLength(nextWarning.length().multipliedBy(2));
            String format = "still waiting for {}{}: run `lockstep locks {}` for details. Deadlocks are not detected";
            JsonObject query = Wire.message("path", path, "limit", 1, "describe", true);
            new Route(client, path).callWithin(Route.RESPONSE_ALLOWANCE, "LockService/Explain", () -> query)
                    .thenApply(AcquireCall::describeHolder).exceptionally(error -> "")
                    .thenAcceptAsync(holder -> LOG.warn(format, path, holder, path), client.background.workers);
        }
    }

    private static String describeHolder(Transport.Response response) {
        return Wire.children(Wire.child(Wire.child(response.body(), "explanation"), "description"), "holders").stream()
                .findFirst().map(holder -> " (holder: " + Wire.text(holder, "summary") + ")").orElse("");
    }
}
