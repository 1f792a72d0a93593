package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.Lock;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
@SuppressWarnings("LockNotBeforeTry") // the order of the unlocks is under test
class NestedLockTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    private static void lockAndUnlock(Lock lock) {
        lock.lock();
        lock.unlock();
    }

    @Test
    void nestedLockPassesAReaderThatWaitsForItsThread() throws Exception {
        LockstepClient client = CLUSTER.connect();
        Lock first = client.reentrantLock("/accounts/1");
        first.lock();
        var reader = DevCluster.startThread(() -> client.acquire(LockRequest.shared("/accounts")));
        DevCluster.awaitWaiters(client, "/accounts", 1);
        lockAndUnlock(client.reentrantLock("/accounts/2"));
        assertFalse(reader.isDone());
        first.unlock();
        reader.get().close();
    }

    /** The server breaks the cycle by rejecting the bystander, which has nothing to release. */
    @Test
    void waiterThatHoldsNothingSurvivesADeadlock() throws Exception {
        LockstepClient client = CLUSTER.connect();
        Callable<Object> lock = () -> Executors.callable(() -> lockAndUnlock(client.reentrantLock("/bank/2"))).call();
        Callable<Object> lease = () -> client.acquireLease(LockRequest.exclusive("/bank/2"), Duration.ofSeconds(1), Duration.ofHours(1));
        for (Callable<Object> wait : List.of(lock, lease)) {
            Lock first = client.reentrantLock("/bank/1");
            first.lock();
            var reader = DevCluster.startThread(() -> client.acquire(LockRequest.shared("/bank")));
            DevCluster.awaitWaiters(client, "/bank", 1);
            var bystander = DevCluster.startThread(wait);
            Json listing = Json.of("listWaiters", Json.of("prefix", "/bank"));
            DevCluster.eventually("the bystander",
                    () -> RequestCall.routed(client.core, "/bank", listing).send().children("waiters").size() == 2);
            lockAndUnlock(client.reentrantLock("/bank/2"));
            first.unlock();
            reader.get().close();
            bystander.get();
        }
    }

    @Test
    void serverReportsADeadlockBetweenThreads() throws Exception {
        LockstepClient client = CLUSTER.connect();
        var bothHeld = new CountDownLatch(2);
        List<FutureTask<Boolean>> threads = Stream.of(List.of("/cycle/a", "/cycle/b"), List.of("/cycle/b", "/cycle/a"))
                .map(paths -> DevCluster.startThread(() -> {
                    Lock outer = client.reentrantLock(paths.get(0));
                    outer.lock();
                    try {
                        bothHeld.countDown();
                        bothHeld.await();
                        lockAndUnlock(client.reentrantLock(paths.get(1)));
                        return true;
                    } catch (DeadlockException victim) {
                        return false;
                    } finally {
                        outer.unlock();
                    }
                })).toList();
        assertNotEquals(threads.get(0).get(), threads.get(1).get());
    }

    @Test
    void locksCanBeUnlockedInAnyOrder() throws Exception {
        LockstepClient client = CLUSTER.connect();
        Lock parent = client.reentrantLock("/order");
        Lock middle = client.reentrantLock("/order/a");
        Lock inner = client.reentrantLock("/order/a/b");
        List.of(parent, middle, inner).forEach(Lock::lock);
        middle.unlock();
        lockAndUnlock(middle);
        parent.unlock();
        assertTrue(DevCluster.startThread(() -> client.reentrantLock("/order/z").tryLock()).get());
        assertFalse(DevCluster.startThread(inner::tryLock).get());
        lockAndUnlock(middle);
        inner.unlock();
    }

    @Test
    void grantInAnotherThreadNeverSharesALockWithItsThread() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LockstepLock outer = client.reentrantLock("/handed/outer");
        LockstepLock inner = client.reentrantLock("/handed/inner");
        outer.lock();
        LockRequest nested = LockRequest.exclusive("/handed/inner/part").within(outer.grant());
        try (Grant workers = DevCluster.startThread(() -> client.acquire(nested)).get()) {
            assertEquals("second_child", assertThrows(RejectedException.class, inner::lock).reason());
        }
        inner.lock();
        RejectedException rejected = DevCluster.startThread(() -> assertThrows(RejectedException.class, () -> client.acquire(nested)))
                .get();
        assertEquals("second_child", rejected.reason());
        inner.unlock();
        outer.unlock();
    }

    @Test
    void grantThatWouldWaitForItsThreadsLockFails() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LockstepLock lock = client.reentrantLock("/self");
        lock.lock();
        assertThrows(DeadlockException.class, () -> client.acquire("/self/part"));
        client.acquire(LockRequest.exclusive("/self/part").within(lock.grant())).close();
        lock.unlock();
    }

    @Test
    void lostLockFailsLaterLocksUntilItIsUnlocked() throws Exception {
        LockstepClient client = CLUSTER.connect();
        Lock lost = client.reentrantLock("/lost/a");
        Lock other = client.reentrantLock("/lost/b");
        lost.lock();
        CLUSTER.cluster.forceRelease("/lost/a");
        assertThrows(LockLostException.class, other::lock);
        assertThrows(LockLostException.class, lost::unlock);
        lockAndUnlock(other);
    }

    @Test
    void interruptKeepsThePlaceOfAnUninterruptibleWaiter() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LockstepLock lock = client.reentrantLock("/place");
        var order = new CopyOnWriteArrayList<String>();
        var threads = new ArrayList<Thread>();
        lock.lock();
        for (String name : List.of("first", "second")) {
            threads.add(Thread.ofVirtual().start(() -> {
                lock.lock();
                order.add(name + " " + Thread.currentThread().isInterrupted());
                lock.unlock();
            }));
            DevCluster.awaitWaiters(client, "/place", threads.size());
        }
        threads.getFirst().interrupt();
        DevCluster.eventually("the interrupt", () -> !threads.getFirst().isInterrupted());
        lock.unlock();
        for (Thread thread : threads) {
            thread.join();
        }
        assertEquals(List.of("first true", "second false"), order);
    }
}
