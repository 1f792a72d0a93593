package lockstep.client;

import java.util.function.Consumer;

/**
 * Work that an application thread hands to the event loop, and waits for. Methods run in the loop unless
 * they say otherwise. A subclass is a state machine, which {@link #advance} moves as far as it can.
 */
abstract class Call {
    /** How long a call may run past its wait limit in an outage or overload. This is enough to replace an unresponsive node. */
    static final long RESPONSE_ALLOWANCE = 5 * Clock.SECOND;
    /** A queued request only hears from a healthy node through keepalives, which are at most this far apart. */
    private static final long KEEPALIVE_ALLOWANCE = Clock.SECOND;
    /** Limits the search through overlapping requests, which is quadratic. */
    private static final int MAX_BLOCKER_CHAIN = 64;
    private static final long WARN_AFTER = 10 * Clock.SECOND;

    final ClientCore core;
    final Latch done = new Latch();
    /** The path that selects the cluster. */
    final String routePath;

    // The caller may set these until it submits the call.
    long startedAt = Clock.now();
    long wait = Clock.FOREVER;
    /** If set, an outage only counts against the wait limit. */
    boolean waitsOutOutages;
    /** If set, the call finishes the work of a lock that was acquired before the client was closed. */
    boolean outlivesClose;

    /** Orders the calls. */
    long number;
    RouteTarget target;
    /** Set when the application is no longer waiting for the result or using the locks. */
    volatile boolean isStopped;

    private final Runnable advanceOnce = this::runAdvance;
    private Consumer<LockstepException> onDecided;
    private LockstepException error;
    private boolean isAwake;
    private long warnAfter = WARN_AFTER;

    Call(ClientCore core, String routePath) {
        this.core = core;
        this.routePath = routePath;
    }

    /** Called once, before {@link #advance}. */
    void start() {}

    /** Called at the start, after {@link #wake}, and a few times per second until the call is decided. */
    void advance() {}

    /** Undoes whatever the call holds or has requested, and calls {@link ClientCore#remove} afterward. It may be called twice. */
    void cleanUp() {
        core.remove(this);
    }

