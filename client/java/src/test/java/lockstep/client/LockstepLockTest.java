package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.integration.support.locks.LockRegistry;

@Timeout(120)
class LockstepLockTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    @Test
    void isReentrantPerThreadAcrossLockObjects() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LockRegistry<LockstepLock> registry = new LockstepLockRegistry(client, "/registry");
        registry.executeLocked("a", () -> {
            assertTrue(registry.obtain("a").tryLock());
            registry.obtain("a").unlock();
            assertFalse(DevCluster.startThread(() -> registry.obtain("a").tryLock(50, TimeUnit.MILLISECONDS)).get());
            DevCluster.startThread(() -> assertThrows(IllegalMonitorStateException.class, registry.obtain("a")::unlock)).get();
            assertTrue(DevCluster.isHeld(client, "/registry/a"));
        });
        DevCluster.eventually("the release", () -> !DevCluster.isHeld(client, "/registry/a"));
        assertThrows(IllegalMonitorStateException.class, registry.obtain("a")::unlock);
        assertThrows(UnsupportedOperationException.class, registry.obtain("a")::newCondition);
    }

    @Test
    void lossIsReportedAndOnlyTheOutermostUnlockReleases() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LockstepClient observer = CLUSTER.connect();
        LockstepLock lock = client.reentrantLock("/lost");
        lock.lock();
        lock.lock();
        assertTrue(lock.isValid());
        client.close();
        assertFalse(lock.isValid());
        assertTrue(lock.isHeldByCurrentThread(), "a guarded unlock must still run");
        assertFalse(DevCluster.startThread(lock::isHeldByCurrentThread).get());
        assertThrows(LockLostException.class, lock::lock);
        assertThrows(LockLostException.class, lock::tryLock);
        assertThrows(LockLostException.class, lock::unlock);
        assertTrue(DevCluster.isHeld(observer, "/lost"));
        assertThrows(LockLostException.class, lock::unlock);
        DevCluster.eventually("the release", () -> !DevCluster.isHeld(observer, "/lost"));
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
    }

    @Test
    void interruptedThreadStillLocksAndUnlocks() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LockstepLock lock = client.reentrantLock("/interrupted");
        Thread.currentThread().interrupt();
        lock.lock();
        lock.unlock();
        assertTrue(Thread.currentThread().isInterrupted());
        assertThrows(InterruptedException.class, lock::lockInterruptibly);
        DevCluster.eventually("the release", () -> !DevCluster.isHeld(client, "/interrupted"));
    }

    @Test
    void outageThrowsInsteadOfReturningFalse() {
        try (LockstepClient client = CLUSTER.builder().endpoints("127.0.0.1:1").timeout(Duration.ofMillis(200)).build()) {
            assertThrows(UnavailableException.class, client.reentrantLock("/a")::tryLock);
        }
    }

    @Test
    void keysAreIndependentSegments() throws Exception {
        var registry = new LockstepLockRegistry(CLUSTER.connect(), "/keys");
        var paths = new HashSet<String>();
        for (String key : List.of("a", "a/b", "a%2Fb", ".", "..", "%2E", "{tag}", "\n", "\u00fc", "a b", "\u9501".repeat(200))) {
            LockstepLock lock = registry.obtain(key);
            assertTrue(lock.tryLock(), key);
            assertTrue(paths.add(lock.grant().path()) && lock.grant().path().matches("/keys/[^/{]+"), lock.grant().path());
        }
        for (Object key : List.of("", "\ud800", new Object())) {
            assertThrows(InvalidRequestException.class, () -> registry.obtain(key).tryLock());
        }
    }
}
