package lockstep.client;

import com.google.gson.JsonObject;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Base64;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.Lock;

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

    private static final int MAX_HOST_LENGTH = 64;

    final Background background = new Background();
    final Transport transport;
    final ClusterLink homeLink;
    final Lease.Terms leaseTerms;
    final Duration timeout;
    final String hostName = findHostName();
    final String label;
    /** The holds of the current thread's {@link LockstepLock} objects, by path. */
    final ThreadLocal<Map<String, LockstepLock.Hold>> threadHolds = new ThreadLocal<>();
    private final Map<Set<String>, ClusterLink> linksByAddresses = new ConcurrentHashMap<>();
    /** Its monitor also guards changes to {@code isClosed}. */
    private final Set<Lease> openLeases = new HashSet<>();
    private volatile boolean isClosed;

    private LockstepClient(Builder builder) {
        Duration margin = Objects.requireNonNullElse(builder.stopMargin, builder.ttl.dividedBy(6));
        if (builder.ttl.compareTo(Duration.ofSeconds(1)) < 0 || builder.ttl.compareTo(Lease.MAX_TTL) > 0) {
            throw new ConfigException("the TTL must be between 1 second and 30 days, got " + builder.ttl);
        }
        if (margin.isNegative() || margin.compareTo(builder.ttl.dividedBy(2)) > 0) {
            throw new ConfigException("the stop margin must be between zero and half of the TTL, got " + margin);
        }
        if (builder.timeout.isNegative() || builder.timeout.isZero()) {
            throw new ConfigException("the timeout must be positive, got " + builder.timeout);
        }
        leaseTerms = new Lease.Terms(builder.ttl, margin, /* isRenewed= */ true);
        timeout = Countdown.min(builder.timeout, Countdown.FOREVER);
        label = Objects.requireNonNullElse(builder.label, "java[" + ProcessHandle.current().pid() + "] at " + hostName);
        ClientConfig config = new ConfigResolver(builder.options, System.getenv(), Path.of("")).resolve();
        transport = new Transport(config, background);
        homeLink = new ClusterLink(transport, background, config.endpoints(), config.cluster(), !config.onlyEndpoints());
        homeLink.selectNode(); // a new JVM is slow at its first TLS handshake, so start it now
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
        return acquire(request, Countdown.FOREVER);
    }

    /**
     * Acquires all of the requested locks, or none. Locks are not reentrant and deadlocks are not
     * detected, so set a wait limit if the thread already holds a lock. A call that throws holds nothing.
     *
     * @param wait how long to wait in the queue, or zero to try once. An outage can add up to 5 seconds.
     * @throws NotAcquiredException if the locks were not available in time
     */
    public Grant acquire(LockRequest request, Duration wait) throws InterruptedException {
        return new AcquireCall(this, request, leaseTerms, Countdown.startWait(wait)).run();
    }

    /** Waits to become the leader, even through outages. Lead while the grant is valid, and close it to resign. */
    public Grant elect(String path, String name) throws InterruptedException {
        if (name.isEmpty()) {
            throw new InvalidRequestException("a candidate name is required, such as the process's address");
        }
        return new AcquireCall(this, LockRequest.exclusive(path), leaseTerms, Countdown.start(Countdown.FOREVER))
                .setValue(name).setOutageLimit(Countdown.FOREVER).run();
    }

    /** Returns the current leader of an election. */
    public Optional<Leader> leader(String path) throws InterruptedException {
        JsonObject response = request(path, "LockService/GetLock", Wire.message("path", path));
        JsonObject value = Wire.child(Wire.child(Wire.child(response, "lockInfo"), "lock"), "value");
        String name = new String(Base64.getDecoder().decode(Wire.text(value, "data")), StandardCharsets.UTF_8);
        return Optional.of(new Leader(name, Wire.number(value, "grantToken"))).filter(leader -> leader.token() != 0);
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
        return new RunOnceCall(this, path, run).run(Objects.requireNonNull(job));
    }

    /** Returns a token bucket that refills at {@code rate} permits per period, and holds {@code rate} permits. */
    public RateLimiter rateLimiter(String path, long rate, Duration period) {
        return new RateLimiter(this, path, rate, period);
    }

    /** Returns an exclusive {@link Lock} that is reentrant per thread. All objects for one path are interchangeable. */
    public LockstepLock reentrantLock(String path) {
        return new LockstepLock(this, path);
    }

    /**
     * Fails waiting calls, and reports all grants as lost. It then waits up to the stop margin for other
     * threads to close their grants. A grant that is still open is logged, and keeps its locks until it is
     * closed or garbage collected, since its work may still be running.
     */
    @Override
    public void close() {
        List<Lease> leases;
        synchronized (openLeases) {
            isClosed = true;
            leases = List.copyOf(openLeases);
        }
        leases.forEach(Lease::detectLoss);
        var releases = leases.stream().filter(lease -> !lease.isHeldByCurrentThread()).map(lease -> lease.finished);
        var allReleased = CompletableFuture.allOf(releases.toArray(CompletableFuture[]::new));
        Background.awaitUninterruptibly(background.whenDoneOrAfter(allReleased, leaseTerms.stopMargin()));
        leases.forEach(Lease::warnIfStillHeld); // an application server may stop the logger's class loader next
        forgetLease(null);
    }

    boolean isClosed() {
        return isClosed;
    }

    void checkOpen() {
        if (isClosed) {
            throw new ClientClosedException();
        }
    }

    /** Makes a call that is independent of any lease. */
    JsonObject request(String path, String method, JsonObject body) throws InterruptedException {
        return new Route(this, path).await(method, () -> body, Countdown.start(Countdown.FOREVER), timeout).body();
    }

    Lease openLease(String path, Lease.Terms terms) {
        var lease = new Lease(this, path, terms);
        synchronized (openLeases) {
            checkOpen();
            openLeases.add(lease);
        }
        lease.finished.thenRun(() -> forgetLease(lease));
        return lease;
    }

    /** Returns the link to another cluster of a federation. */
    ClusterLink linkTo(List<String> addresses) {
        return linksByAddresses.computeIfAbsent(
                Set.copyOf(addresses), unused -> new ClusterLink(transport, background, addresses, "", /* discoversMembers= */ true));
    }

    private void forgetLease(Lease lease) {
        synchronized (openLeases) {
            openLeases.remove(lease);
            if (!isClosed || !openLeases.isEmpty()) {
                return;
            }
        }
        transport.close();
        background.stopIdleThreads();
    }

    private static String findHostName() {
        try {
            String name = InetAddress.getLocalHost().getHostName();
            return name.substring(0, Math.min(name.length(), MAX_HOST_LENGTH));
        } catch (UnknownHostException unresolved) {
            return "";
        }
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
         * Sets how long locks stay held after this process dies, from 1 second to 30 days. The default is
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
            this.label = Objects.requireNonNull(label);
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

        private Builder setOption(ConfigResolver.Option option, String value) {
            options.put(option, Objects.requireNonNull(value));
            return this;
        }
    }
}
