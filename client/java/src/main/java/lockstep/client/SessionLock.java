package lockstep.client;

import java.util.Iterator;
import java.util.List;
import java.util.Objects;
import java.util.SequencedSet;
import java.util.concurrent.locks.Lock;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** Acquires locks in a session, and enforces the nesting rules in client/DESIGN.md. */
final class SessionLock extends Holding {
    private enum State {
        /** Waiting for earlier calls, and for the owner's releases. */
        UNSENT,
        /** Waiting for the server's decision. */
        SENT,
        /** Waiting for a routing table, a move, or a request that completes the grant. */
        PAUSED,
        /** Waiting until the grant is valid for long enough to start work. */
        GRANTED,
    }

    // The caller may set these until it submits the call.
    /** The call that this one is nested in, or null. For a {@link Lock}, the loop finds it. */
    Holding outer;
    /** If this is a {@link Lock}, the others that its thread holds, oldest first. Only the event loop uses the set. */
    SequencedSet<Holding> threadLocks;
    /** The job that a {@link Lock} nests in if its thread holds no other, or null. */
    Holding job;
    /** If it is not null, waiting would deadlock, and this is why. */
    String deadlockAdvice;
    String traceContext = "";
    /** If set, the call fails with the server's rejection instead of following a range move. */
    boolean failsOnMove;

    /** Set before the grant if the call shares that of an enclosing call. */
    boolean isSharingGrant;

    private State state = State.UNSENT;
    private Session session;
    private boolean hasFreshRoutes;

    SessionLock(ClientCore core, LockRequest request) {
        super(core, request.routePath(), request);
    }

    /** Converts an exclusive lock to a shared one, unless a reentrant call relies on it. {@code reply} is called either way. */
    void downgrade(Reply reply) {
        if (record.users.size() > 1 || !isValid()) {
            reply.accept(Json.object(), null);
            return;
        }
        record.request = LockRequest.shared(subject());
        session.downgrade(record, subject(), () -> reply.accept(Json.object(), null));
    }

    /** Asks the server whether the first lock is still held. The response has the field {@code held}. */
    void validate(BooleanSupplier isWanted, Reply reply) {
        session.validate(record, subject(), /* isForHoldTime= */ false, isWanted, (response, error) -> {
            if (session.isEnded) {
                reply.accept(Json.object(), null);
            } else {
                reply.accept(response, error);
            }
        });
    }

    /** The call must have been granted. */
    boolean hasSessionEnded() {
        return session.isEnded;
    }

    @Override
    void start() {
        if (job != null && !job.owner.isInnermost(job)) {
            job = null; // the application has nested a grant in it
        }
        nestIn(threadLocks == null ? outer : findThreadLockIn(target.link));
        if (!done.isSet()) {
            failIfCircuitIsOpen();
        }
    }

    @Override
    void acquire() {
        switch (state) {
            case UNSENT -> sendIfFirst();
            case SENT -> checkDecision();
            case PAUSED -> { }
            case GRANTED -> grantIfValid();
        }
    }

    @Override
    void release(Consumer<Boolean> report) {
        outer = null;
        if (threadLocks != null) {
            threadLocks.remove(this);
        }
        releaseRecord(report);
    }

    @Override
    void extend(long hold, BooleanSupplier isWanted, Reply reply) {
        extendEach(record.fences.keySet().iterator(), Countdown.start(0), hold, isWanted, reply);
    }

    @Override
    void fail(LockstepException error) {
        boolean isOwnFault = deadlockAdvice != null && error instanceof NotAcquiredException;
        super.fail(isOwnFault ? new DeadlockException(deadlockAdvice, "deadlock") : error);
    }

    @Override
    boolean isQueued() {
        return record.isQueued;
    }

    @Override
    long lastProgressAt() {
        return record.isQueued ? session.stream.lastFrameAt() : super.lastProgressAt();
    }

