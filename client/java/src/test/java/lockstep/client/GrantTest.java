package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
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
            CLUSTER.run("lockstep release " + lost + " --force --now");
            assertThrows(LockLostException.class, grant::close, lost);
            DevCluster.eventually("the release", () -> !DevCluster.isHeld(client, "/a") && !DevCluster.isHeld(client, "/b"));
        }
    }

    @Test
    @Tag("slow")
    void onlyAClosedClientStopsRenewingACollectedGrant() throws Exception {
        LockstepClient open = CLUSTER.connect(CLUSTER.builder().ttl(Duration.ofSeconds(8)));
        LockstepClient closed = CLUSTER.connect(CLUSTER.builder().ttl(Duration.ofSeconds(8)));
        open.acquire("/dropped/open");
        Grant reachable = closed.acquire("/reachable");
        acquireOnFinishedThread(closed, "/dropped/closed");
        closed.close();
        DevCluster.eventually("the expiry", () -> {
            System.gc();
            return !DevCluster.isHeld(open, "/dropped/closed");
        });
        assertTrue(DevCluster.isHeld(open, "/dropped/open"));
        assertTrue(DevCluster.isHeld(open, "/reachable"));
        assertThrows(LockLostException.class, reachable::close);
    }
}
