package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class FollowedValueTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    @Test
    void listenerGetsEveryChangeEvenIfItThrows() throws Exception {
        LockstepClient client = CLUSTER.connect();
        var seen = new LinkedBlockingQueue<String>();
        FollowedValue followed = client.followValue("/config", value -> {
            seen.add(value.text());
            throw new IllegalStateException("expected by the test");
        });
        assertEquals(0, followed.current().version());
        client.setValue("/config", "a");
        client.acquire("/config").close();
        client.setValue("/config", "b");
        assertEquals(List.of("", "a", "b"), List.of(seen.take(), seen.take(), seen.take()));
        assertEquals("b", followed.current().text());
        followed.close();
        assertThrows(ClientClosedException.class, followed::current);
    }

    @Test
    void listenerMayThrowACheckedException() throws Exception {
        LockstepClient client = CLUSTER.connect();
        var seen = new LinkedBlockingQueue<String>();
        client.followValue("/checked", value -> {
            seen.add(value.text());
            throwUnchecked(new IOException("expected by the test"));
        });
        assertEquals("", seen.take());
        client.setValue("/checked", "a");
        assertEquals("a", seen.poll(15, TimeUnit.SECONDS));
    }

    @Test
    void listenerMayUseAndCloseItsSubscriptionAndClient() throws Exception {
        LockstepClient client = CLUSTER.connect();
        var self = new CompletableFuture<FollowedValue>();
        var seen = new CompletableFuture<String>();
        self.complete(client.followValue("/self", _ -> {
            try (client; FollowedValue followed = self.join()) {
                client.setValue("/self", "a");
                seen.complete(followed.current().text() + "," + client.getValue("/self").text());
            } catch (InterruptedException interrupted) {
                seen.completeExceptionally(interrupted);
            }
        }));
        assertEquals(",a", seen.get());
        DevCluster.eventually("the shutdown", () -> !ClientCore.RUNNING.contains(client.core));
    }

    @Test
    void rejectionEndsTheSubscription() throws Exception {
        FollowedValue followed = CLUSTER.connect().followValue("no-slash");
        assertThrows(InvalidRequestException.class, followed::current);
        var ended = new CompletableFuture<LockstepException>();
        followed.onEnded(ended::complete);
        assertInstanceOf(InvalidRequestException.class, ended.get());
        assertFalse(followed.isActive());
    }

    @Test
    void listenersShareThreadsAndBlockedOnesDoNotStopTheRest() throws Exception {
        LockstepClient client = CLUSTER.connect();
        var unblock = new CompletableFuture<Void>();
        Set<Thread> threads = ConcurrentHashMap.newKeySet();
        var called = new CountDownLatch(2000);
        try {
            var blocked = new CountDownLatch(6);
            for (int i = 0; i < 6; i++) {
                client.followValue("/shared", _ -> {
                    blocked.countDown();
                    unblock.join();
                });
            }
            assertTrue(blocked.await(30, TimeUnit.SECONDS));
            for (int i = 0; i < 2000; i++) {
                client.followValue("/shared", _ -> {
                    threads.add(Thread.currentThread());
                    called.countDown();
                });
            }
            called.await();
            assertTrue(threads.size() < 100, threads.size() + " threads");
        } finally {
            unblock.complete(null);
        }
    }

    /** Throws as Kotlin, Groovy and Lombok can. */
    @SuppressWarnings("unchecked")
    static <T extends Exception> void throwUnchecked(Exception error) throws T {
        throw (T) error;
    }
}
