package lockstep.client;

import com.google.gson.JsonObject;
import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Tracks one lease from its first request to its release. A lost lease is still renewed, because the
 * application may still be running its critical section. It is thread-safe.
 */
final class Lease {
    /** A loss is reported {@code stopMargin} before the lease can expire. */
    record Terms(Duration ttl, Duration stopMargin, boolean isRenewed) {}

    private record Loss(String detail, String reason) {}

    static final Duration MAX_TTL = Duration.ofDays(30);
    private static final Logger LOG = LoggerFactory.getLogger(Lease.class);
    /** A revocation is only discovered by a renewal, so even a long TTL is renewed this often. */
    private static final Duration MAX_RENEWAL_INTERVAL = Duration.ofSeconds(5);
    private static final String RELEASE_METHOD = "LeaseService/Release";
    private static final Duration RELEASE_WAIT = Duration.ofSeconds(5);
    /** Makes a release happen before the next grant in this JVM, as the Java memory model expects of a lock. */
    private static final AtomicLong HANDOFF_COUNT = new AtomicLong();

    final String path;
    final String secret = Wire.randomId();
    final Route route;
    /** Completes when the lease needs no more requests. */
    final CompletableFuture<Void> finished = new CompletableFuture<>();
    private final LockstepClient client;
    private final Terms terms;
    /** The reference is weak because the thread may refer to the grant, even after it has exited. */
    private final WeakReference<Thread> acquiringThread = new WeakReference<>(Thread.currentThread());
    private final CompletableFuture<Loss> firstLoss = new CompletableFuture<>();

    // Guarded by this.
    private JsonObject grantMessage = new JsonObject();
    private Countdown validity = Countdown.start(Duration.ZERO);
    private Countdown nextRenewal = validity;
    private CompletableFuture<?> renewal = CompletableFuture.completedFuture(null);
    private Future<?> timer = renewal;
    private String renewalFailure = "";
    private WeakReference<Grant> grantReference;
    private Throwable acquireSite;
    private boolean isRenewalRejected;
    private boolean isAcquireRejected;
    private boolean isReleased;
    private boolean hasWarnedOfOpenGrant;

    Lease(LockstepClient client, String path, Terms terms) {
        this.client = client;
        this.path = path;
        this.terms = terms;
        this.route = new Route(client, path);
    }

    static boolean isEndReason(String reason) {
        return Set.of("lease_ended", "lease_unknown", "not_holder", "revoked").contains(reason);
    }

    /** The token distinguishes this lease from one created by a delayed duplicate request. */
    synchronized JsonObject credentials() {
        return Wire.message("secret", secret, "token", Wire.number(grantMessage, "token"));
    }

    /** Records the response to an Acquire or Extend request. */
    synchronized void recordGrant(Transport.Response response) {
        grantMessage = response.body();
        validity = response.sentAt().withLength(Duration.ofMillis(Wire.number(grantMessage, "validForMs")));
        Duration waited = Duration.ofMillis(Wire.number(grantMessage, "waitedMs"));
        nextRenewal = response.sentAt().withLength(waited.plus(renewalInterval()));
        renewalFailure = "";
    }

    /** The TTL starts at the grant, which may be long before a waiter learns of it. */
    synchronized boolean needsRenewalBeforeUse() {
        return validity.remainingOnBothClocks().compareTo(terms.ttl().multipliedBy(3).dividedBy(4)) < 0;
    }

    /** Hands the lease to the application and starts renewing it. */
    synchronized Grant startHolding() {
        client.checkOpen();
        if (timeUntilLoss().isZero()) {
            throw newLostError(new Loss("it expired before it could be used", "not_extended"));
        }
        HANDOFF_COUNT.get();
        var grant = new Grant(this, grantMessage);
        grantReference = new WeakReference<>(grant);
        acquireSite = new Throwable("the grant was acquired here");
        renewAndCheck();
        return grant;
    }

    /** Returns why the lease is not safe to use, or null. */
    synchronized LockLostException invalidReason() {
        detectLoss();
        Loss loss = firstLoss.getNow(isReleased ? new Loss("it was released", "released") : null);
        return loss == null ? null : newLostError(loss);
    }

    synchronized Duration remaining() {
        return invalidReason() == null ? timeUntilLoss() : Duration.ZERO;
    }

    void addLossListener(Consumer<LockLostException> listener) {
        firstLoss.thenAcceptAsync(loss -> {
            try {
                listener.accept(newLostError(loss));
            } catch (RuntimeException error) {
                LOG.error("the loss listener for {} failed", path, error);
            }
        }, client.background.workers);
    }

