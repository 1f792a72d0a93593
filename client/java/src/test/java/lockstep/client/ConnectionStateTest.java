package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class ConnectionStateTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    @Test
    void listenerGetsEachStateUntilItIsRemoved() throws Exception {
        LockstepClient client = CLUSTER.connect();
        var kept = new LinkedBlockingQueue<ConnectionState>();
        var removed = new LinkedBlockingQueue<ConnectionState>();
        client.onConnectionState(kept::add);
        try (Subscription _ = client.onConnectionState(removed::add)) {
            assertEquals(ConnectionState.CONNECTED, removed.take());
        }
        client.close();
        assertEquals(ConnectionState.CLOSED, client.connectionState());
        assertEquals(List.of(ConnectionState.CONNECTED, ConnectionState.CLOSED), List.of(kept.take(), kept.take()));
        assertNull(removed.poll());
        client.onConnectionState(kept::add);
        assertEquals(ConnectionState.CLOSED, kept.take());
    }

    @Test
    void rejectedClientIsDisconnected() throws Exception {
        try (LockstepClient client = CLUSTER.builder().password("wrong").build()) {
            var states = new LinkedBlockingQueue<ConnectionState>();
            client.onConnectionState(states::add);
            assertEquals(List.of(ConnectionState.CONNECTING, ConnectionState.DISCONNECTED), List.of(states.take(), states.take()));
        }
    }

    @Test
    void checksEndWhenACollectedClientIsNoLongerUsed() throws Exception {
        var states = new LinkedBlockingQueue<ConnectionState>();
        LockstepClient client = CLUSTER.builder().build();
        ClientCore core = client.core;
        ConnectionMonitor monitor = client.monitor;
        Subscription listener = client.onConnectionState(states::add);
        client = null;
        assertStillChecking(monitor);
        FollowedValue followed = FollowedValue.start(core, "/collected", _ -> { });
        listener.close();
        assertStillChecking(monitor);
        followed.close();
        DevCluster.eventually("the end of the checks", () -> {
            System.gc();
            return monitor.stopped.isDone();
        });
        assertFalse(states.contains(ConnectionState.CLOSED));
        core.close();
    }

    private static void assertStillChecking(ConnectionMonitor monitor) {
        System.gc();
        assertThrows(TimeoutException.class, () -> monitor.stopped.get(1, TimeUnit.SECONDS));
    }
}
