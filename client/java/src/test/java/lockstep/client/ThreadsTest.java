package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class ThreadsTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    private static List<Thread> clientThreads() {
        return Thread.getAllStackTraces().keySet().stream().filter(thread -> thread.getName().matches("(lockstep|HttpClient)-.*")).toList();
    }

    private static long countWaiters(LockstepClient client) throws InterruptedException {
        return Wire.number(DevCluster.getLock(client, "/busy/healthy"), "waiters");
    }

    @Test
    void threadsAreDaemonsAndExitAfterClose() throws Exception {
        List<Thread> others = clientThreads();
        try (LockstepClient client = CLUSTER.builder().build()) {
            client.acquire("/threads").close();
            assertTrue(clientThreads().stream().allMatch(Thread::isDaemon));
        }
        DevCluster.eventually("the threads to exit", () -> others.containsAll(clientThreads()));
    }

    @Test
    void waitingDoesNotGrowAForkJoinPool() throws Exception {
        LockstepClient client = CLUSTER.connect();
        var pool = new ForkJoinPool(1, ForkJoinPool.defaultForkJoinWorkerThreadFactory, null, false, 1, 1, 1, null, 1, TimeUnit.SECONDS);
        pool.submit(() -> {
            client.acquire("/pool").close();
            return null;
        }).get();
        pool.shutdown();
    }

    @Test
    @Tag("slow")
    void busyApplicationDoesNotStallRenewals() throws Exception {
        Duration ttl = Duration.ofSeconds(10);
        LockstepClient client = CLUSTER.connect(CLUSTER.builder().ttl(ttl));
        var blocked = new CountDownLatch(1);
        Runnable block = () -> {
            try {
                blocked.await();
            } catch (InterruptedException ignored) {
                Thread.currentThread().interrupt();
            }
        };
        try (Grant healthy = client.acquire("/busy/healthy")) {
            for (int i = 0; i < 2 * ForkJoinPool.getCommonPoolParallelism(); i++) {
                ForkJoinPool.commonPool().execute(block);
            }
            client.acquire("/busy/lost").onLost(loss -> block.run());
            CLUSTER.run("lockstep release /busy/lost --force --now");
            var waiters = Stream.generate(() -> DevCluster.startThread(() -> client.acquire("/busy/healthy"))).limit(200).toList();
            DevCluster.eventually("the waiters", () -> countWaiters(client) == waiters.size());
            Thread.sleep(ttl.toMillis());
            waiters.forEach(waiter -> waiter.cancel(true));
            DevCluster.eventually("an empty queue", () -> countWaiters(client) == 0);
            healthy.check();
        } finally {
            blocked.countDown();
        }
    }
}
