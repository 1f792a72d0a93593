package lockstep.client;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/**
 * An exclusive {@link Lock} that is reentrant per thread, and fair across threads and processes.
 *
 * <p>Unlike a local lock, it can be lost. Reentry and {@link #unlock} then throw {@link LockLostException},
 * and the lock is released by the outermost {@code unlock}. An outage throws {@link UnavailableException}
 * instead of returning false.
 */
public final class LockstepLock implements Lock {
    /** One thread's grant, and the number of times that it has locked it. */
    static final class Hold {
        private Grant grant;
        private int count;
    }

    private final LockstepClient client;
    private final LockRequest request;
    private final String path;

    LockstepLock(LockstepClient client, String path) {
        this.client = client;
        this.request = LockRequest.exclusive(path);
        this.path = path;
    }

    /** Acquires the lock. An interrupt does not end the call, but moves it to the back of the queue. */
    @Override
    public void lock() {
        boolean wasInterrupted = false;
        try {
            while (true) {
                try {
                    lockInterruptibly();
                    return;
                } catch (InterruptedException interrupted) {
                    wasInterrupted = true;
                }
            }
        } finally {
            restoreInterrupt(wasInterrupted);
        }
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        acquireOrReenter(Countdown.FOREVER);
    }

    @Override
    public boolean tryLock() {
        boolean wasInterrupted = Thread.interrupted();
        try {
            return tryLock(0, TimeUnit.NANOSECONDS);
        } catch (InterruptedException interrupted) {
            wasInterrupted = true;
            return false;
        } finally {
            restoreInterrupt(wasInterrupted);
        }
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        try {
            acquireOrReenter(Duration.ofNanos(Math.max(0, unit.toNanos(time))));
            return true;
        } catch (NotAcquiredException notAcquired) {
            return false;
        }
    }

    /**
     * Releases one hold.
     *
     * @throws LockLostException if the lock was lost. The hold is released anyway.
     * @throws IllegalMonitorStateException if the current thread has not locked it
     */
    @Override
    public void unlock() {
        Hold hold = requireHold();
        hold.count--;
        if (hold.count > 0) {
            hold.grant.check();
            return;
        }
        Map<String, Hold> holds = client.threadHolds.get();
        holds.remove(path);
        if (holds.isEmpty()) {
            client.threadHolds.remove();
        }
        hold.grant.close();
    }

    /** Throws {@link UnsupportedOperationException}. */
    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("Lockstep locks do not support conditions");
    }

    /** Reports whether the current thread has locked it and must still call {@link #unlock}, even if the lock was lost. */
    public boolean isHeldByCurrentThread() {
        return findHold().isPresent();
    }

    /** Reports whether the current thread holds the lock and has not lost it. Do not use this to guard {@link #unlock}. */
    public boolean isValid() {
        return findHold().map(hold -> hold.grant.isValid()).orElse(false);
    }

    /**
     * Returns the current thread's grant, for its fencing token and loss notifications. Do not close it.
     *
     * @throws IllegalMonitorStateException if the current thread has not locked it
     */
    public Grant grant() {
        return requireHold().grant;
    }

    private void acquireOrReenter(Duration wait) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        Hold hold = findHold().orElseGet(Hold::new);
        if (hold.count > 0) {
            hold.grant.check();
        } else {
            hold.grant = client.acquire(request, wait);
            if (client.threadHolds.get() == null) {
                client.threadHolds.set(new HashMap<>());
            }
            client.threadHolds.get().put(path, hold);
        }
        hold.count = Math.incrementExact(hold.count);
    }

    private Optional<Hold> findHold() {
        return Optional.ofNullable(client.threadHolds.get()).map(holds -> holds.get(path));
    }

    private Hold requireHold() {
        return findHold().orElseThrow(() -> new IllegalMonitorStateException("the current thread has not locked " + path));
    }

    static void restoreInterrupt(boolean wasInterrupted) {
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }
}
