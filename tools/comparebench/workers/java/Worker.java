import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import lockstep.client.LockstepClient;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** The benchmark worker for the Java client, Curator and jnats. The protocol is described in ../../worker.go. */
final class Worker {
    private interface Locks {
        /** Waits for an exclusive lock. The same thread must close the result to release it. */
        AutoCloseable acquire(String path) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        if (System.getenv("ZOOKEEPER") != null) {
            runCurator(System.getenv("ZOOKEEPER"));
        } else if (System.getenv("NATS") != null) {
            try (var locks = new NatsLocks(System.getenv("NATS"))) {
                serveLoads(locks::acquire);
            }
        } else {
            try (LockstepClient client = LockstepClient.create()) {
                serveLoads(client::acquire);
            }
        }
    }

    private static void runCurator(String address) throws Exception {
        // The ensemble tracker would move the connection to a random server.
        try (CuratorFramework curator = CuratorFrameworkFactory.builder()
                .connectString(address).ensembleTracker(false).retryPolicy(new ExponentialBackoffRetry(1000, 3)).build()) {
            curator.start();
            serveLoads(path -> {
                var mutex = new InterProcessMutex(curator, path);
                mutex.acquire();
                return mutex::release;
            });
        }
    }

    private static void serveLoads(Locks locks) throws Exception {
        try (ExecutorService threads = Executors.newCachedThreadPool()) {
            for (String line = IO.readln(); line != null; line = IO.readln()) {
                List<String> fields = List.of(line.split(" "));
                long deadline = nowMicros() + 1000 * Long.parseLong(fields.get(0));
                Duration holdTime = Duration.ofMillis(Long.parseLong(fields.get(1)));
                List<Future<List<Long>>> callers = fields.stream().skip(2)
                        .map(path -> threads.submit(() -> runCaller(locks, path, deadline, holdTime))).toList();
                var times = new ArrayList<List<Long>>();
                for (Future<List<Long>> caller : callers) {
                    times.add(caller.get());
                }
                IO.println(times); // lists of numbers print as JSON
            }
        }
    }

    private static List<Long> runCaller(Locks locks, String path, long deadline, Duration holdTime) throws Exception {
        var times = new ArrayList<Long>();
        do {
            try (AutoCloseable held = locks.acquire(path)) {
                times.add(nowMicros());
                if (holdTime.isPositive()) {
                    Thread.sleep(holdTime);
                }
                times.add(nowMicros());
            }
        } while (nowMicros() < deadline);
        return times;
    }

    private static long nowMicros() {
        return System.nanoTime() / 1000;
    }
}
