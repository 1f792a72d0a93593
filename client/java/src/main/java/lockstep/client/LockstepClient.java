package lockstep.client;

import io.opentelemetry.api.OpenTelemetry;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReadWriteLock;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * A thread-safe client. Create one per application, and close it at shutdown.
 *
 * <pre>{@code
 * try (Grant grant = client.acquire("/orders/42", Duration.ofSeconds(5))) {
 *     orders.markPaid(42, grant.token(), grant.floor());
 * }
 * }</pre>
 *
 * <p>Every call that contacts the cluster can throw {@link UnavailableException}, {@link ConfigException},
 * {@link DeniedException}, {@link InvalidRequestException} or {@link ClientClosedException}.
 */
public final class LockstepClient implements AutoCloseable {
    /** An elected leader. Each new leader has a higher token. */
    public record Leader(String name, long token) {}

    private static final Duration NO_LIMIT = Duration.ofNanos(Clock.FOREVER);
    private static final int MIN_LEASE_TTL_MILLIS = 1000;

    final ClientCore core;
    final ConnectionMonitor monitor;
    private final Acquirer acquirer;

    private LockstepClient(Builder builder) {
        ClientCore.Settings settings = builder.checkSettings();
        core = new ClientCore(new ConfigResolver(builder.options, builder.environment, Path.of("")).resolve(), settings);
        Metrics metrics = builder.metricsFactory.get();
        acquirer = new Acquirer(core, builder.tracing, metrics);
        monitor = new ConnectionMonitor(core, acquirer); // locks and groups refer to the acquirer, and the event loop does not
        if (metrics != null) {
            Runnable stopObserving = metrics.observeState(monitor::state);
            var _ = monitor.stopped.thenRunAsync(stopObserving, core.listeners::execute);
        }
    }

    /** Creates a client with the default settings. See {@link Builder#build}. */
    public static LockstepClient create() {
        return builder().build();
    }

    /** Returns a builder for a client with other settings. */
    public static Builder builder() {
        return new Builder();
    }

    /** Acquires an exclusive lock, without a wait limit. See {@link #acquire(LockRequest, Duration)}. */
    public Grant acquire(String path) throws InterruptedException {
        return acquire(LockRequest.exclusive(path));
    }

    /** Acquires an exclusive lock. See {@link #acquire(LockRequest, Duration)}. */
    public Grant acquire(String path, Duration wait) throws InterruptedException {
        return acquire(LockRequest.exclusive(path), wait);
    }

    /** Acquires locks without a wait limit. See {@link #acquire(LockRequest, Duration)}. */
    public Grant acquire(LockRequest request) throws InterruptedException {
        return acquire(request, NO_LIMIT);
    }

    /**
     * Acquires all of the requested locks, or none. A call that throws holds nothing. It is independent of the
     * thread's other grants, and waits for them if they conflict, unless the request is {@link LockRequest#within} one.
     *
     * @param wait how long to wait in the queue, or zero to try once. An outage or overload can add up to 5 seconds.
     * @throws NotAcquiredException if the locks were not available in time, or the wait would deadlock
     * @throws LockLostException if a grant that the request is nested in was lost
     */
    public Grant acquire(LockRequest request, Duration wait) throws InterruptedException {
        return acquirer.acquire(request, Arguments.checkWait(wait), Acquirer.Kind.GRANT);
    }

    /** Returns an exclusive {@link Lock} that is reentrant per thread. All objects for one path are interchangeable. */
    public LockstepLock reentrantLock(String path) {
        return new LockstepLock(acquirer, LockRequest.exclusive(path));
    }

    /** Returns a {@link ReadWriteLock} that is reentrant per thread. All objects for one path are interchangeable. */
    public LockstepReadWriteLock readWriteLock(String path) {
        return new LockstepReadWriteLock(acquirer, path);
    }

    /** Waits to become the leader, even through outages. Lead while the grant is valid, and close it to resign. */
    public Grant elect(String path, String name) throws InterruptedException {
        return acquirer.acquire(newCandidacy(path, name), Clock.FOREVER, Acquirer.Kind.PATIENT_GRANT);
    }

    /** Returns a candidate that campaigns in the background once it is started, and again after each loss. */
    public LeaderLatch leaderLatch(String path, String name) {
        return new LeaderLatch(acquirer, newCandidacy(path, name), Duration.ofNanos(core.stopMargin));
    }

    /** Returns the current leader of an election. */
    public Optional<Leader> leader(String path) throws InterruptedException {
        return getValue(path).toLeader();
    }

