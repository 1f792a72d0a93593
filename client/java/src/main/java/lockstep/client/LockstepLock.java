package lockstep.client;

import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/**
 * A {@link Lock} that is reentrant per thread, and fair across threads and processes. It is nested in the latest one
 * that its thread holds in the same cluster, or else in the thread's {@code runOnce} job. A thread therefore never waits
 * for its own locks, and deadlocks between them are detected.
 *
 * <p>Unlike a local lock, it can be lost. Reentry, {@link #unlock} and the thread's attempts to get other locks then
 * throw {@link LockLostException}, and the lock is released by the outermost {@code unlock}. An outage throws
 * {@link UnavailableException} instead of returning false.
 */
public final class LockstepLock implements Lock {
    private final Acquirer acquirer;
    private final LockRequest request;
    private final boolean isReadLock;

    LockstepLock(Acquirer acquirer, LockRequest request) {
        this.acquirer = acquirer;
        this.request = request;
        this.isReadLock = request.isShared();
    }

    /** Acquires the lock. Throws {@link DeadlockException} if the wait could never end. */
    @Override
    public void lock() {
        acquireUninterruptibly(Clock.FOREVER);
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        acquireOrReenter(Clock.FOREVER, Acquirer.Kind.LOCK);
    }

    @Override
    public boolean tryLock() {
        try {
            acquireUninterruptibly(0);
            return true;
        } catch (NotAcquiredException notAcquired) {
            return false;
        }
    }

    /** Also returns false, before the time has elapsed, if the wait would deadlock. */
    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        try {
            acquireOrReenter(Math.clamp(unit.toNanos(time), 0, Clock.FOREVER), Acquirer.Kind.LOCK);
            return true;
        } catch (NotAcquiredException notAcquired) {
            return false;
        }
    }

    /**
     * Releases one hold. Locks can be unlocked in any order.
     *
     * @throws LockLostException if the lock was lost. The hold is released anyway.
     * @throws IllegalMonitorStateException if the current thread has not locked it
     */
    @Override
    public void unlock() {
        ThreadLocks.Hold hold = requireHold();
        if (isReadLock) {
            hold.readCount--;
        } else {
            hold.writeCount--;
        }
        if (hold.readCount + hold.writeCount == 0) {
            acquirer.findThreadLocks().holdsByPath.remove(request.firstPath());
            acquirer.dropThreadLocksIfEmpty();
            hold.grant.close();
            return;
        }
        if (!isReadLock && hold.writeCount == 0) {
            downgrade((SessionLock) hold.grant.holding);
        }
        hold.grant.check();
    }

    /** Throws {@link UnsupportedOperationException}. */
    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("Lockstep locks do not support conditions");
    }

    /** Reports whether the current thread has locked it and must still call {@link #unlock}, even if the lock was lost. */
    public boolean isHeldByCurrentThread() {
        ThreadLocks.Hold hold = findHold();
        return hold != null && (isReadLock ? hold.readCount : hold.writeCount) > 0;
    }

    /** Reports whether the current thread holds the lock and has not lost it. Do not use this to guard {@link #unlock}. */
    public boolean isValid() {
        return isHeldByCurrentThread() && findHold().grant.isValid();
    }

    /**
     * Returns the current thread's grant, for its fencing token and loss notifications. Do not close it.
     *
     * @throws IllegalMonitorStateException if the current thread has not locked it
     */
    public Grant grant() {
        return requireHold().grant;
    }

    /** If the conversion is rejected, the lock stays exclusive. If it is only slow, it continues in the background. */
    private static void downgrade(SessionLock call) {
        try {
            new RequestCall(call.core, call.routePath, (_, reply) -> call.downgrade(reply))
                    .withTimeout(Call.RESPONSE_ALLOWANCE).sendUninterruptibly();
        } catch (UnavailableException | ClientClosedException error) {
            Log.warnNow("the read lock is still exclusive: " + error.getMessage(), null);
        }
    }

    private void acquireUninterruptibly(long wait) {
        try {
            acquireOrReenter(wait, Acquirer.Kind.UNINTERRUPTIBLE_LOCK);
        } catch (InterruptedException impossible) {
            throw new AssertionError(impossible);
        }
    }

    private void acquireOrReenter(long wait, Acquirer.Kind kind) throws InterruptedException {
        if (kind == Acquirer.Kind.LOCK && Thread.interrupted()) {
            throw new InterruptedException();
        }
        ThreadLocks.Hold hold = findHold();
        if (hold == null) {
            hold = acquire(wait, kind);
        } else if (!isReadLock && hold.writeCount == 0) {
            throw new IllegalMonitorStateException(
                    "cannot get the write lock " + request.firstPath() + " while holding its read lock: unlock that first");
        } else {
            hold.grant.check();
        }
        if (isReadLock) {
            hold.readCount = Math.incrementExact(hold.readCount);
        } else {
            hold.writeCount = Math.incrementExact(hold.writeCount);
        }
    }

    private ThreadLocks.Hold acquire(long wait, Acquirer.Kind kind) throws InterruptedException {
        ThreadLocks locks = acquirer.openThreadLocks();
        try {
            var hold = new ThreadLocks.Hold(acquirer.acquire(request, wait, kind));
            locks.holdsByPath.put(request.firstPath(), hold);
            return hold;
        } finally {
            acquirer.dropThreadLocksIfEmpty();
        }
    }

    private ThreadLocks.Hold findHold() {
        ThreadLocks locks = acquirer.findThreadLocks();
        return locks == null ? null : locks.holdsByPath.get(request.firstPath());
    }

    private ThreadLocks.Hold requireHold() {
        if (!isHeldByCurrentThread()) {
            throw new IllegalMonitorStateException(
                    "the current thread does not hold the " + (isReadLock ? "read" : "exclusive") + " lock " + request.firstPath());
        }
        return findHold();
    }
}
