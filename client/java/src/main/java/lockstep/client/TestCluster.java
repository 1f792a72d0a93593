package lockstep.client;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.stream.Stream;

/**
 * A real single-node cluster for application tests. It needs {@code lockstepd} and {@code lockstep} in the PATH.
 *
 * <pre>{@code
 * class JobTest {
 *     @AutoClose static final TestCluster CLUSTER = TestCluster.start();
 *     @AutoClose final LockstepClient client = CLUSTER.clientBuilder().build();
 * }
 * }</pre>
 */
public final class TestCluster implements AutoCloseable {
    private static final long START_TIMEOUT = 60 * Clock.SECOND;
    private static final long LOSS_TIMEOUT = 15 * Clock.SECOND;

    private final String binaryPrefix;
    private final Path directory;
    /** Stops the node if the JVM exits first. */
    private final Thread shutdownHook = new Thread(this::stop);
    private volatile Process node;

    private TestCluster(String binaryPrefix) throws IOException {
        this.binaryPrefix = binaryPrefix;
        this.directory = Files.createTempDirectory("lockstep-");
    }

    /** Starts a cluster on free ports and in a temporary directory, and waits until it is ready. */
    public static TestCluster start() {
        return start("");
    }

    /** Like {@link #start()}, with the binaries in a directory. */
    public static TestCluster start(Path binaryDirectory) {
        return start(binaryDirectory.toAbsolutePath() + File.separator);
    }

    private static TestCluster start(String binaryPrefix) {
        try {
            var cluster = new TestCluster(binaryPrefix);
            Runtime.getRuntime().addShutdownHook(cluster.shutdownHook);
            try {
                cluster.startNode();
            } catch (IOException | RuntimeException error) {
                cluster.close();
                throw error;
            }
            return cluster;
        } catch (IOException error) {
            throw new ConfigException("cannot start a test cluster; check that lockstepd and lockstep are in the PATH: "
                    + error.getMessage());
        }
    }

    /** Returns the directory to pass to {@link LockstepClient.Builder#dataDir}, or to other processes as {@code LOCKSTEP_DATA}. */
    public Path dataDir() {
        return directory.resolve("data");
    }

    /** Returns a builder for clients of this cluster, which ignores the environment variables and configuration files. */
    public LockstepClient.Builder clientBuilder() {
        return LockstepClient.builder().ignoreEnvironment().dataDir(dataDir());
    }

    /**
     * Force-releases a lock, and waits until its holders in this JVM have detected the loss.
     *
     * @throws RejectedException if the lock is not held
     */
    public void forceRelease(String path) throws InterruptedException {
        List<Json> grants;
        try (LockstepClient client = clientBuilder().build()) {
            Json request = Json.of("getLock", Json.of("path", Arguments.checkPath(path)));
            grants = RequestCall.routed(client.core, path, request).send().child("lock").children("holders");
        }
        if (grants.isEmpty()) {
            throw new RejectedException(path + " is not held", "no_grant");
        }
        for (Json grant : grants) {
            long token = grant.number("token");
            List<Holding> holders = ClientCore.RUNNING.stream()
                    .filter(core -> core.router.homeLink.config.endpoints().stream().anyMatch(readEndpoints()::contains))
                    .flatMap(core -> core.holdings().stream()).filter(holding -> holding.record.heldTokens.contains(token)).toList();
            if (!runCli("release", path, "--force", "--now", "--token=" + token, "--reason=a test")) {
                throw new RejectedException("cannot release " + path + ": " + readLog("cli.log"), "");
            }
            ClientCore.awaitCondition(Clock.now() + LOSS_TIMEOUT, () -> holders.stream().noneMatch(Holding::isValid));
        }
    }

    /** Stops the node, and deletes its data. */
    @Override
    public void close() {
        stop();
        try {
            Runtime.getRuntime().removeShutdownHook(shutdownHook);
        } catch (IllegalStateException exiting) {
            // The hook is already running.
        }
    }

    Process node() {
        return node;
    }

    private void startNode() throws IOException {
        long deadline = Clock.now() + START_TIMEOUT;
        node = newProcess("node.log", "lockstepd", "dev", "--nodes=1", "--http-port=0").start();
        while (!runCli("locks", "--timeout=1s")) {
            if (readLog("node.log").contains("in use by another process")) { // a concurrent test has chosen the same free port
                stop();
                Files.createDirectories(directory);
                startNode();
                return;
            }
            if (!node.isAlive() || Clock.now() > deadline) {
                throw new UnavailableException("lockstepd failed to start: " + readLog("node.log"), "");
            }
            new Latch().awaitUninterruptibly(50 * Clock.MILLISECOND);
        }
    }

    private synchronized void stop() {
        if (node != null) {
            node.destroy();
            ClientCore.awaitCondition(Clock.now() + START_TIMEOUT, () -> !node.isAlive());
        }
        try (Stream<Path> files = Files.exists(directory) ? Files.walk(directory) : Stream.empty()) {
            for (Path file : files.sorted(Comparator.reverseOrder()).toList()) {
                Files.delete(file);
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private boolean runCli(String... arguments) {
        try {
            Process process = newProcess("cli.log", "lockstep", arguments).start();
            ClientCore.awaitCondition(Clock.FOREVER, () -> !process.isAlive());
            return process.exitValue() == 0;
        } catch (IOException error) {
            throw new ConfigException("cannot run lockstep; check that it is in the PATH: " + error.getMessage());
        }
    }

    private ProcessBuilder newProcess(String logName, String binary, String... arguments) {
        var command = new ArrayList<>(List.of(binaryPrefix + binary));
        command.addAll(List.of(arguments));
        var process = new ProcessBuilder(command).directory(directory.toFile())
                .redirectErrorStream(true).redirectOutput(directory.resolve(logName).toFile());
        process.environment().keySet().removeIf(name -> name.startsWith("LOCKSTEP_"));
        process.environment().put("LOCKSTEP_DATA", dataDir().toString());
        return process;
    }

    private List<String> readEndpoints() {
        return List.of(ClientConfig.readFile(dataDir().resolve("client/endpoints")).split("[,\\s]+"));
    }

    private String readLog(String name) {
        return ClientConfig.readFile(directory.resolve(name));
    }
}
