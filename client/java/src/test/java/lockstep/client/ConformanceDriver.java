package lockstep.client;

import com.google.gson.Gson;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * The Java driver of the conformance suite. e2e/conformance/README.md describes the protocol. Each
 * object is one request, which runs on its own thread.
 */
final class ConformanceDriver {
    private static final Map<String, LockstepClient> CLIENTS = new ConcurrentHashMap<>();
    private static final Map<String, ConformanceDriver> CALLS = new ConcurrentHashMap<>();

    private final String id;
    private final String operation;
    private final List<String> paths = new ArrayList<>();
    private final Map<String, String> args = new HashMap<>();
    private final Thread thread = new Thread(this::run);
    private final Semaphore releaseSignal = new Semaphore(0);
    private volatile Grant grant;

    private ConformanceDriver(String line) {
        List<String> words = List.of(line.split(" "));
        id = words.get(0);
        operation = words.get(1);
        for (String word : words.subList(2, words.size())) {
            if (word.startsWith("/")) {
                paths.add(word);
            } else {
                String[] pair = word.split("=", 2);
                args.put(pair[0], pair.length > 1 ? pair[1] : "");
            }
        }
    }

    public static void main(String[] unused) throws IOException {
        // Events and the log share one stream, so that their lines cannot interleave.
        System.setOut(new PrintStream(new FileOutputStream(FileDescriptor.out), true, StandardCharsets.UTF_8));
        System.setErr(System.out);
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "debug");
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            var call = new ConformanceDriver(line);
            CALLS.put(call.id, call);
            call.thread.start();
        }
        System.exit(0);
    }

    private void run() {
        try {
            emit("ok " + execute());
        } catch (InterruptedException canceled) {
            emit("error Canceled :");
        } catch (LockstepException error) {
            emit("error " + errorKind(error) + " " + error.reason() + ": " + error.getMessage());
        } catch (JobFailure failure) {
            emit("error Rejected : " + failure.getMessage());
        } catch (IOException | RuntimeException bug) {
            bug.printStackTrace();
            emit("error Unexpected : " + bug);
        }
    }

    private Object execute() throws InterruptedException, IOException {
        if (Stream.of("within", "hold").anyMatch(args::containsKey)) {
            throw new UnsupportedOperationException(args.toString());
        }
        return switch (operation) {
            case "once" -> client().runOnce(path(), runSpec(), this::runJob) ? 1 : 0;
            case "leader" -> client().leader(path()).map(LockstepClient.Leader::name).orElse("none");
            case "allow" -> limiter().tryAcquire() ? 1 : 0;
            case "take" -> format(limiter().tryAcquire(number("cost"), duration("wait").orElse(Duration.ZERO)));
            case "peek" -> format(limiter().peek());
            case "get" -> getValue();
            case "runs" -> listRuns();
            case "delete" -> deleteRun() ? 1 : 0;
            case "config" -> resolveConfig();
            default -> {
                executeWithoutResult();
                yield "";
            }
        };
    }

    private void executeWithoutResult() throws InterruptedException {
        switch (operation) {
            case "open" -> openClient();
            case "close" -> client().close();
            case "forget" -> CLIENTS.remove(args.get("client"));
            case "lock", "acquire" -> runBlock(client().acquire(lockRequest(), duration("wait").orElse(Countdown.FOREVER)));
            case "elect" -> runBlock(client().elect(path(), args.get("name")));
            case "drop" -> client().acquire(path());
            case "release" -> targetCall().releaseSignal.release();
            case "cancel" -> targetCall().thread.interrupt();
            case "check" -> targetCall().grant.check();
            case "wait" -> awaitPermit();
            case "reset" -> limiter().reset();
            case "gc" -> System.gc();
            case "stall" -> Thread.sleep(duration("time").orElseThrow().toMillis());
            case "sync" -> { } // calls are not ordered
            default -> throw new UnsupportedOperationException(operation);
        }
    }

    private void openClient() {
        Duration ttl = duration("ttl").orElseThrow();
        LockstepClient.Builder builder = LockstepClient.builder().ttl(ttl).stopMargin(ttl.multipliedBy(2).dividedBy(5));
        duration("timeout").ifPresent(builder::timeout);
        option("label").ifPresent(builder::label);
        CLIENTS.put(id, builder.build());
    }

    private LockRequest lockRequest() {
        var requests = new ArrayList<LockRequest>();
        for (String path : paths) {
            if (args.containsKey("permits")) {
                requests.add(LockRequest.semaphore(path, number("permits"), number("total_permits")));
            }
            if (args.containsKey("shared")) {
                requests.add(LockRequest.shared(path));
            } else if (!args.containsKey("permits")) {
                requests.add(LockRequest.exclusive(path));
            }
        }
        return requests.stream().reduce(LockRequest::and).orElseThrow();
    }

    private void runBlock(Grant acquired) {
        try (acquired) {
            holdUntilReleased(acquired);
        }
    }

    /** A thread that is interrupted during the work is still interrupted when it closes the grant. */
    private void holdUntilReleased(Grant acquired) {
        grant = acquired;
        acquired.onLost(loss -> emit("lost " + loss.getMessage()));
        if (args.containsKey("closing")) {
            client().close();
        }
        emit("held " + acquired.token() + " " + acquired.floor());
        releaseSignal.acquireUninterruptibly();
    }

    private RunSpec runSpec() {
        RunSpec spec = option("cron").map(cron -> RunSpec.scheduled(cron.replace('_', ' '), args.get("time_zone")))
                .orElseGet(() -> RunSpec.named(args.get("run")));
        spec = option("start").map(start -> OffsetDateTime.parse(start).toInstant()).map(spec::withStartTime).orElse(spec);
        spec = duration("retention").map(spec::withRetention).orElse(spec);
        spec = args.containsKey("retry") ? spec.withRetry() : spec;
        return args.containsKey("rerun") ? spec.withRerun() : spec;
    }

    private void runJob(Grant acquired, String runId) {
        holdUntilReleased(acquired);
        if (args.containsKey("fail")) {
            throw new JobFailure("run " + runId + " fails");
        }
    }

    private RateLimiter limiter() {
        RateLimiter limiter = client().rateLimiter(path(), number("rate"), duration("period").orElseThrow());
        limiter = args.containsKey("burst") ? limiter.withBurst(number("burst")) : limiter;
        return option("key").map(limiter::forKey).orElse(limiter);
    }

    private void awaitPermit() throws InterruptedException {
        if (!args.containsKey("wait")) {
            limiter().acquire();
        } else if (!limiter().tryAcquire(1, duration("wait").orElseThrow()).isAllowed()) {
            throw new NotAcquiredException("no permit is available in time", "rate_limited");
        }
    }

    // The next three operations have no public API. Scenarios use them as fixtures.

    private String getValue() throws InterruptedException {
        JsonObject response = client().request(path(), "LockService/GetLock", Wire.message("path", path()));
        JsonObject value = Wire.child(Wire.child(Wire.child(response, "lockInfo"), "lock"), "value");
        return new String(Base64.getDecoder().decode(Wire.text(value, "data")), StandardCharsets.UTF_8);
    }

    private String listRuns() throws InterruptedException {
        return Wire.children(client().request(path(), "RunService/ListRuns", Wire.message("prefix", path())), "runs").stream()
                .map(run -> String.join(",", Wire.text(run, "path"), Wire.text(run, "id"),
                        Wire.text(run, "state").replace("RUN_STATE_", "").toLowerCase(Locale.ROOT), Wire.text(run, "attempts")))
                .collect(Collectors.joining(" "));
    }

    private boolean deleteRun() throws InterruptedException {
        JsonObject query = Wire.message("path", path(), "id", args.get("run"));
        boolean exists = client().request(path(), "RunService/GetRun", query).has("run");
        client().request(path(), "RunService/DeleteRun", query);
        return exists;
    }

    /** Resolves one case of testClientConfigMatchesGo. */
    private String resolveConfig() throws IOException {
        JsonObject input = JsonParser.parseString(Files.readString(Path.of(path()))).getAsJsonObject();
        var environment = new HashMap<String, String>();
        Wire.child(input, "env").entrySet().forEach(variable -> environment.put(variable.getKey(), variable.getValue().getAsString()));
        var options = new HashMap<ConfigResolver.Option, String>();
        for (var option : Wire.child(input, "options").entrySet()) {
            var value = option.getValue();
            options.put(ConfigResolver.Option.valueOf(option.getKey().toUpperCase(Locale.ROOT)),
                    value.isJsonArray() ? String.join(",", new Gson().fromJson(value, String[].class)) : value.getAsString());
        }
        String workDir = Wire.text(input, "dir");
        try {
            return new Gson().toJson(new ConfigResolver(options, environment, Path.of(workDir)).resolve());
        } catch (ConfigException error) {
            // A real client passes an empty working directory, so its errors show relative paths unchanged.
            return Wire.message("error", error.getMessage().replace(workDir + "/../", "../")).toString();
        }
    }

    private LockstepClient client() {
        return CLIENTS.get(args.get("client"));
    }

    private ConformanceDriver targetCall() {
        return CALLS.get(args.get("call"));
    }

    private String path() {
        if (paths.size() != 1) {
            throw new UnsupportedOperationException(operation + " " + paths);
        }
        return paths.get(0);
    }

    private Optional<String> option(String name) {
        return Optional.ofNullable(args.get(name));
    }

    private int number(String name) {
        return Integer.parseInt(args.get(name));
    }

    private Optional<Duration> duration(String name) {
        return option(name).map(seconds -> Duration.ofNanos(new BigDecimal(seconds).movePointRight(9).longValue()));
    }

    private void emit(String event) {
        System.out.println(id + " " + event.replace('\n', ' '));
    }

    private static String format(RateLimiter.Decision decision) {
        return (decision.isAllowed() ? "1 " : "0 ") + decision.remainingPermits() + " " + decision.retryAfter().toMillis() / 1000.0;
    }

    private static String errorKind(LockstepException error) {
        String name = error.getClass().getSimpleName().replace("Exception", "");
        return Map.of("InvalidRequest", "Rejected", "ClientClosed", "Closed", "Config", "ConfigError").getOrDefault(name, name);
    }

    private static final class JobFailure extends RuntimeException {
        JobFailure(String message) {
            super(message);
        }
    }
}
