package lockstep.client;

/** The lease of one ShedLock job. Its methods block the application's thread, ignore interrupts, and work after the client is closed. */
final class JobLease {
    private static final long RELEASE_WAIT = 5 * Clock.SECOND;

    final long threadId = Thread.currentThread().threadId();
    private final ClientCore core;
    private final LeaseAcquisition acquisition;

    JobLease(ClientCore core, String path, long ttl) {
        this.core = core;
        this.acquisition = new LeaseAcquisition(core, LockRequest.exclusive(path), ttl);
        acquisition.wait = 0;
    }

    /** Returns false if the lock is held. */
    boolean tryAcquire() {
        core.openLeases.put(this, Countdown.start(Clock.FOREVER));
        try {
            acquisition.runUninterruptibly();
            core.openLeases.put(this, acquisition.validity);
            return true;
        } catch (NotAcquiredException held) {
            return false;
        } finally {
            if (acquisition.leased == null) {
                core.openLeases.remove(this);
            }
        }
    }

    /** Retries until the lease expires, and returns whether it succeeded. It never shortens the lease. */
    boolean extend(long ttl) {
        Countdown validity = core.openLeases.getOrDefault(this, Countdown.EXPIRED);
        if (validity.timeLeft() == 0) {
            return false;
        }
        Countdown sinceSent = Countdown.start(0);
        try {
            Json leased = newCall("extendLease", identify().put("holdNs", ttl), validity.timeLeft()).sendUninterruptibly();
            core.openLeases.put(this, sinceSent.withHoldTime(leased.number("holdRemainingNs")));
            return true;
        } catch (LockstepException error) {
            Log.warnNow("cannot extend " + error.getMessage(), null);
            return false;
        }
    }

    /** Ends the lease after a delay, even if this process exits first. ShedLock cannot report a loss, so this logs it. */
    void releaseAfter(long delay) {
        long timeout = core.openLeases.getOrDefault(this, Countdown.EXPIRED).timeLeft() + core.timeout;
        RequestCall call = delay <= 0 ? newCall("releaseLease", identify(), timeout)
                : newCall("extendLease", identify().put("adopter", Ids.randomPositiveNumber()) // only an adoption can shorten a lease
                        .put("holdNs", Math.max(delay, Clock.MILLISECOND)), timeout);
        try {
            core.submit(call);
            if (call.done.awaitUninterruptibly(RELEASE_WAIT)) {
                call.throwIfFailed();
            } else {
                Log.warnNow("the release of " + acquisition.subject()
                        + " is continuing in the background, and the lock expires if it fails", null);
            }
        } catch (LockstepException error) {
            String outcome = Errors.isGrantGone(error) ? " was lost before its job ended: " : " stays locked until it expires: ";
            Log.warnNow(acquisition.subject() + outcome + error.getMessage(), null);
        } finally {
            core.openLeases.remove(this);
        }
    }

    /** The token distinguishes this lease from one that a delayed duplicate request has created. */
    private Json identify() {
        Lease lease = acquisition.toLease();
        return LeaseRequests.identify(lease.secret()).put("path", lease.path()).put("token", lease.token());
    }

    private RequestCall newCall(String method, Json body, long timeout) {
        ClusterLink link = acquisition.target.link;
        return new RequestCall(core, acquisition.routePath,
                (call, reply) -> LeaseRequests.send(link, Json.of(method, body), call::isWanted, reply))
                .withTimeout(timeout).outlivingClose();
    }
}
