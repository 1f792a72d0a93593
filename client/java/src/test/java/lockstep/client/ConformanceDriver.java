package lockstep.client;

import com.google.gson.Gson;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.File;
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
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;

/**
 * The Java driver of the conformance suite. e2e/conformance/README.md describes the protocol. Each
 * object is one request, which runs on its own thread. Requests with {@code blocking} use the {@link Lock}
 * API where it applies, and run on the thread of the request that they are nested in.
 */
final class ConformanceDriver {
    private static final Map<String, LockstepClient> CLIENTS = new ConcurrentHashMap<>();
    private static final Map<String, ConformanceDriver> CALLS = new ConcurrentHashMap<>();

    /** The requests since the last {@code sync}. Only the main thread uses it. */
    private static final List<ConformanceDriver> UNSYNCED = new ArrayList<>();

    private final String id;
    private final String operation;
    private final List<String> paths = new ArrayList<>();
    private final Map<String, String> args = new HashMap<>();
    private final Thread thread = new Thread(this::run);
    /** Nested requests to run inside this one's critical section, and then a {@code release}. */
    private final BlockingQueue<ConformanceDriver> jobs = new LinkedBlockingQueue<>();
    private volatile Grant grant;
    private volatile Membership membership;
    private volatile boolean isLock;
    /** Set if this request has reentered a {@link Lock}, whose own grant may already have a child. */
    private volatile boolean hasReentered;

