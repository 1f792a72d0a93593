package lockstep.client;

import java.util.concurrent.locks.ReadWriteLock;

/**
 * A {@link ReadWriteLock} whose locks are both reentrant per thread. See {@link LockstepLock}.
 *
 * <p>To downgrade, get the read lock and then unlock the write lock. That gives the grant a new fencing token.
 * If the cluster rejects the change, the lock stays exclusive until the last unlock. Getting the write lock
 * while holding only the read lock throws {@link IllegalMonitorStateException}.
 */
public final class LockstepReadWriteLock implements ReadWriteLock {
    private final LockstepLock readLock;
    private final LockstepLock writeLock;

    LockstepReadWriteLock(Acquirer acquirer, String path) {
        readLock = new LockstepLock(acquirer, LockRequest.shared(path));
        writeLock = new LockstepLock(acquirer, LockRequest.exclusive(path));
    }

    @Override
    public LockstepLock readLock() {
        return readLock;
    }

    /** Returns the same lock as {@link LockstepClient#reentrantLock}. */
    @Override
    public LockstepLock writeLock() {
        return writeLock;
    }
}
