package lockstep.client;

import java.util.concurrent.locks.Lock;

/** Acquires locks on behalf of application threads. It is thread-safe. */
final class Acquirer {
    /** What kind of call is waiting. */
    enum Kind {
        GRANT,
        /** A grant whose wait continues through outages, such as a candidate's. */
        PATIENT_GRANT,
        /** A barrier participant, which does not follow a range move, because its watch must start first. */
        BARRIER,
        /** A {@link Lock}, which nests in the thread's others, or in its job. */
        LOCK,
        UNINTERRUPTIBLE_LOCK,
    }

    private final ClientCore core;
    private final Tracing tracing;
    /** Null if there are none. */
    private final Metrics metrics;
    /** It is empty while a thread holds nothing, so that a pooled thread does not retain the client's classes. */
    @SuppressWarnings("ThreadLocalUsage") // each client has its own locks
    private final ThreadLocal<ThreadLocks> threadLocks = new ThreadLocal<>();

    Acquirer(ClientCore core, Tracing tracing, Metrics metrics) {
        this.core = core;
        this.tracing = tracing;
        this.metrics = metrics;
    }

    /** Returns the current thread's locks, or null if it has none. */
    ThreadLocks findThreadLocks() {
        ThreadLocks locks = threadLocks.get();
        if (locks == null) {
            threadLocks.remove();
        }
        return locks;
    }

    /** The caller must call {@link #dropThreadLocksIfEmpty} later. */
    ThreadLocks openThreadLocks() {
        if (threadLocks.get() == null) {
            threadLocks.set(new ThreadLocks());
        }
        return threadLocks.get();
    }

    void dropThreadLocksIfEmpty() {
        if (threadLocks.get().isEmpty()) {
            threadLocks.remove();
        }
    }

    Grant acquire(LockRequest request, long wait, Kind kind) throws InterruptedException {
        long startedAt = Clock.now();
        Grant grant;
        try {
            grant = awaitGrant(request, startedAt, wait, kind);
        } catch (InterruptedException | LockstepException error) {
            boolean isRetried = error instanceof LockstepException rejection && Errors.isMove(rejection); // by a barrier
            if (metrics != null && !isRetried) {
                metrics.recordFailed(request.firstPath(), Clock.since(startedAt), error);
            }
            if (error instanceof NotAcquiredException timeout && !isLock(kind)) { // tryLock has no message
                throw Conflicts.annotate(core, request, timeout);
            }
            throw error;
        }
        if (metrics != null && !((SessionLock) grant.holding).isSharingGrant) {
            grant.holding.startMetrics(metrics.recordAcquired(request.firstPath(), Clock.since(startedAt)));
        }
        return grant;
    }

    Membership join(MemberCall call) throws InterruptedException {
        return tracing.trace(call.routePath, traceContext -> {
            call.traceContext = traceContext;
            call.run();
            return new Membership(call);
        });
    }

    Grant adopt(String secret) throws InterruptedException {
        var call = new AdoptedLease(core, Arguments.checkText("secret", secret));
        Grant grant = call.newGrant();
        call.run();
        call.observeHandoff();
        LockLostException loss = call.lossError();
        if (loss != null) {
            call.stop();
            throw loss;
        }
        return grant;
    }

    Lease acquireLease(LockRequest request, long ttl, long wait) throws InterruptedException {
        if (request.outer != null || request.isReentrant || request.hold > 0 || request.value.length > 0) {
            throw new InvalidRequestException(request.firstPath() + ": a lease cannot be nested, or have a hold limit or a value");
        }
        return tracing.trace(request.firstPath(), traceContext -> {
            var call = new LeaseAcquisition(core, request, ttl);
            call.traceContext = traceContext;
            call.deadlockAdvice = wait == 0 ? null : findConflict(request, /* outer= */ null, /* isLock= */ false);
            call.wait = call.deadlockAdvice == null ? wait : 0;
            try {
                call.run();
            } catch (NotAcquiredException timeout) {
                throw Conflicts.annotate(core, request, timeout);
            }
            return call.toLease();
        });
    }

    private Grant awaitGrant(LockRequest request, long startedAt, long wait, Kind kind) throws InterruptedException {
        return tracing.trace(request.firstPath(), traceContext -> {
            while (true) {
                SessionLock call = newCall(request, wait, kind);
                call.startedAt = startedAt;
                call.traceContext = traceContext;
                Grant grant = call.newGrant();
                if (kind == Kind.UNINTERRUPTIBLE_LOCK) {
                    call.runUninterruptibly();
                } else {
                    call.run();
                }
                call.observeHandoff();
                if (grant.isValid()) {
                    return grant;
                }
                call.stop(); // it was lost before this thread woke up, so request it again
            }
        });
    }

    private SessionLock newCall(LockRequest request, long wait, Kind kind) {
        Holding outer = request.outer == null ? null : request.outer.get();
        if (request.outer != null && (outer == null || outer.core != core)) {
            throw new InvalidRequestException(request.firstPath() + ": the outer grant was released, or belongs to another client");
        }
        boolean isLock = isLock(kind);
        var call = new SessionLock(core, request);
        call.outer = outer;
        // A conflicting request gets its own owner and one try, which succeeds if its namespace has no hierarchy.
        String conflict = findConflict(request, outer, isLock);
        call.deadlockAdvice = wait == 0 ? null : conflict;
        call.wait = conflict == null ? wait : 0;
        if (isLock && conflict == null) {
            ThreadLocks locks = openThreadLocks();
            call.threadLocks = locks.nesting;
            call.job = locks.jobGrants.isEmpty() ? null : locks.jobGrants.getLast().holding;
        }
        call.waitsOutOutages = kind == Kind.PATIENT_GRANT;
        call.failsOnMove = kind == Kind.BARRIER;
        return call;
    }

    private static boolean isLock(Kind kind) {
        return kind == Kind.LOCK || kind == Kind.UNINTERRUPTIBLE_LOCK;
    }

    private String findConflict(LockRequest request, Holding outer, boolean isLock) {
        ThreadLocks locks = findThreadLocks();
        return locks == null ? null : locks.findConflict(request, outer, isLock);
    }
}
