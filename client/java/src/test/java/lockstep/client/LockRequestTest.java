package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;

@Timeout(120)
class LockRequestTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    @Test
    void priorityAndLockDelayAreValidated() {
        LockRequest request = LockRequest.exclusive("/a");
        assertThrows(InvalidRequestException.class, () -> request.withPriority(-1));
        assertThrows(InvalidRequestException.class, () -> request.withPriority(1001));
        assertThrows(InvalidRequestException.class, () -> request.withLockDelay(Duration.ofNanos(-1)));
        assertThrows(InvalidRequestException.class, () -> request.withLockDelay(Duration.ofMinutes(61)));
        assertThrows(InvalidRequestException.class, () -> LockRequest.exclusive("/b").and(request.withPriority(1)));
        assertThrows(InvalidRequestException.class, () -> LockRequest.exclusive("/b").and(request.withLockDelay(Duration.ofSeconds(1))));

        Json lease = request.withPriority(1000).withLockDelay(Duration.ofHours(1)).and(LockRequest.shared("/b")).toLeaseJson();
        assertEquals(1000, lease.number("priority"));
        assertEquals(3600 * Clock.SECOND, lease.number("lockDelayNs"));
    }

    @Test
    void timeoutNamesAConflictingAncestorOrDescendant() throws Exception {
        LockstepClient client = CLUSTER.connect();
        Duration wait = Duration.ofMillis(10);
        try (Grant _ = client.acquire("/tree/held")) {
            List<Executable> calls = List.of(
                    () -> client.acquire("/tree", wait),
                    () -> client.acquire(LockRequest.exclusive("/free").and(LockRequest.shared("/tree/held/child")), wait),
                    () -> client.acquireLease(LockRequest.exclusive("/tree"), Duration.ofMinutes(1), wait));
            for (Executable call : calls) {
                String message = assertThrows(NotAcquiredException.class, call).getMessage();
                assertTrue(message.endsWith("the lock on /tree/held"), message);
            }
        }
    }

    @Test
    void droppedGrantOutlastsACloseByItsLockDelay() throws Exception {
        LockstepClient observer = CLUSTER.connect();
        LockstepClient client = CLUSTER.connect(CLUSTER.builder().stopMargin(Duration.ZERO));
        client.acquire(LockRequest.exclusive("/delayed").withLockDelay(Duration.ofSeconds(2)));
        long closedAt = Clock.now();
        client.close();
        DevCluster.eventually("the release", () -> {
            System.gc();
            return !DevCluster.isHeld(observer, "/delayed");
        });
        assertTrue(Clock.since(closedAt) >= 2 * Clock.SECOND);
    }
}