    private ConformanceDriver(String line) {
        List<String> words = List.of(line.split(" +"));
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
            call.start();
        }
        System.exit(0);
    }

    private void start() {
        if (operation.equals("sync")) {
            UNSYNCED.forEach(call -> ClientCore.awaitCondition(Clock.FOREVER, call::hasEnteredLibrary));
            UNSYNCED.clear();
        } else if (Set.of("lock", "acquire", "wait").contains(operation)) {
            UNSYNCED.add(this);
        }
        if (args.containsKey("blocking") && outerCall().isPresent()) {
            outerCall().get().jobs.add(this);
        } else {
            thread.start();
        }
    }

    private boolean hasEnteredLibrary() {
        return grant != null || !thread.isAlive() || LockSupport.getBlocker(thread) instanceof Latch;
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
        return switch (operation) {
            case "once" -> client().runOnce(path(), runSpec(), this::runJob) ? 1 : 0;
            case "allow" -> limiter(path()).tryAcquire() ? 1 : 0;
            case "take" -> format(client().tryAcquireAll(
                    paths.stream().map(path -> limiter(path).cost(number("cost"))).toList(), duration("wait").orElse(Duration.ZERO)));
            case "peek" -> format(limiter(path()).peek());
            case "get" -> client().getValue(path()).text();
            case "set" -> args.containsKey("if_version")
                    ? client().compareAndSetValue(path(), Long.parseLong(args.get("if_version")), args.get("value"))
                    : client().setValue(path(), args.get("value"));
            case "write" -> targetCall().write(args.get("value"));
            case "members" -> String.join(" ", format(client().group(path()).members()));
            case "lease" -> client().acquireLease(lockRequest(), duration("ttl").orElseThrow(), duration("wait").orElse(Duration.ZERO))
                    .secret();
            case "runs" -> client().listRuns(path()).stream().map(ConformanceDriver::format).collect(Collectors.joining(" "));
            case "delete" -> client().deleteRun(path(), runSpec()) ? 1 : 0;
            case "state" -> client().connectionState().name().toLowerCase(Locale.ROOT);
            case "files" -> new File("/dev/fd").list().length;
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
            case "lock", "acquire" -> acquire();
            case "elect" -> runBlock(client().elect(path(), args.get("name")));
            case "adopt" -> runBlock(client().adopt(args.get("secret")));
            case "drop" -> client().acquire(path());
            case "release" -> targetCall().jobs.add(this);
            case "extend" -> targetCall().grant.extend(duration("hold").orElseThrow());
            case "watch" -> watch();
            case "observe" -> observe();
            case "follow" -> awaitEnd(client().followValue(path(), value -> emit(format(value))));
            case "states" -> emitStates();
            case "join" -> runMembership();
            case "withdraw" -> targetCall().membership.withdraw();
            case "group" -> awaitEnd(client().group(path()).watch(view -> emit(format(view))));
            case "freeze" -> runFreeze();
            case "gate-close" -> client().gate(path()).close();
            case "gate-open" -> client().gate(path()).open();
            case "gate-wait" -> awaitGate();
            case "barrier" -> runBarrier();
            case "cancel" -> targetCall().thread.interrupt();
            case "check" -> targetCall().check();
            case "wait" -> awaitPermit();
            case "reset" -> limiter(path()).reset();
            case "gc" -> System.gc();
            case "stall" -> Thread.sleep(duration("time").orElseThrow().toMillis());
            case "sync" -> { } // start() has waited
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
        LockRequest request = requests.stream().reduce(LockRequest::and).orElseThrow();
        request = duration("hold").map(request::withHoldLimit).orElse(request);
        request = duration("delay").map(request::withLockDelay).orElse(request);
        request = args.containsKey("priority") ? request.withPriority(number("priority")) : request;
        request = outerCall().map(ConformanceDriver::innermostGrant).map(request::within).orElse(request);
        return args.containsKey("reentrant") ? request.reentrant() : request;
    }

    private void acquire() throws InterruptedException {
        Duration wait = waitLimit();
        isLock = args.containsKey("blocking") && paths.size() == 1 && !args.containsKey("permits")
                && !args.containsKey("priority") && !args.containsKey("delay") && outerCall().map(outer -> outer.isLock).orElse(true);
        if (!isLock) {
            runBlock(client().acquire(lockRequest(), wait));
            return;
        }
        LockstepReadWriteLock pair = client().readWriteLock(path());
        LockstepLock lock = args.containsKey("shared") ? pair.readLock() : pair.writeLock();
        hasReentered = pair.readLock().isHeldByCurrentThread() || pair.writeLock().isHeldByCurrentThread();
        try {
            if (!args.containsKey("wait")) {
                lock.lock();
            } else if (!lock.tryLock(wait.toNanos(), TimeUnit.NANOSECONDS)) {
                throw new NotAcquiredException("tryLock returned false", "");
            }
        } catch (IllegalMonitorStateException upgrade) {
            throw new DeadlockException(upgrade.getMessage(), "deadlock");
        }
        try {
            holdUntilReleased(lock.grant());
        } finally {
            lock.unlock();
        }
    }

    private void watch() throws InterruptedException {
        try (Watch<WatchEvent> watch = args.containsKey("confirm")
                ? client().watch(path(), Watch.Option.RECURSIVE, Watch.Option.CONFIRM) : client().watch(path(), Watch.Option.RECURSIVE)) {
            while (true) {
                WatchEvent event = watch.take();
                if (Set.of("RESET", "CURRENT", "CONFIRMED", "UNCONFIRMED").contains(event.kind().name())) {
                    emit(event.kind().name().toLowerCase(Locale.ROOT));
                } else if (event.value().version() != 0) {
                    emit("value " + event.path() + " " + event.value().text());
                    if (args.containsKey("step")) {
                        runJobsUntilReleased();
                    }
                }
            }
        }
    }

    private void observe() throws InterruptedException {
        try (Watch<Optional<LockstepClient.Leader>> leaders = client().observe(path())) {
            while (true) {
                emit("leader " + leaders.take().map(LockstepClient.Leader::name).orElse("none"));
            }
        }
    }

    private void runMembership() throws InterruptedException {
        JoinOptions options = args.containsKey("strict") ? JoinOptions.strict() : JoinOptions.defaults();
        options = duration("wait").map(options::withWait).orElse(options);
        options = duration("delay").map(options::withLockDelay).orElse(options);
        options = args.containsKey("status") ? options.withStatusListener(new StatusEmitter()) : options;
        try (Membership joined = client().group(path()).join(args.get("name"), args.get("data"), options)) {
            membership = joined;
            joined.onEnded(cause -> emit("lost " + cause.getMessage()));
            emit("held " + joined.token() + " 0");
            runJobsUntilReleased();
        }
    }

    private void runFreeze() throws InterruptedException {
        try (FrozenGroup frozen = client().group(path()).freeze(waitLimit())) {
            emit(("members " + String.join(" ", format(frozen.members()))).strip());
            holdUntilReleased(frozen.grant());
        }
    }

    private Object write(String value) throws InterruptedException {
        if (membership == null) {
            return grant.setValue(value);
        }
        membership.setData(value);
        return "";
    }

    private void check() {
        if (membership == null) {
            grant.check();
        } else {
            membership.check();
        }
    }

    private void emitStates() throws InterruptedException {
        try (Subscription _ = client().onConnectionState(state -> emit("state " + state.name().toLowerCase(Locale.ROOT)))) {
            new CountDownLatch(1).await();
        }
    }

    private void awaitGate() throws InterruptedException {
        if (!client().gate(path()).await(waitLimit())) {
            throw new NotAcquiredException("the gate is still closed", "timed_out");
        }
    }

    private void runBarrier() throws InterruptedException {
        try (Participant participant = client().doubleBarrier(path(), number("count")).enter(waitLimit())) {
            holdUntilReleased(participant.grant());
            participant.leave();
        }
    }

    private static void awaitEnd(Subscription subscription) throws InterruptedException {
        try (subscription) {
            var ended = new CountDownLatch(1);
            subscription.onEnded(_ -> ended.countDown());
            ended.await();
            subscription.check();
        }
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
        runJobsUntilReleased();
    }

    private void runJobsUntilReleased() {
        boolean wasInterrupted = false;
        while (true) {
            try {
                ConformanceDriver job = jobs.take();
                if (job.operation.equals("release")) {
                    break;
                }
                job.run();
            } catch (InterruptedException canceled) {
                wasInterrupted = true;
            }
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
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

    private RateLimiter limiter(String path) {
        RateLimiter limiter = client().rateLimiter(path, number("rate"), duration("period").orElseThrow());
        limiter = args.containsKey("burst") ? limiter.withBurst(number("burst")) : limiter;
        return option("key").map(limiter::forKey).orElse(limiter);
    }

    private void awaitPermit() throws InterruptedException {
        if (!args.containsKey("wait")) {
            limiter(path()).acquire();
        } else if (!limiter(path()).tryAcquire(1, duration("wait").orElseThrow()).isAllowed()) {
            throw new NotAcquiredException("no permit is available in time", "rate_limited");
        }
    }

    /** Resolves one case of testClientConfigMatchesGo. */
    private String resolveConfig() throws IOException {
        JsonObject input = JsonParser.parseString(Files.readString(Path.of(path()))).getAsJsonObject();
        var environment = new HashMap<String, String>();
        childOf(input, "env").entrySet().forEach(variable -> environment.put(variable.getKey(), variable.getValue().getAsString()));
        var options = new HashMap<ConfigResolver.Option, String>();
        for (var option : childOf(input, "options").entrySet()) {
            var value = option.getValue();
            options.put(ConfigResolver.Option.valueOf(option.getKey().toUpperCase(Locale.ROOT)),
                    value.isJsonArray() ? String.join(",", new Gson().fromJson(value, String[].class)) : value.getAsString());
        }
        String workDir = input.get("dir").getAsString();
        try {
            return new Gson().toJson(new ConfigResolver(options, environment, Path.of(workDir)).resolve());
        } catch (ConfigException error) {
            // A real client passes an empty working directory, so its errors show relative paths unchanged.
            return Json.of("error", error.getMessage().replace(workDir + "/../", "../")).toString();
        }
    }

    private LockstepClient client() {
        return CLIENTS.get(args.get("client"));
    }

    private Optional<ConformanceDriver> outerCall() {
        return option("within").map(CALLS::get);
    }

    private Grant innermostGrant() {
        return hasReentered ? outerCall().orElseThrow().innermostGrant() : grant;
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

    private Duration waitLimit() {
        return duration("wait").orElse(Duration.ofNanos(Clock.FOREVER));
    }

    private void emit(String event) {
        System.out.println(id + " " + event.replace('\n', ' '));
    }

    private static String format(RateLimiter.Decision decision) {
        return (decision.isAllowed() ? "1 " : "0 ") + decision.remainingPermits() + " " + decision.retryAfter().toMillis() / 1000.0;
    }

    private String format(GroupView view) {
        var words = new ArrayList<>(List.of("view", Integer.toString(view.size())));
        view.joined().forEach(member -> words.add("+" + member.name()));
        view.updated().forEach(member -> words.add("~" + member.name()));
        view.left().forEach(member -> words.add("-" + member.name()));
        words.addAll(args.containsKey("brief") ? List.of() : format(view.members()));
        return String.join(" ", words);
    }

    private static List<String> format(List<Member> members) {
        return members.stream().map(member -> member.name() + "=" + member.text()).toList();
    }

    private static String format(LockValue value) {
        return value.version() == 0 ? "value 0" : "value " + value.version() + " " + value.text();
    }

    private static String format(Run run) {
        return run.path() + "," + run.id() + "," + run.state().name().toLowerCase(Locale.ROOT) + "," + run.attempts();
    }

    private static JsonObject childOf(JsonObject object, String name) {
        return object.has(name) ? object.getAsJsonObject(name) : new JsonObject();
    }

    private static String errorKind(LockstepException error) {
        String name = error.getClass().getSimpleName().replace("Exception", "");
        return Map.of("InvalidRequest", "Rejected", "ClientClosed", "Closed", "Config", "ConfigError").getOrDefault(name, name);
    }

    private final class StatusEmitter implements Membership.StatusListener {
        @Override
        public void onAway(LockstepException cause) {
            emit("away");
        }

        @Override
        public void onBack() {
            emit("back");
        }
    }

    private static final class JobFailure extends RuntimeException {
        JobFailure(String message) {
            super(message);
        }
    }
}