    @Override
    void warnIfSlow() {
        if (!record.isQueued) {
            super.warnIfSlow();
        } else if (!waitsOutOutages && core.warningBudget.tryTake()) { // election candidates are expected to wait
            Json explain = Json.of("explain", Json.of("path", subject()).put("limit", 1).put("describe", true));
            target.link.callOnce(explain, (response, error) -> {
                List<Json> holders = error != null ? List.of() : response.body().child("description").children("holders");
                String holder = holders.isEmpty() ? "" : ", because " + holders.getFirst().text("summary").replaceAll("\\.$", "");
                core.log.warn("still waiting for " + subject() + holder + ". Run `lockstep locks " + subject()
                        + "` for details. If this call runs under the holder's grant, pass that grant to within()");
            });
        }
    }

    /** A lock in another cluster is independent, because no server could see the nesting. */
    private Holding findThreadLockIn(ClusterLink link) {
        for (Holding held : threadLocks.reversed()) {
            if (held.target.link == link) {
                return held;
            }
        }
        return job != null && job.target.link == link ? job : null;
    }

    /** Joins the owner of a parent, which may be null. That can decide the call at once. */
    private void nestIn(Holding parent) {
        if (owner != null) {
            owner.remove(this);
        }
        outer = parent;
        LockstepException rejection = parent == null ? null : parent.owner.tryNest(this, parent);
        owner = rejection != null ? null : parent == null ? new LockOwner(this) : parent.owner;
        if (rejection != null) {
            fail(rejection);
        } else if (parent != null) {
            reenterIfHeld();
        }
    }

    /** Shares an enclosing grant of the same lock, or rejects a request that would wait for its caller. */
    private void reenterIfHeld() {
        Holding lease = owner.findLease();
        AcquireRecord held = request.paths.stream().map(owner::findRecord).filter(Objects::nonNull).findFirst().orElse(null);
        if (lease != null && lease.request.conflictsWith(request)) {
            failAsDeadlock(lease.request, "an adopted lease does not share its owner with other calls");
        } else if (held != null && !held.request.covers(request)) {
            failAsDeadlock(held.request, "that grant does not cover this request, so release it first");
        } else if (held != null && !request.isReentrant && !held.request.isShared()) {
            failAsDeadlock(held.request, "use reentrant() to share that grant");
        } else if (held != null) {
            var holder = (SessionLock) held.users.getFirst();
            session = holder.session;
            margin = holder.margin;
            target.link = holder.target.link;
            record = held;
            isSharingGrant = true;
            held.users.add(this);
            handOver();
        }
    }

    private void failAsDeadlock(LockRequest held, String advice) {
        fail(new DeadlockException("this call is nested in " + held.firstPath() + " and would wait for itself: " + advice, "deadlock"));
    }

    private void sendIfFirst() {
        ClusterLink link = target.resolveLink();
        if (threadLocks != null && !Objects.equals(findThreadLockIn(link), outer)) { // the path has moved to another cluster
            nestIn(findThreadLockIn(link));
            if (done.isSet()) {
                return;
            }
        }
        core.sendOrder.enqueue(this, request.paths, request.isShared());
        // An earlier call may be waiting for a move, which may be waiting for the outer grant.
        boolean mayOvertake = outer != null && blockingTarget().rejection != null;
        if ((core.sendOrder.findBlocker(this) != null && !mayOvertake) || owner.isReleasingIn(link) || isBlockedAcrossClusters(link)) {
            return;
        }
        if (waitLeft() == 0) { // it will not queue, so later calls need not wait for it
            core.sendOrder.dequeue(this);
        }
        state = State.SENT;
        session = core.session(link);
        record.ownerId = owner.id;
        session.acquire(record, this::requestWaitNanos, traceContext);
    }

    /** An unlimited wait under a lock in another cluster could deadlock undetected. It is rejected if fresh routes confirm that. */
    private boolean isBlockedAcrossClusters(ClusterLink link) {
        Holding remote = outer == null || threadLocks != null || hasWaitLimit() || !core.router.hasTable()
                ? null : owner.findHolderOutside(link);
        if (remote == null) {
            return false;
        }
        if (hasFreshRoutes) {
            fail(new InvalidRequestException("this call runs under " + remote.subject() + " of cluster " + remote.target.link.cluster
                    + ", and a deadlock with cluster " + link.cluster + " cannot be detected: set a wait limit", "cross_shard"));
        } else {
            state = State.PAUSED;
            core.router.fetchTable(remote.target.link, /* replace= */ false, _ -> {
                hasFreshRoutes = true;
                resume(State.UNSENT);
            });
        }
        return true;
    }

