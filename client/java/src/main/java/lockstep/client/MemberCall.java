package lockstep.client;

import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;

/**
 * Keeps a process in a group, as docs/internals/protocol.md describes. The call succeeds with the first join, and then continues
 * in the event loop, so that a member needs no thread.
 */
final class MemberCall extends Call {
    /** Allows for a session with the default TTL to expire, plus a leader change. */
    private static final long DEFAULT_NAME_WAIT = 40 * Clock.SECOND;
    /** How long a rejoin waits for the name before it checks the holder again. */
    private static final long RECLAIM_WAIT = 5 * Clock.SECOND;
    private static final long VALIDITY_CHECK_INTERVAL = 250 * Clock.MILLISECOND;

    /** Completes with the cause when the membership ends. */
    final CompletableFuture<LockLostException> ended = new CompletableFuture<>();
    /** Set when the member has left and its name and the gate are released. */
    final Latch released = new Latch();
    /** The caller may set it until it submits the call. */
    String traceContext = "";
    volatile long lastToken;

    private final long threadId = Thread.currentThread().threadId();
    private final Throwable site = new Throwable("the member joined here");
    private final JoinOptions options;
    private final LockRequest request;
    private final long joinDeadline;
    private final Steps steps;
    private final MemberGate gates;
    private final MemberData data;
    private final MemberStatus status;
    /** Null unless the member holds its name. */
    private SessionLock name;
    /** Null unless the member holds the gate to publish its data. */
    private SessionLock gate;
    /** A strict member's grant, until the application takes it. */
    private Grant grant;
    private long publishDeadline;
    private int failureCount;
    private boolean isLeaving;
    private boolean isCleanedUp;

    MemberCall(ClientCore core, String group, String memberName, byte[] initialData, JoinOptions options) {
        super(core, group + "/" + memberName);
        this.options = options;
        request = LockRequest.exclusive(routePath).withPriority(options.priority).withLockDelay(options.lockDelay);
        joinDeadline = startedAt + (options.wait == null ? Clock.FOREVER : Clock.toNanos(options.wait));
        steps = new Steps(core);
        gates = new MemberGate(core, steps, group);
        data = new MemberData(initialData);
        status = new MemberStatus(core, routePath, options.statusListener);
    }

    /** Called once in the application's thread, after the join. */
    Grant takeGrant() {
        Grant taken = grant;
        grant = null;
        return taken;
    }

    /** It is thread-safe. */
    LockLostException newClosedError() {
        return new LockLostException("the membership " + routePath + " has ended: the client is closed", "closed");
    }

    void setData(byte[] value, BooleanSupplier isWanted, Reply reply) {
        if (ended.isDone()) {
            reply.accept(null, ended.resultNow());
        } else if (data.isWithdrawn()) {
            reply.accept(null, new InvalidRequestException("the member has withdrawn, so it cannot publish data"));
        } else {
            data.set(value, isWanted, reply);
        }
    }

    void withdraw(BooleanSupplier isWanted, Reply reply) {
        steps.cancel();
        data.set(new byte[0], isWanted, reply);
        if (!data.isAttached()) {
            data.finishWaiters(null);
        }
        wake();
    }

    void leave() {
        if (isStopped) {
            return;
        }
        isLeaving = true;
        steps.cancel();
        if (canSkipGate()) {
            finish(newLeftError());
        } else {
            gates.acquireToLeave(name, 1, acquired -> {
                releaseGate();
                gate = acquired;
                finish(newLeftError());
            });
        }
    }

    @Override
    void start() {
        attemptJoin();
        if (!options.isStrict) {
            checkValidityPeriodically();
        }
    }

    @Override
    void advance() {
        if (isLeaving && canSkipGate()) {
            finish(newLeftError());
        } else if (name != null && name.invalidError() != null) {
            handleLoss(name.invalidError());
        } else if (name != null && isInJeopardy() && name.target.isOutdated()) { // an unreachable cluster cannot report the move
            handleLoss(new LockLostException("the group has moved to another cluster", "moved"));
        } else if (done.isSet() && !options.isStrict && data.isAttached() && gate == null && !data.isWithdrawn()) {
            reportStatus();
        }
    }

    /** Limits the first write, which is retried through outages. The other steps have their own limits. */
    @Override
    long deadline() {
        return gate == null ? Clock.FOREVER : publishDeadline;
    }

    /** A strict member learns of the close from its grant, and keeps its name like any other lock. */
    @Override
    void handleClose() {
        if (!done.isSet()) {
            fail(new ClientClosedException());
        } else if (!options.isStrict || isLeaving) {
            finish(newClosedError());
        }
    }

    @Override
    void abort(ClientClosedException failure) {
        super.abort(failure);
        ended.complete(newClosedError());
        released.set();
    }

    @Override
    void cleanUp() {
        if (isCleanedUp) {
            return;
        }
        isCleanedUp = true;
        core.remove(this);
        SessionLock lastName = name;
        SessionLock lastGate = gate;
        gate = null;
        releaseName();
        Runnable finishIfReleased = () -> {
            if (lastName != null && !lastName.isReleased()) {
                return;
            }
            if (lastGate == null || lastGate.isReleased()) {
                released.set();
            } else if (!lastGate.isStopped) { // only now, or a freeze could see the member disappear
                lastGate.stop();
            }
        };
        if (lastName != null) {
            lastName.onChange = finishIfReleased;
        }
        if (lastGate != null) {
            lastGate.onChange = finishIfReleased;
            if (core.isClosing) { // the end of the session releases both at once
                lastGate.stop();
            }
        }
        finishIfReleased.run();
    }

