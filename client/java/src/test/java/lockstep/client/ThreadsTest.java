package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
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
        return Thread.getAllStackTraces().keySet().stream().filter(thread -> thread.getName().startsWith("lockstep-")).toList();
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

    /** Virtual threads are not preempted, so the callers are stuck wherever they last blocked. */
    @Test
    @Tag("slow")
    void starvedVirtualThreadsDoNotStallHeartbeats() throws Exception {
        Duration ttl = Duration.ofSeconds(8);
        LockstepClient client = CLUSTER.connect(CLUSTER.builder().ttl(ttl));
        var isDone = new AtomicBoolean();
        try (Grant held = client.acquire("/starved"); ExecutorService threads = Executors.newVirtualThreadPerTaskExecutor()) {
            for (int i = 0; i < 50 + Runtime.getRuntime().availableProcessors(); i++) {
                String path = "/starved-" + i;
                var _ = threads.submit(() -> {
                    client.acquire(path).close();
                    while (!isDone.get()) {
                        Thread.onSpinWait();
                    }
                    return null;
                });
            }
            Thread.sleep(ttl.plusSeconds(1));
            isDone.set(true);
            held.check();
        }
    }

    @Test
    @Tag("slow")
    void busyApplicationDoesNotStallHeartbeats() throws Exception {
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
            DevCluster.awaitWaiters(client, "/busy/healthy", waiters.size());
            Thread.sleep(ttl.toMillis());
            waiters.forEach(waiter -> waiter.cancel(true));
            DevCluster.awaitWaiters(client, "/busy/healthy", 0);
            healthy.check();
        } finally {
            blocked.countDown();
        }
    }
}