    private void checkDecision() {
        if (record.error != null && Errors.isMove(record.error) && !failsOnMove) {
            state = State.PAUSED;
            target.followMove(record.error, this::retry);
        } else if (record.error instanceof DeadlockException && record.isQueued && owner.hasOnly(this)) {
            retry(); // only its place in the queue was part of the deadlock, and its caller has nothing to release
        } else if (record.error != null) {
            fail(record.error);
        } else if (record.isSettled && record.hasAllGrants()) {
            core.sendOrder.dequeue(this);
            completeGrant();
        } else if (record.isSettled || (!record.isQueued && target.isOutdated())) {
            retry();
        } else if (record.isQueued) {
            core.sendOrder.dequeue(this);
        }
    }

    private void completeGrant() {
        state = State.PAUSED;
        if (request.hold > 0 && record.hold == null) { // the grant event may have been delayed for any time
            Countdown sinceSent = Countdown.start(0);
            session.validate(record, subject(), /* isForHoldTime= */ true, this::isWanted, orRetry(response -> {
                record.hold = sinceSent.withHoldTime(response.body().number("holdRemainingNs"));
                completeGrant();
            }));
        } else if (request.value.length > 0) {
            writeValue(subject(), request.value, /* isEphemeral= */ true, this::isWanted, orRetry(_ -> resume(State.GRANTED)));
        } else {
            state = State.GRANTED;
            grantIfValid();
        }
    }

    /** Requests the locks again if they end before the application gets them. */
    private Reply orRetry(Consumer<Json> onSuccess) {
        return (response, error) -> {
            if (error != null && (Errors.isOutage(error) || Errors.isGrantGone(error))) {
                core.loop.defer(this::retry);
            } else if (error != null) {
                fail(error);
            } else if (isWanted()) {
                onSuccess.accept(response);
            }
        };
    }

    private void grantIfValid() {
        if (record.loss != null || record.holdTimeLeft() <= margin) {
            retry();
        } else if (record.validity.getAsLong() > margin + core.ttl / 6) {
            handOver();
        }
    }

    private void handOver() {
        job = null;
        outer = null; // hand-over-hand locking would otherwise retain every earlier call
        if (threadLocks != null) {
            threadLocks.add(this);
        }
        grant();
    }

    /** Withdraws the last request in the background, because its cluster may never respond, and starts another. */
    private void retry() {
        if (!isWanted()) {
            return;
        }
        target.link.progressAt = Clock.now();
        releaseRecord(_ -> { });
        session = null;
        record = new AcquireRecord(this, request);
        resume(State.UNSENT);
    }

    private void resume(State next) {
        state = next;
        wake();
    }

    private void releaseRecord(Consumer<Boolean> report) {
        record.users.remove(this);
        if (session == null || !record.users.isEmpty()) {
            report.accept(true);
            return;
        }
        LockOwner releasing = owner;
        ClusterLink link = session.link;
        releasing.startRelease(link);
        session.release(record, wasIntact -> {
            releasing.finishRelease(link);
            report.accept(wasIntact);
        });
    }

    private void extendEach(Iterator<String> paths, Countdown sinceSent, long hold, BooleanSupplier isWanted, Reply reply) {
        if (!paths.hasNext()) {
            if (sinceSent.withHoldTime(hold).timeLeft() > record.holdTimeLeft()) {
                record.hold = sinceSent.withHoldTime(hold);
            }
            reply.accept(Json.object(), null);
            return;
        }
        session.write("extend", Session.identifyGrant(record, paths.next()).put("holdNs", hold), isWanted, isWanted, (_, error) -> {
            if (error == null) {
                extendEach(paths, sinceSent, hold, isWanted, reply);
            } else {
                reply.accept(null, error);
            }
        });
    }
}
