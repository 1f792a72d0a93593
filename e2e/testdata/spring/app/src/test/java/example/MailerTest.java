package example;

import java.time.Duration;
import java.util.concurrent.FutureTask;
import lockstep.client.LockstepClient;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Runs the guide's election example through a loss and a shutdown. */
@Timeout(120)
class MailerTest {
    private static final String PATH = "/elections/mailer";

    private static long awaitTokenAbove(LockstepClient observer, long previous) throws InterruptedException {
        while (true) {
            long token = observer.leader(PATH).map(LockstepClient.Leader::token).orElse(0L);
            if (token > previous) {
                return token;
            }
            Thread.sleep(50);
        }
    }

    @Test
    void campaignsAgainAndResignsAtShutdown() throws Exception {
        try (LockstepClient observer = LockstepClient.create()) {
            LockstepClient client = LockstepClient.create();
            var mailer = new FutureTask<Void>(() -> {
                Mailer.leadUntilClosed(client);
                return null;
            });
            new Thread(mailer).start();
            long first = awaitTokenAbove(observer, 0);
            new ProcessBuilder("lockstep", "release", PATH, "--force").start().waitFor();
            awaitTokenAbove(observer, first);
            client.close();
            mailer.get();
            observer.acquire(PATH, Duration.ofSeconds(10)).close(); // well before the TTL
        }
    }
}
