package lockstep.bench;

import java.io.IOException;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;

/** Runs both clusters in a temporary directory until the JVM exits. */
final class Servers {
    private static final int NODE_COUNT = 3;

    private final Path directory;
    private final List<Process> processes = new CopyOnWriteArrayList<>();

    Servers() throws IOException {
        directory = Files.createTempDirectory(Path.of(System.getenv().getOrDefault("TMPDIR", "/tmp")), "lockstep-javabench");
        Runtime.getRuntime().addShutdownHook(new Thread(this::stopAll));
    }

    /** Starts three nodes with mutual TLS and fsync, and returns the data directory. */
    Path startLockstep(String lockstepd) throws Exception {
        Path data = directory.resolve("data");
        Path log = startProcess("lockstep", lockstepd, "dev", "--data", data.toString());
        return await("Lockstep", () -> Optional.of(Files.readString(log))
                .filter(output -> output.contains("The cluster is healthy")).map(output -> data));
    }

    /** Starts three servers with the settings of zoo_sample.cfg, which include fsync, and returns the leader's address. */
    String startZooKeeper() throws Exception {
        List<Integer> ports = findFreePorts(3 * NODE_COUNT);
        var config = new StringBuilder("tickTime=2000\ninitLimit=10\nsyncLimit=5\nadmin.enableServer=false\n");
        for (int i = 0; i < NODE_COUNT; i++) {
            config.append("server.%d=127.0.0.1:%d:%d;127.0.0.1:%d\n"
                    .formatted(i + 1, ports.get(NODE_COUNT + i), ports.get(2 * NODE_COUNT + i), ports.get(i)));
        }
        for (int id = 1; id <= NODE_COUNT; id++) {
            Path data = Files.createDirectory(directory.resolve("zookeeper" + id));
            Files.writeString(data.resolve("myid"), Integer.toString(id));
            Path file = Files.writeString(data.resolve("zoo.cfg"), config + "dataDir=" + data + "\n");
            startProcess("zookeeper" + id, System.getProperty("java.home") + "/bin/java", "-Xmx1000m",
                    "-cp", System.getProperty("java.class.path"), "org.apache.zookeeper.server.quorum.QuorumPeerMain", file.toString());
        }
        List<Integer> clientPorts = ports.subList(0, NODE_COUNT);
        return await("ZooKeeper", () -> clientPorts.stream().filter(port -> hasMode(port, "follower")).count() == NODE_COUNT - 1
                ? clientPorts.stream().filter(port -> hasMode(port, "leader")).findFirst().map(port -> "127.0.0.1:" + port)
                : Optional.empty());
    }

    private static boolean hasMode(int port, String mode) {
        try (var socket = new Socket("127.0.0.1", port)) {
            socket.setSoTimeout(5000);
            socket.getOutputStream().write("srvr".getBytes(StandardCharsets.UTF_8));
            return new String(socket.getInputStream().readAllBytes(), StandardCharsets.UTF_8).contains("Mode: " + mode);
        } catch (IOException notListening) {
            return false;
        }
    }

    private static List<Integer> findFreePorts(int count) throws IOException {
        var sockets = new ArrayList<ServerSocket>();
        while (sockets.size() < count) {
            sockets.add(new ServerSocket(0));
        }
        for (ServerSocket socket : sockets) {
            socket.close();
        }
        return sockets.stream().map(ServerSocket::getLocalPort).toList();
    }

    /** Returns the process's log file. */
    private Path startProcess(String name, String... command) throws IOException {
        Path log = directory.resolve(name + ".log");
        processes.add(new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(log.toFile()).start());
        return log;
    }

    private <T> T await(String service, Callable<Optional<T>> probe) throws Exception {
        for (int attempt = 0; attempt < 300 && processes.stream().allMatch(Process::isAlive); attempt++) {
            Optional<T> result = probe.call();
            if (result.isPresent()) {
                return result.get();
            }
            Thread.sleep(200);
        }
        try (var logs = Files.newDirectoryStream(directory, "*.log")) {
            for (Path log : logs) {
                Files.copy(log, System.err);
            }
        }
        throw new IllegalStateException(service + " did not start");
    }

    private void stopAll() {
        processes.forEach(Process::destroy);
        processes.forEach(process -> process.onExit().join());
        try (var files = Files.walk(directory)) {
            files.sorted(Comparator.reverseOrder()).forEach(file -> file.toFile().delete());
        } catch (IOException error) {
            System.err.println("cannot remove " + directory + ": " + error);
        }
    }
}
