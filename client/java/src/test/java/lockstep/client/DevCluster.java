package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/** Runs a real single-node cluster for one test class. `make java-test` builds the binaries. */
final class DevCluster implements BeforeAllCallback, AfterEachCallback, AfterAllCallback {
    private static final Path BIN = Path.of(System.getenv().getOrDefault("LOCKSTEP_E2E_BIN", "../../bin")).toAbsolutePath();

    Path directory;
    TestCluster cluster;
    private final List<LockstepClient> clients = new ArrayList<>();

    @Override
    public void beforeAll(ExtensionContext context) throws Exception {
        cluster = TestCluster.start(BIN);
        directory = cluster.dataDir().getParent();
    }

    @Override
    public void afterEach(ExtensionContext context) {
        clients.forEach(LockstepClient::close);
        clients.clear();
    }

    @Override
    public void afterAll(ExtensionContext context) throws Exception {
        cluster.close();
    }

    /** The TTL is long enough that no lock expires on a slow machine. */
    LockstepClient.Builder builder() {
        return cluster.clientBuilder().ttl(Duration.ofMinutes(10)).stopMargin(Duration.ofSeconds(1));
    }

    /** Returns a client that has finished its first handshake, which would otherwise count against wait limits. */
    LockstepClient connect(LockstepClient.Builder builder) throws InterruptedException {
        LockstepClient client = builder.build();
        clients.add(client);
        client.leader("/connected");
        return client;
    }

    LockstepClient connect() throws InterruptedException {
        return connect(builder());
    }

    void signalNode(String signal) throws Exception {
        for (ProcessHandle child : cluster.node().descendants().toList()) {
            run("sh -c 'kill -" + signal + " " + child.pid() + "'");
        }
    }

    String file(String name) {
        return directory.resolve(name).toString();
    }

    /** Runs a shell command in the cluster's directory, and returns its output. */
    String run(String command) throws Exception {
        Process process = newProcess(command).start();
        String output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        assertEquals(0, process.waitFor(), command + ": " + output);
        return output;
    }

    /** Returns the server's state of a lock. */
    static Json getLock(LockstepClient client, String path) throws InterruptedException {
        return RequestCall.routed(client.core, path, Json.of("getLock", Json.of("path", path))).send().child("lock");
    }

    static boolean isHeld(LockstepClient client, String path) throws InterruptedException {
        return getLock(client, path).has("holders");
    }

    static void awaitWaiters(LockstepClient client, String path, int count) throws Exception {
        eventually(count + " waiters at " + path, () -> getLock(client, path).number("waiters") == count);
    }

    static void awaitReleased(LockstepClient client, String path) throws Exception {
        eventually("the release of " + path, () -> !isHeld(client, path));
    }

    String nodeAddress() throws IOException {
        return Files.readString(directory.resolve("data/client/endpoints")).strip();
    }

    static void eventually(String description, Callable<Boolean> condition) throws Exception {
        Countdown deadline = Countdown.start(60 * Clock.SECOND);
        while (!condition.call()) {
            assertFalse(deadline.timeLeft() == 0, "timed out waiting for " + description);
            Thread.sleep(50);
        }
    }

    static <T> FutureTask<T> startThread(Callable<T> task) {
        var result = new FutureTask<>(task);
        new Thread(result).start();
        return result;
    }

    private ProcessBuilder newProcess(String command) {
        var process = new ProcessBuilder("sh", "-c", "exec " + command).directory(directory.toFile()).redirectErrorStream(true);
        process.environment().keySet().removeIf(name -> name.startsWith("LOCKSTEP_"));
        process.environment().put("LOCKSTEP_DATA", file("data"));
        process.environment().merge("PATH", BIN.toString(), (path, bin) -> bin + ":" + path);
        return process;
    }
}