    synchronized boolean isHeldByCurrentThread() {
        return !isReleased && acquiringThread.refersTo(Thread.currentThread());
    }

    /** Records that the server has rejected the request, so there is nothing to release. */
    synchronized void markRejected() {
        isAcquireRejected = true;
    }

    /** Releases the lease in the background after a failed acquire, which may have been granted anyway. */
    void abandon() {
        startRelease(RELEASE_METHOD, this::releaseRequest);
    }

    /** Releases the lease, and returns the loss if there was one. Only the first call has an effect. */
    Optional<LockLostException> release() {
        return releaseAndWait(RELEASE_METHOD, this::releaseRequest);
    }

    /** Like {@link #release}, but the server keeps the lock until {@code hold} expires, even if this process exits. */
    Optional<LockLostException> releaseAfter(Countdown hold) {
        if (hold.isExpired()) {
            return release();
        }
        String adopter = Wire.randomId(); // only an adoption can shorten a lease
        return releaseAndWait("LeaseService/Extend",
                () -> Wire.with(credentials(), "adopter", adopter, "ttlMs", Math.max(1, Wire.toMillis(hold.remaining()))));
    }

    /**
     * Extends a lease that is not renewed automatically. It retries until the lease is lost, ignoring
     * interrupts, and returns whether it succeeded.
     */
    boolean extend(Duration ttl) {
        if (invalidReason() != null) {
            return false;
        }
        JsonObject request = Wire.with(credentials(), "ttlMs", Wire.toMillis(ttl));
        var call = route.callWithin(remaining(), "LeaseService/Extend", () -> request).whenComplete(this::recordRenewal);
        return Background.awaitUninterruptibly(call.handle((response, error) -> error == null)) && invalidReason() == null;
    }

    /**
     * Asks the server about a forced release, which the renewals would only discover later. Returns the
     * loss, an {@link UnavailableException} if there is no response in time, or null.
     */
    LockstepException queryForcedRelease(Duration timeout) {
        var call = route.callWithin(timeout, "LeaseService/Extend", this::credentials);
        return Background.awaitUninterruptibly(call.handle((response, error) ->
                detectForcedRelease(error) ? invalidReason() : error instanceof UnavailableException outage ? outage : null));
    }

    /** Records a loss if the lease is about to expire or the client is closed. */
    synchronized void detectLoss() {
        if (grantReference == null || isReleased || firstLoss.isDone()) {
            return;
        }
        if (timeUntilLoss().isZero()) {
            String cause = renewalFailure.isEmpty() ? "the process was paused or the cluster is unreachable" : renewalFailure;
            recordLoss(new Loss(terms.isRenewed() ? "it was not renewed in time (" + cause + ")" : "its TTL has expired", "not_extended"));
        } else if (client.isClosed() && terms.isRenewed()) {
            recordLoss(new Loss("the client is closed", "closed"));
        }
    }

    /** Logs a warning, at most once, if the lease is lost but still keeps other clients waiting. */
    void warnIfStillHeld() {
        Throwable site;
        synchronized (this) {
            Loss loss = firstLoss.getNow(null);
            boolean hasEnded = isRenewalRejected && validity.isExpired() || loss != null && loss.reason().equals("lease_ended");
            if (loss == null || hasEnded || isReleased || !terms.isRenewed() || hasWarnedOfOpenGrant) {
                return;
            }
            hasWarnedOfOpenGrant = true;
            site = acquireSite;
        }
        LOG.warn("{} was lost, but is still held because its grant is open", path, site);
    }

    private synchronized void renewAndCheck() {
        detectLoss();
        boolean isRenewable = terms.isRenewed() && !isRenewalRejected;
        if (isReleased) {
            return;
        }
        // The holder of a lease that is not renewed may rely on its expiry. No block can have a collected grant.
        boolean isAbandoned = grantReference.refersTo(null) && (client.isClosed() || isRenewalRejected);
        boolean isLeftToExpire = terms.isRenewed() ? isAbandoned : firstLoss.isDone();
        if (isLeftToExpire) {
            renewal.cancel(false);
            finished.complete(null);
            return;
        }
        if (isRenewable && renewal.isDone() && nextRenewal.remainingOnBothClocks().isZero()) {
            nextRenewal = Countdown.start(renewalInterval());
            var call = route.call("LeaseService/Extend", this::credentials);
            renewal = call;
            call.whenComplete(this::recordRenewal);
        }
        if (acquireSite != null && terms.isRenewed() && grantReference.refersTo(null)) {
            Throwable site = acquireSite;
            acquireSite = null;
            client.background.workers.execute(() -> LOG.warn("{} stays locked, because its grant was never closed", path, site));
        }
        Duration delay = Countdown.min(renewalInterval().dividedBy(4), Duration.ofSeconds(1));
        timer = client.background.schedule(firstLoss.isDone() ? delay : Countdown.min(delay, timeUntilLoss()), this::renewAndCheck);
    }

