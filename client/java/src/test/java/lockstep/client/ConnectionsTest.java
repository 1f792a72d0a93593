package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class ConnectionsTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    private static <T> List<FutureTask<T>> startThreads(int count, Callable<T> task) {
        return IntStream.range(0, count).mapToObj(i -> DevCluster.startThread(task)).toList();
    }

    @Test
    @Tag("slow")
    void timeoutsOpenFewConnections() throws Exception {
        try (var proxy = new CountingProxy(CLUSTER)) {
            LockstepClient client = proxy.connect();
            Grant held = client.acquire("/stalled");
            var waiters = startThreads(100, () -> client.acquire("/stalled"));
            DevCluster.awaitWaiters(client, "/stalled", waiters.size());
            CLUSTER.signalNode("STOP");
            var readers = startThreads(100, () -> client.leader("/stalled"));
            Thread.sleep(5000);
            CLUSTER.signalNode("CONT");
            for (var reader : readers) {
                reader.get();
            }
            assertEquals(waiters.size(), DevCluster.getLock(client, "/stalled").number("waiters"));
            waiters.forEach(waiter -> waiter.cancel(true));
            held.close();
            assertTrue(proxy.connectionCount.get() <= 12, proxy.connectionCount + " connections");
        }
    }

    @Test
    void interruptedVirtualThreadsKeepTheSharedConnection() throws Exception {
        try (var proxy = new CountingProxy(CLUSTER)) {
            LockstepClient client = proxy.connect();
            var isDone = new AtomicBoolean();
            var interruptCount = new AtomicInteger();
            Thread caller = Thread.ofVirtual().unstarted(() -> {
                while (!isDone.get()) {
                    try {
                        client.leader("/interrupted");
                    } catch (InterruptedException expected) {
                        interruptCount.incrementAndGet();
                    }
                }
            });
            caller.start();
            for (int i = 0; i < 200; i++) {
                caller.interrupt();
                client.leader("/other");
            }
            isDone.set(true);
            caller.join();
            assertTrue(interruptCount.get() > 0);
            assertEquals(1, proxy.connectionCount.get());
        }
    }

    @Test
    @Tag("slow")
    void quotaIsNotReportedAsAnOutage() throws Exception {
        CLUSTER.run("lockstep acl allow operator / admin");
        CLUSTER.run("lockstep acl allow limited /limited acquire");
        CLUSTER.run("lockstep acl quota limited --requests 1");
        String password = CLUSTER.run("lockstep passwords issue limited").replaceAll("(?s).*?(lockstep_\\w+).*", "$1");
        LockstepClient client = CLUSTER.builder().password(password).timeout(Duration.ofSeconds(2)).build();
        var calls = startThreads(30, () -> client.leader("/limited"));
        Throwable error = assertThrows(ExecutionException.class, () -> {
            for (var call : calls) {
                call.get();
            }
        }).getCause();
        client.close();
        assertEquals("busy", ((LockstepException) error).reason(), error.getMessage());
        assertTrue(error.getMessage().contains("quota"), error.getMessage());
        assertFalse(error.getMessage().contains("unavailable"), error.getMessage());
    }
}
