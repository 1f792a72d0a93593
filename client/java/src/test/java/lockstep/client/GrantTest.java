package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class GrantTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    private static void acquireOnFinishedThread(LockstepClient client, String path) throws InterruptedException {
        var thread = new Thread() {
            Grant grant;

            @Override
            public void run() {
                grant = assertDoesNotThrow(() -> client.acquire(path));
            }
        };
        thread.start();
        thread.join();
        assertTrue(thread.grant.isValid());
    }

    @Test
    void closeReportsTheLossOfAnyLockAndReleasesTheOthers() throws Exception {
        LockstepClient client = CLUSTER.connect();
        for (String lost : List.of("/b", "/a")) {
            Grant grant = client.acquire(LockRequest.exclusive("/a").and(LockRequest.exclusive("/b")));
            CLUSTER.cluster.forceRelease(lost);
            assertFalse(grant.isValid());
            assertThrows(LockLostException.class, grant::close, lost);
            DevCluster.eventually("the release", () -> !DevCluster.isHeld(client, "/a") && !DevCluster.isHeld(client, "/b"));
        }
    }

    @Test
    void grantsOfOneThreadExcludeEachOther() throws Exception {
        LockstepClient client = CLUSTER.connect();
        try (Grant first = client.acquire("/thread/a")) {
            assertThrows(NotAcquiredException.class, () -> client.acquire("/thread/a/b", Duration.ZERO));
            assertFalse(client.reentrantLock("/thread/a/b").tryLock());
        }
    }

    @Test
    void locksOfOneRequestKeepTheirOwnModesAndTokens() throws Exception {
        LockstepClient client = CLUSTER.connect();
        // The second path comes first in UTF-16, but not in UTF-8.
        List<String> paths = List.of("/mixed/\uff21", "/mixed/\ud83d\udd12", "/mixed/pool");
        LockRequest request = LockRequest.exclusive(paths.get(0)).and(LockRequest.shared(paths.get(1)))
                .and(LockRequest.semaphore(paths.get(2), 2, 3));
        try (Grant grant = client.acquire(request.withValue("mine"))) {
            assertEquals(paths.get(0), grant.path());
            assertEquals("mine", client.getValue(grant.path()).text());
            for (String path : paths) {
                assertEquals(DevCluster.getLock(client, path).children("holders").getFirst().number("token"), grant.token(path));
            }
            client.acquire(LockRequest.shared(paths.get(1)), Duration.ZERO).close();
        }
        assertEquals(0, client.getValue(paths.get(0)).version());
    }

    @Test
    void writesTheValueOfEachOfItsLocks() throws Exception {
        LockstepClient client = CLUSTER.connect();
        try (Grant grant = client.acquire(LockRequest.exclusive("/pair/b").and(LockRequest.exclusive("/pair/a")))) {
            grant.setValue("first");
            grant.setValue("/pair/a", "second");
            assertThrows(InvalidRequestException.class, () -> grant.setValue("/pair/c", "third"));
        }
        assertEquals(List.of("first", "second"), List.of(client.getValue("/pair/b").text(), client.getValue("/pair/a").text()));
    }

    @Test
    void adoptedLeaseKeepsItsFirstPathAndReportsTheLossOfAnyLock() throws Exception {
        LockstepClient client = CLUSTER.connect();
        Lease lease = client.acquireLease(
                LockRequest.exclusive("/lease/z").and(LockRequest.exclusive("/lease/a")), Duration.ofMinutes(10), Duration.ZERO);
        Grant grant = client.adopt(lease.secret());
        assertEquals(List.of("/lease/z", lease.token()), List.of(grant.path(), grant.token()));
        CLUSTER.run("lockstep release /lease/a --force --now");
        assertThrows(LockLostException.class, grant::close);
        DevCluster.awaitReleased(client, "/lease/z");
    }

    @Test
    @Tag("slow")
    void timeoutDoesNotEndAWaitOnAHealthyCluster() throws Exception {
        CLUSTER.connect().acquire("/patient");
        LockstepClient client = CLUSTER.connect(CLUSTER.builder().timeout(Duration.ofSeconds(2)));
        Duration wait = Duration.ofSeconds(5);
        for (Callable<Object> call : List.<Callable<Object>>of(
                () -> client.acquire("/patient", wait), () -> client.acquireLease(LockRequest.exclusive("/patient"), wait, wait))) {
            Countdown minimum = Countdown.start(wait.minusMillis(500).toNanos());
            assertThrows(NotAcquiredException.class, call::call);
            assertEquals(0, minimum.timeLeft());
        }
    }

    @Test
    void invalidArgumentsLeaveTheClientUsable() throws Exception {
        LockstepClient client = CLUSTER.connect();
        try (Grant held = client.acquire("/usable")) {
            for (String path : List.of("", "no-slash", "/a\ud800", "/" + "x".repeat(2_000_000), "/a\n\"")) {
                assertThrows(InvalidRequestException.class, () -> client.acquire(path));
                assertThrows(InvalidRequestException.class, () -> client.getValue(path));
            }
            assertThrows(InvalidRequestException.class, () -> client.setValue("/value", new byte[4097]));
            assertThrows(InvalidRequestException.class, () -> LockRequest.exclusive("/a").and(LockRequest.shared("/b").within(held)));
        }
    }

    @Test
    @Tag("slow")
    void onlyAClosedClientReleasesACollectedGrant() throws Exception {
        LockstepClient open = CLUSTER.connect(CLUSTER.builder().ttl(Duration.ofSeconds(8)));
        LockstepClient closed = CLUSTER.connect(CLUSTER.builder().ttl(Duration.ofSeconds(8)));
        open.acquire("/dropped/open");
        Grant reachable = closed.acquire("/reachable");
        acquireOnFinishedThread(closed, "/dropped/closed");
        closed.close();
        DevCluster.eventually("the release", () -> {
            System.gc();
            return !DevCluster.isHeld(open, "/dropped/closed");
        });
        assertTrue(DevCluster.isHeld(open, "/dropped/open"));
        assertTrue(DevCluster.isHeld(open, "/reachable"));
        assertThrows(LockLostException.class, reachable::close);
    }

    @Test
    void checkedExceptionOfALossListenerIsLogged() throws Exception {
        var log = new ByteArrayOutputStream();
        PrintStream stderr = System.err;
        System.setErr(new PrintStream(log, true, StandardCharsets.UTF_8));
        try {
            Grant grant = CLUSTER.connect().acquire("/checked");
            grant.onLost(_ -> FollowedValueTest.throwUnchecked(new IOException("expected by the test")));
            CLUSTER.cluster.forceRelease("/checked");
            assertThrows(LockLostException.class, grant::close);
            DevCluster.eventually("the warning", () -> log.toString(StandardCharsets.UTF_8).contains("expected by the test"));
        } finally {
            System.setErr(stderr);
        }
    }
}
