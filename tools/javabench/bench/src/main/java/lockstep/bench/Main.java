package lockstep.bench;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.Function;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/** Compares the Java client with Curator's InterProcessMutex, and prints a Markdown table. */
public final class Main {
    private static final int THREAD_COUNT = 16;
    /** How long the holder keeps the lock before a handoff, so that the waiter has joined the queue. */
    private static final long QUEUE_DELAY_MILLIS = 25;
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();

    /** The CPU time is that of this process, which runs only the clients. */
    private record Cycles(double perSecond, double cpuMicrosEach) {}

    private record Round(Service service, Cycles oneThread, Cycles manyThreads, List<Double> handoffMillis) {}

    public static void main(String[] args) {
        if (args.length != 3) {
            System.err.println("usage: Main LOCKSTEPD ROUNDS SECONDS_PER_MEASUREMENT");
            System.exit(64);
        }
        try {
            var servers = new Servers();
            List<Service> services = List.of(
                    Service.connectToLockstep(servers.startLockstep(args[0])), Service.connectToZooKeeper(servers.startZooKeeper()));
            printTable(services, runRounds(services, Integer.parseInt(args[1]), (long) (Double.parseDouble(args[2]) * 1e9)));
        } catch (Exception | LinkageError error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    private static List<Round> runRounds(List<Service> services, int roundCount, long nanos) throws Exception {
        for (Service service : services) {
            System.err.println("warming up " + service.name());
            measureCycles(separateLocks(service, THREAD_COUNT), 6 * nanos);
            measureCycles(List.of(() -> service.first().acquire("/handoff"), () -> service.second().acquire("/handoff")), 3 * nanos);
        }
        var rounds = new ArrayList<Round>();
        var order = new ArrayList<>(services);
        for (int i = 1; i <= roundCount; i++) {
            for (Service service : order) {
                var round = new Round(service, measureCycles(separateLocks(service, 1), nanos),
                        measureCycles(separateLocks(service, THREAD_COUNT), nanos), measureHandoffs(service, nanos));
                rounds.add(round);
                System.err.printf("round %d, %s: %.0f and %.0f cycles/s, handoff p50 %.2f ms (%d samples)%n", i, service.name(),
                        round.oneThread.perSecond, round.manyThreads.perSecond, percentile(round.handoffMillis, 50),
                        round.handoffMillis.size());
            }
            Collections.reverse(order); // the machine's speed drifts, so neither service always runs first
        }
        return rounds;
    }

    private static List<Callable<AutoCloseable>> separateLocks(Service service, int count) {
        return IntStream.range(0, count).<Callable<AutoCloseable>>mapToObj(i -> () -> service.first().acquire("/lock" + i)).toList();
    }

    /** Acquires and releases each lock in a loop on its own thread. */
    private static Cycles measureCycles(List<Callable<AutoCloseable>> acquireCalls, long nanos) throws Exception {
        long cpuAtStart = processCpuNanos();
        long start = System.nanoTime();
        List<Future<Long>> counts = acquireCalls.stream().map(acquire -> THREADS.submit(() -> {
            long count = 0;
            for (; System.nanoTime() - start < nanos; count++) {
                acquire.call().close();
            }
            return count;
        })).toList();
        long total = 0;
        for (Future<Long> count : counts) {
            total += count.get();
        }
        return new Cycles(total * 1e9 / (System.nanoTime() - start), (processCpuNanos() - cpuAtStart) / 1e3 / total);
    }

    private static long processCpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }

    /** Returns the times from the start of a release until the other client's acquire returns. */
    private static List<Double> measureHandoffs(Service service, long nanos) throws Exception {
        var millis = new ArrayList<Double>();
        for (long start = System.nanoTime(); System.nanoTime() - start < nanos; ) {
            AutoCloseable held = service.first().acquire("/handoff");
            Future<Long> acquiredAt = THREADS.submit(() -> {
                try (AutoCloseable next = service.second().acquire("/handoff")) {
                    return System.nanoTime();
                }
            });
            Thread.sleep(QUEUE_DELAY_MILLIS);
            long releasedAt = System.nanoTime();
            held.close();
            millis.add((acquiredAt.get() - releasedAt) / 1e6);
        }
        return millis;
    }

    /** Rates are medians of the rounds, and latencies are percentiles of all samples. */
    private static void printTable(List<Service> services, List<Round> rounds) {
        var columns = services.stream().map(service -> rounds.stream().filter(round -> round.service == service).toList()).toList();
        System.out.println();
        printRow("", columns, column -> column.get(0).service.name());
        System.out.println("|---|---:|---:|");
        printMedians("Cycles per second, 1 thread", columns, round -> round.oneThread.perSecond);
        printMedians("Cycles per second, " + THREAD_COUNT + " threads", columns, round -> round.manyThreads.perSecond);
        printMedians("Client CPU per cycle, 1 thread, microseconds", columns, round -> round.oneThread.cpuMicrosEach);
        printMedians("Client CPU per cycle, " + THREAD_COUNT + " threads", columns, round -> round.manyThreads.cpuMicrosEach);
        printRow("Handoff p50; p95, ms", columns, column -> {
            List<Double> millis = column.stream().flatMap(round -> round.handoffMillis.stream()).toList();
            return "%.2f; %.2f".formatted(percentile(millis, 50), percentile(millis, 95));
        });
    }

    private static void printMedians(String title, List<List<Round>> columns, Function<Round, Double> measurement) {
        printRow(title, columns, column -> "%,.0f".formatted(percentile(column.stream().map(measurement).toList(), 50)));
    }

    private static void printRow(String title, List<List<Round>> columns, Function<List<Round>, String> formatCell) {
        System.out.println(columns.stream().map(formatCell).collect(Collectors.joining(" | ", "| " + title + " | ", " |")));
    }

    private static double percentile(List<Double> values, int percent) {
        return values.stream().sorted().toList().get((values.size() * percent + 99) / 100 - 1);
    }
}
