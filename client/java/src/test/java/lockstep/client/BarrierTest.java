package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class BarrierTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    @Test
    void zeroWaitChecksOnce() throws Exception {
        LockstepClient client = CLUSTER.connect();
        Gate gate = client.gate("/gate");
        assertTrue(gate.await(Duration.ZERO));
        gate.close();
        gate.close();
        assertFalse(gate.await(Duration.ZERO));
        gate.open();
        gate.await();

        assertThrows(InvalidRequestException.class, () -> client.doubleBarrier("/alone", 0));
        client.doubleBarrier("/alone", 1).enter(Duration.ZERO).leave();
        assertEquals("timed_out", assertThrows(NotAcquiredException.class, () -> client.doubleBarrier("/alone", 2).enter(Duration.ZERO))
                .reason());
        assertFalse(DevCluster.isHeld(client, "/alone"));
    }

    @Test
    void leaveWaitsForTheOthersAndCloseDoesNot() throws Exception {
        DoubleBarrier barrier = CLUSTER.connect().doubleBarrier("/three", 3);
        FutureTask<Participant> failing = DevCluster.startThread(barrier::enter);
        FutureTask<Participant> slow = DevCluster.startThread(barrier::enter);
        try (Participant participant = barrier.enter()) {
            failing.get().close();
            assertFalse(participant.leave(Duration.ZERO));
            slow.get().leave();
            assertTrue(participant.leave(Duration.ZERO));
        }
    }
}
