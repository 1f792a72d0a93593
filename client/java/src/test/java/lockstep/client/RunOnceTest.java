package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class RunOnceTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    @Test
    void callThatWouldWaitForItsOwnJobFails() throws Exception {
        LockstepClient client = CLUSTER.connect();
        assertTrue(client.runOnce("/own/job", RunSpec.named("a"), (grant, _) -> {
            assertThrows(DeadlockException.class, () -> client.acquire("/own/job"));
            assertThrows(DeadlockException.class, client.reentrantLock("/own/job/step")::lock);
            assertThrows(DeadlockException.class, client.readWriteLock("/own").readLock()::lock);
            assertThrows(DeadlockException.class, () -> client.runOnce("/own/job", RunSpec.named("b"), (_, _) -> { }));
            assertThrows(DeadlockException.class,
                    () -> client.acquireLease(LockRequest.exclusive("/own"), Duration.ofMinutes(1), Duration.ofDays(1)));
            Lock other = client.reentrantLock("/own/other");
            other.lock();
            try {
                assertThrows(DeadlockException.class, client.reentrantLock("/own/job/step")::lock);
                assertFalse(client.reentrantLock("/own/job").tryLock());
            } finally {
                other.unlock();
            }
            try (Grant step = client.acquire(LockRequest.exclusive("/own/job/step").within(grant))) {
                assertTrue(other.tryLock());
                other.unlock();
            }
            client.acquire("/own/other").close();
        }));
        client.acquire("/own/job").close();
    }

    @Test
    void lockInsideAJobPassesAReaderThatWaitsForTheJob() throws Exception {
        LockstepClient client = CLUSTER.connect();
        client.runOnce("/parent/job", RunSpec.named("a"), (_, _) -> {
            var _ = DevCluster.startThread(() -> client.acquire(LockRequest.shared("/parent")));
            DevCluster.awaitWaiters(client, "/parent", 1);
            Lock lock = client.reentrantLock("/parent/other");
            assertTrue(lock.tryLock());
            lock.unlock();
        });
    }

    @Test
    void jobThatLostItsLockUnnoticedDoesNotSucceed() throws Exception {
        try (var proxy = new CountingProxy(CLUSTER)) {
            LockstepClient client = proxy.connect();
            RunSpec run = RunSpec.named("a");
            RunSpec.Job<Exception> job = (grant, _) -> {
                proxy.delivery = new CompletableFuture<>();
                CLUSTER.run("lockstep release /job --force --now");
                assertTrue(grant.isValid());
                var _ = proxy.delivery.completeOnTimeout(null, 300, TimeUnit.MILLISECONDS);
            };
            assertThrows(LockLostException.class, () -> client.runOnce("/job", run, job));
            assertEquals("unfinished", assertThrows(RunRejectedException.class, () -> client.runOnce("/job", run, job)).reason());
        }
    }
}
