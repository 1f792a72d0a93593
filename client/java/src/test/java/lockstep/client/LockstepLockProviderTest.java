package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class LockstepLockProviderTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    private static final Duration LONG = Duration.ofMinutes(10);
    private static final Duration SHORT = Duration.ofSeconds(3);

    private static Optional<SimpleLock> tryLock(LockstepClient client, String name, Duration atMost, Duration atLeast) {
        return new LockstepLockProvider(client, "/shedlock").lock(new LockConfiguration(Instant.now(), name, atMost, atLeast));
    }

    private static void awaitLock(LockstepClient client, String name) throws Exception {
        DevCluster.eventually("the lock " + name, () -> tryLock(client, name, LONG, Duration.ZERO).isPresent());
    }

    @Test
    void heldLockSkipsTheJob() throws Exception {
        LockstepClient client = CLUSTER.connect();
        SimpleLock lock = tryLock(client, "a/b", LONG, Duration.ZERO).orElseThrow();
        assertTrue(tryLock(client, "a/b", LONG, Duration.ZERO).isEmpty());
        assertTrue(tryLock(client, "a", LONG, Duration.ZERO).isPresent());
        lock.unlock();
        awaitLock(client, "a/b");
    }

    @Test
    void serverKeepsTheLockForLockAtLeastFor() throws Exception {
        LockstepClient client = CLUSTER.connect();
        LockstepClient rival = CLUSTER.connect();
        Countdown minimum = Countdown.start(SHORT.toNanos());
        tryLock(client, "early", LONG, SHORT).orElseThrow().unlock();
        client.close();
        awaitLock(rival, "early");
        assertTrue(minimum.timeLeft() == 0, "the lock was released early");
    }

    @Test
    void lockExpiresAndALateUnlockLeavesTheNextHolderAlone() throws Exception {
        LockstepClient client = CLUSTER.connect();
        SimpleLock overrun = tryLock(client, "overrun", SHORT, Duration.ZERO).orElseThrow();
        awaitLock(client, "overrun");
        overrun.unlock();
        assertTrue(DevCluster.isHeld(client, "/shedlock/overrun"));
    }

    @Test
    void extensionFailsAfterALoss() throws Exception {
        LockstepClient client = CLUSTER.connect();
        SimpleLock extended = tryLock(client, "extended", LONG, Duration.ZERO).orElseThrow().extend(LONG, Duration.ZERO).orElseThrow();
        CLUSTER.run("lockstep release /shedlock/extended --force --now");
        assertTrue(extended.extend(LONG, Duration.ZERO).isEmpty());
    }

    @Test
    void lockAtLeastForCountsFromTheScheduledStart() throws Exception {
        LockstepClient client = CLUSTER.connect();
        var config = new LockConfiguration(Instant.now().minus(LONG), "slow", LONG.multipliedBy(2), LONG);
        new LockstepLockProvider(client, "/shedlock").lock(config).orElseThrow().unlock();
        awaitLock(client, "slow");
    }

    /** KeepAliveLockProvider never tries again after a failed extension. */
    @Test
    @Tag("slow")
    void extensionOutlastsACloseAndAnOutage() throws Exception {
        LockstepClient client = CLUSTER.connect();
        SimpleLock lock = tryLock(client, "kept", LONG, Duration.ZERO).orElseThrow();
        client.close();
        CLUSTER.signalNode("STOP");
        var extension = DevCluster.startThread(() -> lock.extend(LONG, Duration.ZERO));
        Thread.sleep(Duration.ofNanos(Call.RESPONSE_ALLOWANCE).plusSeconds(2));
        CLUSTER.signalNode("CONT");
        extension.get().orElseThrow().unlock();
    }

    @Test
    void outageThrowsInsteadOfSkippingTheJob() {
        try (LockstepClient client = CLUSTER.builder().endpoints("127.0.0.1:1").timeout(Duration.ofMillis(200)).build()) {
            Throwable error = assertThrows(LockException.class, () -> tryLock(client, "a", LONG, Duration.ZERO));
            assertInstanceOf(UnavailableException.class, error.getCause());
        }
    }

    /** The server would hold a lease without a TTL forever. */
    @Test
    void zeroLockAtMostForIsRejected() throws Exception {
        LockstepClient client = CLUSTER.connect();
        assertThrows(LockException.class, () -> tryLock(client, "zero", Duration.ZERO, Duration.ZERO));
    }
}