    /** Submits the call and waits for it, in the application's thread. An interrupt cancels it. */
    final void run() throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        core.submit(this);
        try {
            done.await();
        } catch (InterruptedException interrupted) {
            stop();
            throw interrupted;
        }
        throwIfFailed();
    }

    /** Like {@link #run}, but the thread keeps waiting after an interrupt. */
    final void runUninterruptibly() {
        core.submit(this);
        done.awaitUninterruptibly(Clock.FOREVER);
        throwIfFailed();
    }

    /** Starts the call from the event loop. {@code report} later receives its error, or null. */
    final void runInLoop(Consumer<LockstepException> report) {
        onDecided = report;
        core.submitInLoop(this);
    }

    /** Cancels the call, or releases its locks. It is thread-safe. */
    final void stop() {
        isStopped = true;
        core.loop.post(this::handleStop);
    }

    final void wake() {
        if (!isAwake) {
            isAwake = true;
            core.loop.defer(advanceOnce);
        }
    }

    boolean isWanted() {
        return !isStopped;
    }

    final void succeed() {
        core.markDecided(this);
        publishOutcome();
    }

    void fail(LockstepException failure) {
        if (!done.isSet()) {
            error = failure;
            handleStop();
            publishOutcome();
        }
    }

    /** Called when the client is closed. */
    void handleClose() {
        if (!outlivesClose) {
            fail(new ClientClosedException());
        }
    }

    /** Called in place of everything else if the event loop has exited. */
    void abort(ClientClosedException failure) {
        if (!done.isSet()) {
            error = failure;
            done.set();
        }
    }

    /** Enforces the time limits of a call that has not been decided. */
    final void tick() {
        if (Clock.now() >= deadline()) {
            fail(newTimeoutError());
            return;
        }
        if (Clock.since(startedAt) >= warnAfter) {
            warnAfter = 3 * Clock.since(startedAt);
            warnIfSlow();
        }
        wake();
    }

    /** Reports whether the server has put the request in a queue. */
    boolean isQueued() {
        return false;
    }

    /** Returns when the cluster last made progress on this request, or on an earlier one that it is waiting for. */
    long lastProgressAt() {
        return blockingTarget().link.progressAt;
    }

    long deadline() {
        boolean isPausedByMove = wait > 0 && blockingTarget().rejection != null;
        long waitEnd = startedAt + wait + (isPausedByMove ? Clock.SECOND : RESPONSE_ALLOWANCE);
        long outageEnd = Math.max(startedAt, lastProgressAt()) + core.timeout + (isQueued() ? KEEPALIVE_ALLOWANCE : 0);
        return waitsOutOutages ? waitEnd : Math.min(waitEnd, outageEnd);
    }

    void warnIfSlow() {
        if (target.link.breaker.isStalled() && core.warningBudget.tryTake()) {
            core.log.warn("still retrying " + routePath + ": " + target.newUnavailableError().getMessage());
        }
    }

    /** Fails the call during a known outage, unless its wait limit is at least the timeout. Returns whether it did. */
    final boolean failIfCircuitIsOpen() {
        boolean isOpen = core.usesCircuitBreaker && !waitsOutOutages && wait < core.timeout && target.link.breaker.isOpen();
        if (isOpen) {
            fail(new UnavailableException("the circuit breaker is open: " + target.link.newOutageError().getMessage(), "circuit_open"));
        }
        return isOpen;
    }

    final boolean hasWaitLimit() {
        return wait <= Arguments.MAX_DURATION;
    }

    final long waitLeft() {
        return Math.max(startedAt + wait - Clock.now(), 0);
    }

    /** Returns the wait time of a lock request, which is -1 without a limit, and 0 only if the call does not wait at all. */
    final long requestWaitNanos() {
        return !hasWaitLimit() ? -1 : wait == 0 ? 0 : Math.max(waitLeft(), Clock.MILLISECOND);
    }

    /** Returns the target of the running request that this one is waiting for, or else its own. */
    final RouteTarget blockingTarget() {
        Call call = this;
        for (int i = 0; i < MAX_BLOCKER_CHAIN; i++) {
            Call blocker = core.sendOrder.findBlocker(call);
            if (blocker == null) {
                break;
            }
            call = blocker;
        }
        return call.target;
    }

    /** Returns the path to name in errors. */
    String subject() {
        return routePath;
    }

    /** Throws the call's error, if any, in the application's thread. The call must be done. */
    final void throwIfFailed() {
        if (error != null) {
            boolean namesItsSubject = error instanceof LockLostException || error instanceof ClientClosedException;
            throw Errors.copy(error, namesItsSubject ? "" : subject() + ": ");
        }
    }

    private LockstepException newTimeoutError() {
        boolean isResponsive = Clock.since(lastProgressAt()) < KEEPALIVE_ALLOWANCE;
        if (isResponsive && isQueued()) { // the server's timer does not count elections
            return new NotAcquiredException("timed out waiting for the lock", "timed_out");
        }
        UnavailableException outage = blockingTarget().newUnavailableError();
        if (isResponsive && outage.reason().isEmpty() && !target.link.breaker.isStalled()) {
            return new UnavailableException("the request timed out behind this client's other requests", "busy");
        }
        boolean isWaitingForMove = outage.reason().equals("moving") && wait > 0 && hasWaitLimit();
        return isWaitingForMove ? new NotAcquiredException(outage.getMessage(), "moving") : outage;
    }

    private void publishOutcome() {
        done.set();
        if (onDecided != null) {
            Consumer<LockstepException> report = onDecided;
            onDecided = null;
            core.loop.defer(() -> report.accept(error));
        }
    }

    private void handleStop() {
        isStopped = true;
        core.markDecided(this);
        cleanUp();
    }

    private void runAdvance() {
        isAwake = false;
        if (!isStopped) {
            advance();
        }
    }
}