    /** Watches an election. The first item is the current leader, if any, and each change is another. */
    public Watch<Optional<Leader>> observe(String path) {
        var latest = new AtomicReference<Optional<Leader>>();
        return new Watch<>(startWatch(path, /* isRecursive= */ false), event -> {
            WatchEvent.Kind kind = event.kind();
            boolean isChange = kind == WatchEvent.Kind.VALUE_SET || kind == WatchEvent.Kind.VALUE_CLEARED;
            if (isChange || kind == WatchEvent.Kind.RESET || kind == WatchEvent.Kind.LISTED) {
                latest.set(event.value().toLeader());
            }
            return isChange || kind == WatchEvent.Kind.CURRENT ? latest.get() : null;
        });
    }

    /** Returns the group of processes at a path, which you can join, list, watch or freeze. */
    public Group group(String path) {
        return new Group(core, acquirer, path);
    }

    /** Returns the gate at a path, which blocks callers while it is closed. */
    public Gate gate(String path) {
        return new Gate(this, path);
    }

    /** Returns the double barrier at a path, for at least one participant. All of them must use the same count. */
    public DoubleBarrier doubleBarrier(String path, int count) {
        return new DoubleBarrier(core, acquirer, path, count);
    }

    /** Watches a lock or a subtree. The items are its current state, followed by every change. */
    public Watch<WatchEvent> watch(String path, Watch.Option... options) {
        List<Watch.Option> selected = List.of(options);
        return new Watch<>(startWatch(path, selected.contains(Watch.Option.RECURSIVE)), event -> {
            boolean isConfirmation = event.kind() == WatchEvent.Kind.CONFIRMED || event.kind() == WatchEvent.Kind.UNCONFIRMED;
            return !isConfirmation || selected.contains(Watch.Option.CONFIRM) ? event : null;
        });
    }

    /** Returns the value of a lock. */
    public LockValue getValue(String path) throws InterruptedException {
        Json request = Json.of("getLock", Json.of("path", Arguments.checkPath(path)));
        return LockValue.parse(RequestCall.routed(core, path, request).send().child("lock"));
    }

    /** Keeps a local copy of a value. See {@link #followValue(String, Consumer)}. */
    public FollowedValue followValue(String path) {
        return followValue(path, _ -> { });
    }

    /**
     * Calls a listener with the current value of a lock, and then with each change. It returns at once. The first value includes
     * every write that was acknowledged before this call, and has version 0 if there is none. Changes can be skipped after a long
     * outage, but the value only goes backward after a restore.
     */
    public FollowedValue followValue(String path, Consumer<? super LockValue> listener) {
        return FollowedValue.start(core, Arguments.checkPath(path), Objects.requireNonNull(listener));
    }

    /** Writes text as UTF-8. See {@link #setValue(String, byte[])}. */
    public long setValue(String path, String text) throws InterruptedException {
        return setValue(path, Arguments.checkValue(text));
    }

    /**
     * Writes the value of a free lock, up to 4,096 bytes, and returns its new version. An empty value clears it.
     * After an {@link UnavailableException} or an interrupt, the write may still have been applied.
     *
     * @throws NotAcquiredException if the lock is held. Its holder can use {@link Grant#setValue}.
     */
    public long setValue(String path, byte[] data) throws InterruptedException {
        return writeValue(path, Json.of("data", Arguments.checkValue(data)));
    }

    /** Writes text as UTF-8. See {@link #compareAndSetValue(String, long, byte[])}. */
    public long compareAndSetValue(String path, long expectedVersion, String text) throws InterruptedException {
        return compareAndSetValue(path, expectedVersion, Arguments.checkValue(text));
    }

    /**
     * Like {@link #setValue(String, byte[])}, but only if the value has the expected version. Version 0 means no value.
     *
     * @throws ValueChangedException if it has another version
     */
    public long compareAndSetValue(String path, long expectedVersion, byte[] data) throws InterruptedException {
        return writeValue(path, Json.of("data", Arguments.checkValue(data)).put("ifVersion", expectedVersion));
    }

    /**
     * Acquires locks on behalf of another process, which must {@link #adopt} them before the TTL expires.
     *
     * @param ttl from 1 second to 30 days
     * @param wait how long to wait in the queue, or zero to try once
     */
    public Lease acquireLease(LockRequest request, Duration ttl, Duration wait) throws InterruptedException {
        return acquirer.acquireLease(request, Arguments.checkDuration("the TTL", ttl, MIN_LEASE_TTL_MILLIS), Arguments.checkWait(wait));
    }

    /**
     * Takes over a lease, gives it this client's TTL, and renews it until the grant is closed.
     *
     * @throws LockLostException if the lease has ended
     * @throws NotAcquiredException if it has already been adopted
     */
    public Grant adopt(String secret) throws InterruptedException {
        return acquirer.adopt(secret);
    }

