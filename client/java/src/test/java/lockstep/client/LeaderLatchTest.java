package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class LeaderLatchTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    private final BlockingQueue<String> events = new LinkedBlockingQueue<>();

    private LeaderLatch startLatch(LockstepClient client, String path, String name, Runnable onDeposed) {
        LeaderLatch latch = client.leaderLatch(path, name);
        latch.addListener(new LeaderLatch.Listener() {
            @Override
            public void onElected(Grant leadership) {
                events.add(name + " elected");
            }

            @Override
            public void onDeposed() {
                onDeposed.run();
                events.add(name + " deposed");
            }
        });
        latch.start();
        return latch;
    }

    private static void fail() {
        throw new IllegalStateException("a listener's bug");
    }

    @Test
    void campaignsAgainAfterALossAndAFailedListener() throws Exception {
        LockstepClient client = CLUSTER.connect();
        try (LeaderLatch latch = startLatch(client, "/again", "a", LeaderLatchTest::fail)) {
            long firstToken = latch.await().token();
            assertEquals("a elected", events.take());
            CLUSTER.cluster.forceRelease("/again");
            assertEquals("a elected", events.take());
            assertTrue(latch.await().token() > firstToken);
            assertEquals("a", client.leader("/again").orElseThrow().name());
        }
        assertTrue(client.leader("/again").isEmpty());
    }

    @Test
    void listenerMayThrowACheckedException() throws Exception {
        Runnable onDeposed = () -> FollowedValueTest.throwUnchecked(new IOException("expected by the test"));
        try (LeaderLatch _ = startLatch(CLUSTER.connect(), "/checked", "a", onDeposed)) {
            assertEquals("a elected", events.take());
            CLUSTER.cluster.forceRelease("/checked");
            assertEquals("a elected", events.poll(15, TimeUnit.SECONDS));
        }
    }

    @Test
    void successorStartsAfterTheListenersHaveStopped() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LeaderLatch first = startLatch(client, "/handover", "a", () -> new Latch().awaitUninterruptibly(Clock.SECOND / 2));
        assertEquals("a elected", events.take());
        try (LeaderLatch second = startLatch(client, "/handover", "b", () -> { })) {
            DevCluster.awaitWaiters(client, "/handover", 1);
            assertTrue(second.await(Duration.ofMillis(1)).isEmpty());
            first.close();
            assertFalse(first.hasLeadership());
            assertEquals(List.of("a deposed", "b elected"), List.of(events.take(), events.take()));
            assertThrows(ClientClosedException.class, first::await);
        }
    }

    @Test
    void stepsDownIfItsWorkCannotStart() throws Exception {
        LockstepClient client = CLUSTER.connect();
        try (LeaderLatch latch = client.leaderLatch("/broken", "a")) {
            latch.addListener(new LeaderLatch.Listener() {
                @Override
                public void onElected(Grant leadership) {
                    fail();
                }

                @Override
                public void onDeposed() {
                    events.add("deposed");
                }
            });
            latch.start();
            assertEquals("deposed", events.take());
            client.elect("/broken", "b").close();
        }
    }

    @Test
    void workerCanCloseTheLatchThatIsWaitingForIt() throws Exception {
        LockstepClient client = CLUSTER.connect();
        var workerExit = new CompletableFuture<Void>();
        LeaderLatch latch = startLatch(client, "/resign", "a", workerExit::join);
        assertEquals("a elected", events.take());
        latch.close();
        assertTrue(DevCluster.isHeld(client, "/resign"));
        workerExit.complete(null);
        DevCluster.awaitReleased(client, "/resign");
    }

    @Test
    void closeLeavesTheQueue() throws Exception {
        LockstepClient client = CLUSTER.connect();
        try (Grant leader = client.elect("/queue", "a"); LeaderLatch latch = startLatch(client, "/queue", "b", () -> { })) {
            DevCluster.awaitWaiters(client, "/queue", 1);
            latch.close();
            DevCluster.awaitWaiters(client, "/queue", 0);
        }
        assertTrue(events.isEmpty());
    }

    @Test
    void closingTheClientEndsTheLeadership() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LeaderLatch latch = startLatch(client, "/closed", "a", () -> { });
        assertEquals("a elected", events.take());
        client.close();
        assertEquals("a deposed", events.take());
        assertThrows(ClientClosedException.class, latch::await);
        DevCluster.awaitReleased(CLUSTER.connect(), "/closed");
    }

    @Test
    void awaitReportsAnInvalidPath() throws Exception {
        try (LeaderLatch latch = startLatch(CLUSTER.connect(), "no-slash", "a", () -> { })) {
            assertThrows(InvalidRequestException.class, latch::await);
        }
    }
}
