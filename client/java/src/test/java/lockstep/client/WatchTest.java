package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class WatchTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    private static List<String> take(Watch<WatchEvent> watch, int count) throws InterruptedException {
        var events = new ArrayList<String>();
        while (events.size() < count) {
            WatchEvent event = watch.take();
            events.add((event.kind() + " " + event.path() + " " + event.value().text() + event.reason()).strip());
        }
        return events;
    }

    @Test
    void reportsTheStateAndThenEachChange() throws Exception {
        LockstepClient client = CLUSTER.connect();
        client.setValue("/config/a", "old");
        try (Watch<WatchEvent> watch = client.watch("/config/a")) {
            assertEquals(List.of("RESET /config/a", "LISTED /config/a old", "CURRENT /config/a"), take(watch, 3));
            assertNull(watch.poll(Duration.ZERO));
            client.acquire("/config/a").close();
            client.setValue("/config/a/child", "not watched");
            client.setValue("/config/a", "");
            assertEquals(List.of("GRANTED /config/a", "GRANT_ENDED /config/a released", "VALUE_CLEARED /config/a"), take(watch, 3));
        }
    }

    @Test
    void closingTheWatchOrTheClientWakesTheReader() throws Exception {
        LockstepClient client = CLUSTER.connect();
        Watch<WatchEvent> first = client.watch("/idle");
        Watch<WatchEvent> second = client.watch("/idle");
        var firstReader = DevCluster.startThread(() -> assertThrows(ClientClosedException.class, () -> take(first, 3)));
        var secondReader = DevCluster.startThread(() -> assertThrows(ClientClosedException.class, () -> take(second, 3)));
        first.close();
        firstReader.get();
        assertFalse(secondReader.isDone());
        client.close();
        secondReader.get();
    }

    @Test
    void restartedWatchIgnoresAnEarlierConfirmation() throws Exception {
        try (var proxy = new CountingProxy(CLUSTER)) {
            LockstepClient writer = CLUSTER.connect();
            ClientCore core = proxy.connect().core;
            var received = new LinkedBlockingQueue<WatchEvent.Kind>();
            var started = new CompletableFuture<ClusterWatch>();
            core.loop.post(() -> {
                var watch = new ClusterWatch(core.watchStream(core.router.homeLink), new RoutingTable.Scope("/restarted", false), () -> {
                    started.join().events.forEach(event -> received.add(event.kind()));
                    started.join().events.clear();
                });
                started.complete(watch);
                watch.stream.add(watch);
            });
            assertEquals(WatchEvent.Kind.CONFIRMED, received.take());
            ClusterWatch watch = started.join();
            proxy.delivery = new CompletableFuture<>();
            writer.setValue("/restarted", "new");
            for (int i = 0; i < 2; i++) { // the first restart requests a confirmation, and the second drops the events before it
                core.loop.post(() -> {
                    watch.isUnconfirmed = true; // so that the next confirmation is reported
                    watch.stream.remove(watch); // as for a full buffer
                    watch.stream.add(watch);
                });
                Thread.sleep(200);
            }
            proxy.delivery.complete(null);
            assertEquals(WatchEvent.Kind.VALUE_SET, received.take());
            assertEquals(WatchEvent.Kind.CONFIRMED, received.take());
        }
    }

    @Test
    void invalidPathEndsOnlyItsWatch() throws Exception {
        LockstepClient client = CLUSTER.connect();
        try (Watch<WatchEvent> valid = client.watch("/valid")) {
            for (String path : List.of("no-slash", "/" + "x".repeat(2_000_000))) {
                assertThrows(InvalidRequestException.class, client.watch(path)::take);
            }
            assertEquals(List.of("RESET /valid", "CURRENT /valid"), take(valid, 2));
        }
    }
}
