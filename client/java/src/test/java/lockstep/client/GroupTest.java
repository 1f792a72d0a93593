package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class GroupTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    @Test
    void argumentsAreValidated() throws Exception {
        Group group = CLUSTER.connect().group("/invalid");
        for (String name : List.of("", ".gate", "a/b")) {
            assertThrows(InvalidRequestException.class, () -> group.join(name, "data"));
        }
        assertThrows(InvalidRequestException.class, () -> group.join("a", ""));
        assertThrows(InvalidRequestException.class, () -> JoinOptions.defaults().withWait(Duration.ofSeconds(-1)));
        try (Membership member = group.join("a", "data")) {
            assertThrows(InvalidRequestException.class, () -> member.setData(""));
            assertThrows(IllegalStateException.class, member::grant);
            JoinOptions briefly = JoinOptions.defaults().withWait(Duration.ofMillis(50));
            assertEquals("name_in_use", assertThrows(NotAcquiredException.class, () -> group.join("a", "other", briefly)).reason());
            member.withdraw();
            assertThrows(InvalidRequestException.class, () -> member.setData("again"));
            assertEquals(List.of(), group.members());
        }
    }

    @Test
    void membershipIsIndependentOfTheThreadsLocks() throws Exception {
        LockstepClient client = CLUSTER.connect();
        Group group = client.group("/independent");
        Lock lock = client.reentrantLock("/unrelated");
        lock.lock();
        try (Membership a = group.join("a", "1"); Membership b = group.join("b", "2", JoinOptions.strict())) {
            CLUSTER.cluster.forceRelease("/unrelated");
            assertThrows(LockLostException.class, lock::unlock);
            try (FrozenGroup frozen = group.freeze()) {
                a.setData("3");
                assertEquals(List.of(a.token(), b.grant().token()), frozen.members().stream().map(Member::token).toList());
            }
            assertTrue(a.isActive() && b.isActive());
        }
        assertEquals(List.of(), group.members());
    }

    @Test
    void interruptedCloseLeavesAfterTheFreeze() throws Exception {
        LockstepClient client = CLUSTER.connect();
        Group group = client.group("/interrupted");
        Membership member = group.join("a", "1");
        try (FrozenGroup frozen = group.freeze()) {
            Thread.currentThread().interrupt();
            member.close();
            assertTrue(Thread.interrupted());
            DevCluster.awaitWaiters(client, "/interrupted/.gate", 1);
            assertEquals(frozen.members(), group.members());
        }
        assertEquals("released", member.awaitEnd().reason());
        DevCluster.eventually("the departure", () -> group.members().isEmpty());
    }

    @Test
    void closingTheClientFinishesAnInterruptedClose() throws Exception {
        var log = new ByteArrayOutputStream();
        PrintStream stderr = System.err;
        System.setErr(new PrintStream(log, true, StandardCharsets.UTF_8));
        try {
            for (int i = 0; i < 10; i++) {
                try (LockstepClient client = CLUSTER.connect(); Membership _ = client.group("/exit").join("a", "1", JoinOptions.strict())) {
                    Thread.currentThread().interrupt();
                }
                assertTrue(Thread.interrupted());
            }
        } finally {
            System.setErr(stderr);
        }
        assertFalse(log.toString(StandardCharsets.UTF_8).contains("still held"));
        assertFalse(DevCluster.isHeld(CLUSTER.connect(), "/exit/a"));
    }

    @Test
    void joinTimesOutIfTheOutageStartsBeforeItsWrite() throws Exception {
        LockstepClient observer = CLUSTER.connect();
        try (var proxy = new CountingProxy(CLUSTER)) {
            Group group = proxy.connect().group("/unwritten");
            FutureTask<Membership> join;
            try (FrozenGroup _ = observer.group("/unwritten").freeze()) {
                join = DevCluster.startThread(() -> group.join("a", "1", JoinOptions.defaults().withWait(Duration.ofSeconds(2))));
                DevCluster.awaitWaiters(observer, "/unwritten/.gate", 1);
                proxy.submission = new CompletableFuture<>();
            }
            try {
                var failure = assertThrows(ExecutionException.class, () -> join.get(20, TimeUnit.SECONDS));
                assertInstanceOf(UnavailableException.class, failure.getCause());
            } finally {
                proxy.submission.complete(null);
            }
            DevCluster.awaitReleased(observer, "/unwritten/a");
            DevCluster.awaitReleased(observer, "/unwritten/.gate");
        }
    }

    @Test
    void groupCanBeFrozenAsSoonAsAMemberHasLeft() throws Exception {
        Group group = CLUSTER.connect().group("/left");
        try (var proxy = new CountingProxy(CLUSTER)) { // it delays the release of the gate
            Group proxied = proxy.connect().group("/left");
            for (int i = 0; i < 100; i++) {
                proxied.join("a", "1").close();
                group.freeze(Duration.ZERO).close();
            }
        }
    }

    @Test
    void latestDataWinsAfterADisconnect() throws Exception {
        try (var proxy = new CountingProxy(CLUSTER)) {
            Group group = proxy.connect().group("/latest");
            Membership member = group.join("a", "1");
            proxy.delivery = new CompletableFuture<>();
            for (String text : List.of("2", "3", "4")) {
                var write = new FutureTask<Void>(() -> {
                    member.setData(text);
                    return null;
                });
                Thread writer = Thread.ofPlatform().start(write);
                DevCluster.eventually("the write", () -> writer.getState() == Thread.State.WAITING);
            }
            proxy.resetConnections();
            proxy.delivery.complete(null);
            DevCluster.eventually("the latest data", () -> group.members().getFirst().text().equals("4"));
            member.withdraw();
            assertEquals(List.of(), group.members());
        }
    }

    @Test
    void closingTheClientFreesANameUnlessTheMemberIsStrict() throws Exception {
        LockstepClient observer = CLUSTER.connect();
        LockstepClient client = CLUSTER.connect();
        Membership relaxed = client.group("/closing").join("relaxed", "1");
        Membership strict = client.group("/closing").join("strict", "1", JoinOptions.strict());
        client.close();
        assertEquals("closed", assertThrows(LockLostException.class, relaxed::check).reason());
        assertEquals("closed", strict.awaitEnd().reason());
        DevCluster.eventually("an empty group", () -> observer.group("/closing").members().isEmpty());
        assertFalse(DevCluster.isHeld(observer, "/closing/relaxed"));
        assertTrue(DevCluster.isHeld(observer, "/closing/strict"));
        strict.close();
        assertFalse(DevCluster.isHeld(observer, "/closing/strict"));
    }
}