    private synchronized void recordRenewal(Transport.Response response, Throwable error) {
        detectLoss(); // a late response must not hide a period in which the lease was invalid
        if (isReleased) {
            return;
        }
        if (error == null) {
            recordGrant(response);
        } else if (error instanceof RejectedException rejected && isEndReason(rejected.reason())) {
            isRenewalRejected = true;
            recordLoss(new Loss(rejected.getMessage(), rejected.reason().equals("revoked") ? "revoked" : "lease_ended"));
        } else {
            renewalFailure = error.getMessage();
        }
    }

    private void recordLoss(Loss loss) {
        if (!firstLoss.complete(loss)) {
            return;
        }
        if (loss.reason().equals("closed")) {
            return; // close() logs the warning itself
        }
        client.background.workers.execute(() -> LOG.warn("lost the lock {}: {}", path, loss.detail()));
        if (!isReleased) {
            client.background.schedule(terms.stopMargin(), () -> client.background.workers.execute(this::warnIfStillHeld));
        }
    }

    private Optional<LockLostException> releaseAndWait(String method, Supplier<JsonObject> body) {
        if (!startRelease(method, body)) {
            return Optional.empty();
        }
        Background.awaitUninterruptibly(client.background.whenDoneOrAfter(finished, RELEASE_WAIT));
        if (!finished.isDone()) {
            LOG.warn("the release of {} is continuing in the background, and the lock expires if it fails", path);
        }
        return Optional.ofNullable(firstLoss.getNow(null)).map(this::newLostError);
    }

    /** Returns false if the release has already started. */
    private boolean startRelease(String method, Supplier<JsonObject> body) {
        boolean needsRequest;
        synchronized (this) {
            if (isReleased) {
                return false;
            }
            detectLoss();
            isReleased = true;
            timer.cancel(false);
            renewal.cancel(false);
            needsRequest = !isAcquireRejected && route.hasSent();
        }
        HANDOFF_COUNT.incrementAndGet();
        if (needsRequest) {
            // The TTL does not count down while the cluster has no leader, so keep trying for a while longer.
            // A late retry, or one that follows an adoption, may find that its first attempt has ended the lease.
            Countdown conclusive = Countdown.start(method.equals(RELEASE_METHOD) ? RELEASE_WAIT : Duration.ZERO);
            route.callWithin(terms.ttl().plus(client.timeout), method, body)
                    .whenComplete((response, error) -> finishRelease(error, !conclusive.isExpired()));
        } else {
            finished.complete(null);
        }
        return true;
    }

    private synchronized void finishRelease(Throwable error, boolean isConclusive) {
        if (isConclusive) {
            detectForcedRelease(error);
        }
        if (grantReference != null && error != null && !(error instanceof RejectedException rejected && isEndReason(rejected.reason()))) {
            client.background.workers.execute(() -> LOG.warn("{} stays locked until it expires: {}", path, error.getMessage()));
        }
        finished.complete(null);
    }

    /** Records a loss and returns true if the error shows that the lease ended before it could expire. */
    private synchronized boolean detectForcedRelease(Throwable error) {
        boolean isForceReleased = error instanceof RejectedException rejected && isEndReason(rejected.reason())
                && !rejected.reason().equals("revoked") && grantReference != null && !validity.remainingOnBothClocks().isZero();
        if (isForceReleased) {
            recordLoss(new Loss(error.getMessage(), "lease_ended"));
        }
        return isForceReleased;
    }

    /** Omits the token, because the lease may have lost its first lock and still hold others. */
    private JsonObject releaseRequest() {
        return Wire.message("secret", secret);
    }

    /** This is a third of the TTL with the default stop margin. A longer margin leaves less time to fail over, so it is shorter then. */
    private Duration renewalInterval() {
        return Countdown.min(terms.ttl().minus(terms.stopMargin()).multipliedBy(2).dividedBy(5), MAX_RENEWAL_INTERVAL);
    }

    private Duration timeUntilLoss() {
        return validity.withLength(validity.length().minus(terms.stopMargin())).remainingOnBothClocks();
    }

    private LockLostException newLostError(Loss loss) {
        return new LockLostException("lock " + path + " is no longer safe to use, so stop the work: " + loss.detail(), loss.reason());
    }
}
