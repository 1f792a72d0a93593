package lockstep.client;

import java.util.function.BooleanSupplier;

/** Acquires a lease, which nothing renews. A call that fails or is canceled releases it. */
final class LeaseAcquisition extends Call {
    private static final long POLL_INTERVAL = 500 * Clock.MILLISECOND;

    // The caller may set these until it submits the call.
    /** If it is not null, waiting would deadlock, and this is why. */
    String deadlockAdvice;
    String traceContext = "";

    // The results. The secret is null while there is no request.
    String secret;
    Json leased;
    Countdown validity;

    private final LockRequest request;
    private final long ttl;
    private boolean isQueued;
    private boolean isPaused;
    private int pendingReleases;

    LeaseAcquisition(ClientCore core, LockRequest request, long ttl) {
        super(core, request.routePath());
        this.request = request;
        this.ttl = ttl;
    }

    Lease toLease() {
        return new Lease(subject(), leased.child("grant").number("token"), leased.child("grant").number("floor"), secret);
    }

    @Override
    void start() {
        failIfCircuitIsOpen();
    }

    @Override
    void advance() {
        if (secret != null || isPaused) {
            return;
        }
        core.sendOrder.enqueue(this, request.paths, request.isShared());
        if (core.sendOrder.findBlocker(this) != null) {
            return;
        }
        if (waitLeft() == 0) {
            core.sendOrder.dequeue(this);
        }
        secret = Ids.randomText(); // a new one for each attempt, so that two clusters never have leases with the same secret
        target.resolveLink();
        poll();
    }

    @Override
    void cleanUp() {
        releaseLease();
        if (pendingReleases == 0) {
            core.remove(this);
        }
    }

    @Override
    void fail(LockstepException error) {
        boolean isOwnFault = deadlockAdvice != null && error instanceof NotAcquiredException;
        super.fail(isOwnFault ? new DeadlockException(deadlockAdvice, "deadlock") : error);
    }

    @Override
    String subject() {
        return request.firstPath();
    }

    @Override
    boolean isQueued() {
        return isQueued;
    }

    @Override
    long lastProgressAt() {
        Connection connection = isQueued ? target.link.openRequestConnection() : null;
        boolean isWaitingThere = connection != null && connection.welcome != null && !target.link.breaker.isStalled();
        return isWaitingThere ? connection.receivedAt : super.lastProgressAt();
    }

    /** Joins the queue, keeps the place in it, or gets the grant. */
    private void poll() {
        if (!isWanted()) {
            return;
        }
        Json body = request.toLeaseJson().putAll(LeaseRequests.identify(secret))
                .put("holdNs", ttl).put("waitNs", requestWaitNanos()).put("label", core.label).put("host", core.hostName);
        Countdown sinceSent = Countdown.start(0);
        BooleanSupplier isWantedHere = () -> isWanted() && !target.isOutdated();
        target.link.call(Json.of("acquireLease", body).put("traceContext", traceContext), isWantedHere, (response, error) -> {
            if (!isWanted()) {
                return;
            }
            if (error != null) {
                handleError(error);
                return;
            }
            target.link.progressAt = Clock.now();
            core.sendOrder.dequeue(this);
            isQueued = !response.body().has("grant");
            if (isQueued) {
                awaitGrant();
            } else {
                leased = response.body();
                validity = sinceSent.withHoldTime(leased.number("holdRemainingNs"));
                core.remove(this);
                succeed();
            }
        });
    }

    /** The server responds within seconds even without a grant, in time for the poll that keeps the lease queued. */
    private void awaitGrant() {
        target.link.callOnce(Json.of("awaitLease", LeaseRequests.identify(secret)),
                (_, error) -> core.loop.schedule(error == null ? 0 : POLL_INTERVAL, this::poll));
    }

    private void handleError(LockstepException error) {
        if (error instanceof NotAcquiredException) {
            secret = null; // every copy of the request gets this rejection, so there is nothing to release
        }
        boolean isBystander = isQueued && error instanceof DeadlockException; // it holds nothing, so it can queue again
        boolean canRetry = isBystander || Errors.isOutage(error) || Errors.isMove(error) || Errors.isGrantGone(error);
        if (!canRetry) {
            // A denial leaves a queued lease in place, except for "forbidden", which means that the cluster dropped it.
            fail(isQueued && !error.reason().equals("forbidden") ? Errors.markOutcomeUnknown(error) : error);
            return;
        }
        releaseLease();
        isQueued = false;
        isPaused = true;
        Runnable retry = () -> {
            isPaused = false;
            wake();
        };
        if (Errors.isMove(error)) {
            target.followMove(error, retry);
        } else {
            retry.run();
        }
    }

    private void releaseLease() {
        if (secret == null) {
            return;
        }
        Json body = LeaseRequests.identify(secret);
        secret = null;
        pendingReleases++;
        // The TTL does not count down while the cluster has no leader, so keep trying for a while longer.
        LeaseRequests.release(target.link, body, target.link.nodes.hasConnected() ? ttl + core.timeout : 0, _ -> {
            pendingReleases--;
            if (isStopped) {
                cleanUp();
            }
        });
    }
}
