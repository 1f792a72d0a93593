package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
@SuppressWarnings("LockNotBeforeTry") // the order of the unlocks is under test
class LockstepReadWriteLockTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    private static boolean isAvailable(Lock lock) throws Exception {
        return DevCluster.startThread(() -> {
            boolean isLocked = lock.tryLock();
            if (isLocked) {
                lock.unlock();
            }
            return isLocked;
        }).get();
    }

    @Test
    void readersShareTheLockAndCannotUpgrade() throws Exception {
        LockstepReadWriteLock lock = CLUSTER.connect().readWriteLock("/read");
        lock.readLock().lock();
        lock.readLock().lock();
        assertTrue(isAvailable(lock.readLock()));
        assertThrows(IllegalMonitorStateException.class, lock.writeLock()::lock);
        assertThrows(IllegalMonitorStateException.class, lock.writeLock()::tryLock);
        assertThrows(IllegalMonitorStateException.class, lock.writeLock()::unlock);
        lock.readLock().unlock();
        assertFalse(isAvailable(lock.writeLock()));
        lock.readLock().unlock();
        assertTrue(isAvailable(lock.writeLock()));
    }

    @Test
    void unlockingTheWriteLockDowngradesWithANewToken() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LockstepReadWriteLock lock = client.readWriteLock("/downgrade");
        lock.writeLock().lock();
        long writeToken = lock.writeLock().grant().token();
        lock.readLock().lock();
        assertFalse(isAvailable(lock.readLock()));
        lock.writeLock().unlock();
        assertTrue(lock.readLock().grant().token() > writeToken);
        assertTrue(isAvailable(lock.readLock()));
        assertFalse(isAvailable(lock.writeLock()));
        LockRequest exclusive = LockRequest.exclusive("/downgrade").within(lock.readLock().grant()).reentrant();
        assertThrows(DeadlockException.class, () -> client.acquire(exclusive));
        lock.readLock().unlock();
        assertTrue(isAvailable(lock.writeLock()));
    }

    @Test
    void downgradedLockCanBeLost() throws Exception {
        LockstepReadWriteLock lock = CLUSTER.connect().readWriteLock("/downgraded");
        lock.writeLock().lock();
        lock.readLock().lock();
        lock.writeLock().unlock();
        CLUSTER.cluster.forceRelease("/downgraded");
        assertFalse(lock.readLock().isValid());
        assertThrows(LockLostException.class, lock.readLock()::unlock);
    }

    @Test
    void lockStaysExclusiveWhileAReentrantGrantReliesOnIt() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LockstepReadWriteLock lock = client.readWriteLock("/relied-on");
        lock.writeLock().lock();
        lock.readLock().lock();
        try (Grant writer = client.acquire(LockRequest.exclusive("/relied-on").within(lock.writeLock().grant()).reentrant())) {
            lock.writeLock().unlock();
            assertFalse(isAvailable(lock.readLock()));
        }
        lock.readLock().unlock();
        assertTrue(isAvailable(lock.writeLock()));
    }

    /** The release must use the token of a conversion that the caller has stopped waiting for. */
    @Test
    @Tag("slow")
    void downgradeDuringAnOutageLeaksNothing() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LockstepReadWriteLock lock = client.readWriteLock("/outage");
        lock.writeLock().lock();
        lock.readLock().lock();
        CLUSTER.signalNode("STOP");
        try {
            lock.writeLock().unlock();
            assertTrue(lock.readLock().isValid());
            lock.readLock().unlock();
        } finally {
            CLUSTER.signalNode("CONT");
        }
        DevCluster.awaitReleased(client, "/outage");
    }
}
