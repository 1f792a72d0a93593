package lockstep.client;

import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** Sends requests to one cluster, and retries them on the node that its {@link NodeSelector} picks. It runs in the event loop. */
final class ClusterLink {
    /** A node accepts these even when the client is over its quota. */
    private static final Set<String> URGENT_METHODS = Set.of("extendLease", "releaseLease", "finishRun");
    private static final Set<String> WRITE_METHODS =
            Set.of("acquireLease", "extendLease", "takePermits", "resetLimiter", "startRun", "finishRun", "deleteRun");
    /** A response to these says nothing about the cluster's health. */
    private static final Set<String> METHODS_WITHOUT_QUORUM = Set.of("getRoutes", "bindSession", "awaitLease");
    private static final int MAX_URGENT_REQUESTS = 64;
    /** How long a node may respond with errors before the client reconnects, so that a load balancer can choose another. */
    private static final long RECONNECT_AFTER = 2 * Clock.SECOND;
    /** The delay after a failed attempt. All leases share it, to prevent a reconnect storm. */
    private static final long RENEWAL_REOPEN_INTERVAL = Clock.SECOND;
    private static final long MIN_RENEWAL_DIAL_INTERVAL = 200 * Clock.MILLISECOND;
    private static final long MAX_BACKOFF = 300 * Clock.MILLISECOND;

    final EventLoop loop;
    final Log log;
    final ClientConfig config;
    final Refreshed<Certificates> certificates;
    final Router router;
    final NodeSelector nodes;
    final CircuitBreaker breaker;
    /** Applies to a session's writes, and separately to other requests. Urgent requests and long polls are exempt. */
    final InFlightLimit inFlightLimit = new InFlightLimit();
    /** The cluster's name. It may be empty unless the cluster is federated. */
    String cluster;
    boolean isFederated;
    /** Set if the routing table does not list the cluster. */
    boolean isRemoved;
    /** A watch socket has no pings, so the request socket detects an unresponsive node for it. */
    boolean isWatching;
    /** When the cluster last responded to a request that changes locks. */
    long progressAt = Clock.NEVER;
    /** Set once the cluster has served a request that needs a quorum. */
    volatile boolean hasServed;

    private final RequestSlots requestSlots;
    private final RequestSlots urgentSlots;
    private Connection requests;
    /** Like heartbeats, lease renewals must not wait on a socket that the node has paused. */
    private Connection renewals;
    private long renewalsReopenedAt = Clock.NEVER;
    private long renewalsDialedAt = Clock.NEVER;

    ClusterLink(Router router, ClientConfig config) {
        this.router = router;
        this.loop = router.loop;
        this.log = router.log;
        this.certificates = router.certificates;
        this.config = config;
        this.cluster = config.cluster();
        this.breaker = new CircuitBreaker(loop, this::probeCluster);
        this.nodes = new NodeSelector(this);
        this.requestSlots = new RequestSlots(loop, inFlightLimit::value);
        this.urgentSlots = new RequestSlots(loop, () -> MAX_URGENT_REQUESTS);
    }

    /** Retries a request until it succeeds or is rejected. It fails with {@link UnavailableException} if it is no longer wanted. */
    void call(Json request, BooleanSupplier isWanted, Reply reply) {
        attempt(request, isWanted, reply, 1, /* mayHaveExecuted= */ false);
    }

    /** Sends a request once. */
    void callOnce(Json request, Reply reply) {
        nodes.choose(node -> {
            if (request.has("getRoutes") && node.failure != null) { // any node may be able to serve it, even without a quorum
                callOn(nodes.spareConnectionToAnyNode(), request, reply);
            } else {
                callOn(request.has("extendLease") ? renewalConnection(node) : requestConnection(node), request, reply);
            }
        }, error -> reply.accept(null, error));
    }

    /** Sends a request once on the given socket. The reply is called in stream order. */
    void callOn(Connection connection, Json request, Reply reply) {
        nodes.refreshStatusIfDue();
        connection.request(request, response -> {
            if (response == null) {
                LockstepException closeError = classifyClose(connection);
                boolean isUnknown = connection.welcome != null && isWrite(request); // a socket sends nothing before the Welcome
                reply.accept(null, isUnknown ? new UnavailableException(closeError.getMessage(), "unknown_outcome") : closeError);
                return;
            }
            LockstepException error = Errors.fromFrame(response);
            if (response.has("problem")) {
                recordProblem(connection, error);
            } else if (!METHODS_WITHOUT_QUORUM.contains(request.firstName())) {
                recordSuccess(connection);
            }
            reply.accept(error == null ? response : null, error);
        });
    }