    /**
     * Runs a job under the lock at {@code path}, at most once per run ID across all hosts.
     *
     * @return true if this call ran the job, or false if the run had already succeeded
     * @throws RunRejectedException if an earlier attempt failed or never finished, unless retries are enabled
     * @throws NotAcquiredException if the lock was not available in time
     * @throws LockLostException if the lock was lost. The run is then recorded as unfinished.
     */
    public <E extends Exception> boolean runOnce(String path, RunSpec run, RunSpec.Job<E> job) throws E, InterruptedException {
        return new RunOnceCall(core, acquirer, path, run).run(Objects.requireNonNull(job));
    }

    /** Returns the record of a run, if it exists. */
    public Optional<Run> getRun(String path, RunSpec run) throws InterruptedException {
        Json status = RequestCall.routed(core, path, run.toRequest(Arguments.checkPath(path), Instant.now())).send();
        return status.has("run") ? Optional.of(Run.parse(status.child("run"))) : Optional.empty();
    }

    /** Returns the runs at and below a path. A job's named runs come first, and then its scheduled runs, oldest first. */
    public List<Run> listRuns(String prefix) throws InterruptedException {
        return PrefixListing.list(core, PrefixListing.Kind.RUNS, prefix).stream().map(Run::parse).toList();
    }

    /** Deletes the record of a run, so that it can run again, and returns whether it existed. This needs the force permission. */
    public boolean deleteRun(String path, RunSpec run) throws InterruptedException {
        Optional<Run> found = getRun(path, run);
        if (found.isPresent()) { // the token keeps a delayed retry from deleting a later attempt
            Json body = Json.of("path", path).put("id", found.get().id()).put("token", found.get().token());
            RequestCall.routed(core, path, Json.of("deleteRun", body)).send();
        }
        return found.isPresent();
    }

    /** Returns a token bucket that refills at {@code rate} permits per period, and holds {@code rate} permits. */
    public RateLimiter rateLimiter(String path, long rate, Duration period) {
        return new RateLimiter(core, path, rate, period);
    }

    /** Like {@link RateLimiter#tryAcquire(long, Duration)}, for up to 8 limiters in one cluster. It applies all charges or none. */
    public RateLimiter.Decision tryAcquireAll(List<RateLimiter.Charge> charges, Duration wait) throws InterruptedException {
        return RateLimiter.tryAcquireAll(core, charges, wait);
    }

    /**
     * Returns the connection state, without blocking. From the first call, the client checks the cluster every 2 seconds.
     * A connected client can lose a lock, and a disconnected one can keep it, so check the grant for that.
     */
    public ConnectionState connectionState() {
        return monitor.state();
    }

    /** Calls a listener with the {@link #connectionState}, and then with each change, up to {@code CLOSED}. */
    public Subscription onConnectionState(Consumer<? super ConnectionState> listener) {
        return monitor.addListener(Objects.requireNonNull(listener));
    }

    /**
     * Fails waiting calls, and reports all grants as lost. It then waits up to the stop margin for the grants
     * that other threads acquired. A grant that is still open is logged, and keeps its locks until it is
     * closed or garbage collected, since its work may still be running.
     */
    @Override
    public void close() {
        core.close();
    }

    private static LockRequest newCandidacy(String path, String name) {
        if (name.isEmpty()) {
            throw new InvalidRequestException("a candidate name is required, such as the process's address");
        }
        return LockRequest.exclusive(path).withValue(name);
    }

    private MergedWatch startWatch(String path, boolean isRecursive) {
        return MergedWatch.start(core, new RoutingTable.Scope(Arguments.checkPath(path), isRecursive), /* listsHolders= */ false);
    }

    private long writeValue(String path, Json write) throws InterruptedException {
        write.put("path", Arguments.checkPath(path));
        RequestCall.Work work = (call, reply) -> call.target.call(
                (link, isWantedHere, next) -> core.session(link).write("setValue", write, call::isWanted, isWantedHere, next),
                call::isWanted, /* isPinned= */ false, reply);
        return new RequestCall(core, path, work).send().number("version");
    }

    /**
     * Client settings. Connection settings that are not set here come from the {@code LOCKSTEP_*}
     * environment variables or the configuration file, as in the other clients.
     */
    public static final class Builder {
        private final Map<ConfigResolver.Option, String> options = new HashMap<>();
        private Duration ttl = Duration.ofSeconds(30);
        private Duration stopMargin;
        private Duration timeout = Duration.ofSeconds(30);
        private String label;
        private boolean usesCircuitBreaker = true;
        private Tracing tracing = Tracing.NONE;
        private Supplier<Metrics> metricsFactory = () -> null;
        private Map<String, String> environment = System.getenv();

        private Builder() {}

        /** Sets the node addresses, each as {@code host:port}. The client discovers the other nodes. */
        public Builder endpoints(String... addresses) {
            return setOption(ConfigResolver.Option.ENDPOINTS, String.join(",", addresses));
        }