    private void attemptJoin() {
        acquireName(options.wait == null ? DEFAULT_NAME_WAIT : Math.max(joinDeadline - Clock.now(), 0));
    }

    /** Only data under a newer token proves a takeover. Any other holder may be an earlier grant of this member. */
    private void attemptRejoin() {
        steps.getLock(routePath, (response, error) -> {
            if (error != null) {
                retry(error);
            } else if (LockValue.parse(response.child("lock")).token() > lastToken) {
                finish(new LockLostException("the membership " + routePath + " has ended: another process has the name", "name_in_use"));
            } else {
                acquireName(RECLAIM_WAIT);
            }
        });
    }

    private void acquireName(long limit) {
        var lock = new SessionLock(core, request);
        lock.wait = limit;
        lock.isManaged = !options.isStrict;
        lock.threadId = threadId;
        lock.site = site;
        lock.traceContext = done.isSet() ? "" : traceContext;
        grant = options.isStrict ? lock.newGrant() : null;
        steps.run(lock, error -> {
            if (error == null) {
                name = lock;
                name.onChange = this::wake;
                lastToken = lock.record.fences.get(routePath).token();
                gates.acquire(lock, done.isSet() ? Clock.FOREVER : joinDeadline, this::publish);
                wake();
            } else if (done.isSet()) {
                retry(error);
            } else if (error.reason().equals("timed_out") && limit > 0) {
                acquireName(0); // a timeout does not identify the holder
            } else if (error.conflictingPath.equals(routePath)) {
                String advice = "the name is in use, so give each process its own: ";
                fail(new NotAcquiredException(advice + error.getMessage(), "name_in_use"));
            } else {
                fail(error);
            }
        });
    }

    private void publish(SessionLock acquired, LockstepException gateError) {
        if (gateError != null) {
            handlePublishError(gateError);
            return;
        }
        gate = acquired;
        publishDeadline = Math.min(Math.max(joinDeadline, Clock.now()) + RESPONSE_ALLOWANCE, Clock.now() + core.timeout);
        data.attach(name, error -> {
            releaseGate();
            if (error != null) {
                handlePublishError(error);
                return;
            }
            failureCount = 0;
            if (!done.isSet() && name.isValid()) {
                succeed();
            }
            wake();
        });
    }

    private void handlePublishError(LockstepException error) {
        if (!name.isValid()) {
            handleLoss(name.invalidError());
        } else if (done.isSet() || (error.reason().equals("moving") && Clock.now() < joinDeadline)) {
            retry(error); // a move or a request for the whole group may be waiting for the name
        } else if (error.reason().equals("moved")) { // a held lock never moves
            String problem = "the group is a spread namespace, but its members must be in one cluster: use a path below it as the group";
            fail(new InvalidRequestException(problem, "cross_shard"));
        } else {
            fail(Errors.isMove(error) ? new NotAcquiredException(error.getMessage(), "moving") : error);
        }
    }

    private void handleLoss(LockLostException loss) {
        if (options.isStrict && done.isSet()) {
            endStrictMembership(loss);
        } else if (core.isClosing) {
            handleClose();
        } else {
            SessionLock lost = name;
            releaseName();
            gates.checkRevoked(lost, loss, isRevoked -> {
                if (!isRevoked) {
                    retry(loss);
                } else if (done.isSet()) {
                    finish(loss);
                } else {
                    fail(loss);
                }
            });
        }
    }

    /** The application may still be working, so the name stays held. */
    private void endStrictMembership(LockLostException loss) {
        if (name.isStopped) {
            finish(loss);
            return;
        }
        ended.complete(loss);
        if (!data.isWithdrawn()) {
            data.finishWaiters(loss);
            data.set(new byte[0], () -> false, (_, _) -> { });
        }
    }

    /** A rejoin also retries errors that need an operator, so that an ACL mistake cannot stop a whole fleet. */
    private void retry(LockstepException cause) {
        releaseName();
        if (isLeaving || data.isWithdrawn()) {
            data.finishWaiters(data.isWithdrawn() ? null : newLeftError());
            wake();
            return;
        }
        if (done.isSet()) {
            status.reportAway(cause);
        }
        failureCount++;
        steps.backOff(failureCount, done.isSet() ? this::attemptRejoin : this::attemptJoin);
    }

    private void finish(LockLostException cause) {
        boolean isUnexpected = !options.isStrict && !isLeaving && !core.isClosing;
        if (isUnexpected && core.warningBudget.tryTake()) {
            core.log.warn(cause.getMessage());
        }
        ended.complete(cause);
        data.finishWaiters(data.isWithdrawn() ? null : cause);
        isStopped = true;
        cleanUp();
    }

    private void releaseName() {
        steps.cancel();
        data.detach();
        if (name != null) {
            name.stop();
            name = null;
        }
        releaseGate();
    }

    private void releaseGate() {
        if (gate != null) {
            gate.stop();
            gate = null;
        }
    }

    private void reportStatus() {
        if (isInJeopardy()) {
            status.reportAway(new UnavailableException("its session was not renewed in time", "not_extended"));
        } else {
            status.reportBack();
        }
    }

    private void checkValidityPeriodically() {
        if (!isStopped) {
            wake();
            core.loop.schedule(VALIDITY_CHECK_INTERVAL, this::checkValidityPeriodically);
        }
    }

    private boolean canSkipGate() {
        return !data.isAttached() || data.isWithdrawn() || !name.isValid() || isInJeopardy();
    }

    private boolean isInJeopardy() {
        return name.record.timeLeft() <= name.margin;
    }

    private LockLostException newLeftError() {
        return new LockLostException("the member " + routePath + " has left its group", "released");
    }
}