    /** Call it often while a lease is held. A node reports an outdated member list by closing its sockets. */
    void keepRenewalSocketOpen() {
        if (renewals == null || renewals.error != null) {
            boolean wasConnected = renewals != null && renewals.welcome != null;
            if (!wasConnected && Clock.since(renewalsReopenedAt) < RENEWAL_REOPEN_INTERVAL) {
                return;
            }
            renewalsReopenedAt = Clock.now();
            nodes.choose(node -> {
                renewalConnection(node);
                nodes.searchForLeader(); // fetches the members
            }, _ -> { });
        }
    }

    /** Provides the socket that all requests share. It may still be connecting. */
    void connect(Consumer<Connection> onConnection, Consumer<LockstepException> onFailure) {
        nodes.choose(node -> onConnection.accept(requestConnection(node)), onFailure);
    }

    /** Opens another socket to the current node. It is closed when the link switches nodes. */
    void open(NodeSocket socket, Runnable onOpening, Consumer<LockstepException> onFailure) {
        nodes.choose(node -> {
            nodes.open(node, socket);
            nodes.monitor(node, socket);
            onOpening.run();
        }, onFailure);
    }

    /** Returns the shared socket if it is open, or else null. */
    Connection openRequestConnection() {
        return requests == null || requests.error != null ? null : requests;
    }

    /** Runs a task after a random pause that grows with {@code tries}, or as soon as there is another node. */
    void backOff(int tries, Runnable task) {
        long limit = Math.min(10 * Clock.MILLISECOND * Math.min(tries, 100) * Math.min(tries, 100), MAX_BACKOFF);
        nodes.switched.await(ThreadLocalRandom.current().nextLong(limit / 2, limit + 1), task);
    }

    /** Returns the error for the requests of a closed socket. */
    LockstepException classifyClose(NodeSocket socket) {
        return socket.error instanceof DeniedException denied ? denied : nodes.classifyFailures();
    }

    UnavailableException newOutageError() {
        return nodes.newOutageError();
    }

    void recordSuccess(Connection connection) {
        connection.failingSince = Clock.FOREVER;
        if (!hasServed) {
            hasServed = true;
        }
        breaker.recordSuccess();
        nodes.recordSuccess();
    }

    void recordProblem(Connection connection, LockstepException error) {
        if (!(error instanceof UnavailableException) || error.reason().equals("not_bound")) {
            return;
        }
        nodes.recordProblem(connection, error);
        if (Errors.isBusy(error)) {
            inFlightLimit.reduce();
            return;
        }
        connection.failingSince = Math.min(connection.failingSince, Clock.now());
        if (Clock.since(connection.failingSince) >= RECONNECT_AFTER) {
            connection.close(error);
        }
    }

    private void attempt(Json request, BooleanSupplier isWanted, Reply reply, int tries, boolean mayHaveExecuted) {
        RequestSlots slots = URGENT_METHODS.contains(request.firstName()) ? urgentSlots : requestSlots;
        slots.acquire(request.firstName(), () -> {
            if (!isWanted.getAsBoolean()) {
                slots.release();
                reply.accept(null, newOutageError());
                return;
            }
            callOnce(request, (response, error) -> {
                boolean isDecided = !(error instanceof UnavailableException);
                if (isDecided && requestSlots.hasWaiters()) {
                    inFlightLimit.increase();
                }
                slots.release();
                if (isDecided) {
                    reply.accept(response, mayHaveExecuted ? Errors.markOutcomeUnknown(error) : error);
                } else {
                    boolean isUnknown = mayHaveExecuted || (error.reason().equals("unknown_outcome") && isWrite(request));
                    backOff(tries, () -> attempt(request, isWanted, reply, tries + 1, isUnknown));
                }
            });
        });
    }

    /** Reports whether the outcome of a sessionless request matters to its caller. */
    private static boolean isWrite(Json request) {
        return WRITE_METHODS.contains(request.firstName()) && !request.child("takePermits").isTrue("peek");
    }

    private Connection requestConnection(Node node) {
        if (openRequestConnection() == null) {
            requests = nodes.takeSpareConnection(node);
            requests.needsKeepalive = () -> isWatching;
        }
        return requests;
    }

    /** While the node is down, it returns a recently failed socket, so that the retries of all leases share one dial. */
    private Connection renewalConnection(Node node) {
        if (Clock.since(renewalsDialedAt) < MIN_RENEWAL_DIAL_INTERVAL && renewals.welcome == null && node.failure != null) {
            return renewals;
        }
        if (renewals == null || renewals.error != null) {
            renewalsDialedAt = Clock.now();
            renewals = nodes.takeSpareConnection(node);
        }
        return renewals;
    }

    /** Sends a cheap request that needs a quorum. Authentication and quota errors are not outages. */
    private void probeCluster(Consumer<Boolean> report) {
        if (isRemoved) {
            report.accept(true); // stops the probes
            return;
        }
        router.refreshFromOthers(this);
        callOnce(Json.of("listMembers", Json.object()),
                (_, error) -> report.accept(!(error instanceof UnavailableException) || nodes.isCurrentNodeBusy()));
    }
}