        /** Disables node discovery, for use behind a load balancer. */
        public Builder onlyEndpoints() {
            return setOption(ConfigResolver.Option.ONLY_ENDPOINTS, "true");
        }

        /** Selects a cluster from the configuration file. Nodes of any other cluster are rejected. */
        public Builder cluster(String name) {
            return setOption(ConfigResolver.Option.CLUSTER, name);
        }

        /** Sets the CA certificates, as a file path or PEM text. Files are reloaded when they change. */
        public Builder ca(String pathOrPem) {
            return setOption(ConfigResolver.Option.CA, pathOrPem);
        }

        /** Sets the client certificate and its unencrypted key, each as a file path or PEM text. */
        public Builder certificate(String certPathOrPem, String keyPathOrPem) {
            return setOption(ConfigResolver.Option.CERT, certPathOrPem).setOption(ConfigResolver.Option.KEY, keyPathOrPem);
        }

        /** Sets a password from {@code lockstep passwords}, which replaces the client certificate. */
        public Builder password(String password) {
            return setOption(ConfigResolver.Option.PASSWORD, password);
        }

        /** Sets the DNS name that server certificates must contain. The default is {@code node.lockstep.internal}. */
        public Builder serverName(String name) {
            return setOption(ConfigResolver.Option.SERVER_NAME, name);
        }

        /** Connects to the development cluster that uses this data directory. */
        public Builder dataDir(Path directory) {
            return setOption(ConfigResolver.Option.DATA, directory.toString());
        }

        /** Sets the configuration file to read instead of the system and user files. */
        public Builder configFile(Path file) {
            return setOption(ConfigResolver.Option.CONFIG, file.toString());
        }

        /**
         * Sets how long locks stay held after this process dies, from 3 seconds to 1 day. The default is
         * 30 seconds. Below 10 seconds, locks may not survive an unresponsive node.
         */
        public Builder ttl(Duration ttl) {
            this.ttl = Objects.requireNonNull(ttl);
            return this;
        }

        /** Sets how long before its expiry a lock is reported as lost, up to half of the TTL. The default is one sixth. */
        public Builder stopMargin(Duration margin) {
            this.stopMargin = Objects.requireNonNull(margin);
            return this;
        }

        /** Sets how long a call continues without a response from the cluster. The default is 30 seconds. */
        public Builder timeout(Duration timeout) {
            this.timeout = Objects.requireNonNull(timeout);
            return this;
        }

        /** Sets the client name shown in listings, up to 256 bytes. The default has the process ID and host. */
        public Builder label(String label) {
            this.label = Arguments.checkText("label", label);
            return this;
        }

        /**
         * Disables the circuit breaker. By default, after about 3 seconds of an outage, a call whose wait limit is shorter
         * than the {@link #timeout} fails at once, with the reason {@code circuit_open}.
         */
        public Builder withoutCircuitBreaker() {
            usesCircuitBreaker = false;
            return this;
        }

        /**
         * Adds a span for each lock request to the caller's trace, and continues that trace on the server. It also records
         * wait and hold times, failures, losses and the connection state with the meter provider.
         */
        public Builder openTelemetry(OpenTelemetry openTelemetry) {
            tracing = new OpenTelemetryTracing(openTelemetry);
            metricsFactory = OpenTelemetryMetrics.factory(openTelemetry);
            return this;
        }

        /**
         * Creates the client, which connects in the background.
         *
         * @throws ConfigException if a setting is invalid or a file cannot be read
         */
        public LockstepClient build() {
            return new LockstepClient(this);
        }

        /** Keeps a test from reaching the cluster that the environment selects. */
        Builder ignoreEnvironment() {
            environment = Map.of("LOCKSTEP_CONFIG", "/dev/null");
            return this;
        }

        private ClientCore.Settings checkSettings() {
            Duration margin = Objects.requireNonNullElse(stopMargin, ttl.dividedBy(6));
            if (ttl.compareTo(Duration.ofSeconds(3)) < 0 || ttl.compareTo(Duration.ofDays(1)) > 0) {
                throw new ConfigException("the TTL must be between 3 seconds and 1 day, got " + ttl);
            }
            if (margin.isNegative() || margin.compareTo(ttl.dividedBy(2)) > 0) {
                throw new ConfigException("the stop margin must be between zero and half of the TTL, got " + margin);
            }
            if (!timeout.isPositive()) {
                throw new ConfigException("the timeout must be positive, got " + timeout);
            }
            return new ClientCore.Settings(ttl.toNanos(), margin.toNanos(), Clock.toNanos(timeout), usesCircuitBreaker, label);
        }

        private Builder setOption(ConfigResolver.Option option, String value) {
            options.put(option, Objects.requireNonNull(value));
            return this;
        }
    }
}
