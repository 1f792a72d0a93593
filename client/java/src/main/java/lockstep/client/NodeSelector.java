package lockstep.client;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Consumer;

/** Selects a node of one cluster, preferably the leader, and switches to another when it fails. It runs in the event loop. */
final class NodeSelector {
    private static final long STALL_THRESHOLD = 750 * Clock.MILLISECOND;
    private static final long MIN_PROBE_INTERVAL = 200 * Clock.MILLISECOND;
    private static final long PROBE_HEDGE_DELAY = 100 * Clock.MILLISECOND;
    private static final long STATUS_TTL = 30 * Clock.SECOND;
    private static final long PING_TIMEOUT = 500 * Clock.MILLISECOND;
    /** Keeps an unreliable link from causing constant switching. */
    private static final long MIN_BYPASS_TIME = 10 * Clock.SECOND;
    /** Fills a packet in each direction, because some networks drop only large ones. */
    private static final Json PING = Json.of("ping", Json.of("payload", "A".repeat(3000)));
    private static final Json GET_STATUS = Json.of("getStatus", Json.object());

    final Signal switched;
    /** The cluster's ID and epoch, which change in a restore. It is empty until a node has reported them. */
    String epoch = "";

    private final ClusterLink link;
    private final EventLoop loop;
    private final Set<String> seedAddresses;
    private Map<String, Endpoint> endpoints = Map.of();
    /** The last member list that included its node's leader. It is kept because a removed node may report an outdated list. */
    private List<String> lastMembersWithLeader = List.of();
    private Node current;
    private boolean isSearching;
    private int interruptCount;

    NodeSelector(ClusterLink link) {
        this.link = link;
        this.loop = link.loop;
        this.switched = new Signal(loop);
        this.seedAddresses = new LinkedHashSet<>(link.config.endpoints());
        this.endpoints = findEndpoints(seedAddresses);
    }

    /** Until this is true, the link has sent only status requests. */
    boolean hasConnected() {
        return current != null;
    }

    boolean isProbingCurrentNode() {
        return current != null && current.isProbing;
    }

    boolean isCurrentNodeBusy() {
        return current != null && Errors.isBusy(current.failure);
    }

    /** Provides the current node. At startup, it waits for the first probes. */
    void choose(Consumer<Node> onNode, Consumer<LockstepException> onFailure) {
        long startedAt = Clock.now();
        refreshStatusIfDue();
        awaitNode(startedAt, interruptCount, onNode, onFailure);
    }

    /** Keeps the leader, the members and the routes up to date, even if the client only sends heartbeats. */
    void refreshStatusIfDue() {
        if (current == null || Clock.since(current.probedAt) > STATUS_TTL) {
            searchForLeader();
        }
    }

    /** Adds the addresses from a routing table. */
    void applyRouteAddresses(List<String> addresses) {
        if (!link.config.onlyEndpoints()) {
            seedAddresses.retainAll(link.config.endpoints());
            seedAddresses.addAll(addresses);
            var all = new LinkedHashSet<>(endpoints.keySet());
            all.addAll(addresses);
            endpoints = findEndpoints(all);
        }
    }

    /** Aborts the requests to an unresponsive cluster, so that their callers check the routes again. */
    void interruptIfStalled() {
        if (link.breaker.isStalled()) {
            interruptCount++;
            nodes().forEach(node -> node.closeSockets("the routes have changed"));
        }
    }

    void open(Node node, NodeSocket socket) {
        socket.onWelcome = welcome -> applyWelcome(node, welcome);
        socket.onSilence = silence -> recordProbeSilence(node, silence);
        socket.onClose = _ -> node.removeSocket(socket);
        node.sockets.add(socket);
        socket.open(node);
    }

    /** Counts a socket's stalls and errors against its node. */
    void monitor(Node node, NodeSocket socket) {
        socket.onSilence = silence -> recordSilence(node, silence);
        socket.onClose = error -> {
            node.removeSocket(socket);
            if (!(error instanceof NodeSocket.ClosedByClient || error instanceof DeniedException)) {
                recordFailure(node, error);
            }
        };
    }

    /** Returns a monitored connection. Taking the one that carried a probe saves a handshake. */
    Connection takeSpareConnection(Node node) {
        Connection connection = spareConnection(node);
        node.spareConnection = null;
        monitor(node, connection);
        return connection;
    }

    Connection spareConnectionToAnyNode() {
        List<Node> known = nodes().stream().filter(node -> node.respondedAt != Clock.NEVER).toList();
        return spareConnection(known.isEmpty() ? current : known.get(ThreadLocalRandom.current().nextInt(known.size())));
    }

    void recordSuccess() {
        if (current != null) {
            current.failure = null;
        }
    }

    void recordProblem(Connection connection, LockstepException error) {
        if (current != null && current.sockets.contains(connection)) {
            recordFailure(current, error);
        }
    }

    /** Distinguishes credential errors, which a retry cannot fix, from outages. */
    LockstepException classifyFailures() {
        if (current == null && nodes().stream().anyMatch(node -> node.failure instanceof DeniedException)) {
            return new DeniedException("check the client certificate or password: " + describeFailures(), "unauthenticated");
        }
        boolean hasOwnEndpoints = !link.config.endpoints().isEmpty(); // the addresses in a routing table may be stale
        if (hasOwnEndpoints && endpoints.values().stream().allMatch(Endpoint::isMisconfigured)) {
            return new ConfigException("check the endpoints and the CA certificate: " + describeFailures());
        }
        return newOutageError();
    }

    UnavailableException newOutageError() {
        if (isCurrentNodeBusy()) {
            return new UnavailableException("the cluster is limiting this client's requests: " + current.describeFailure(), "busy");
        }
        String subject = link.isFederated ? "cluster " + link.cluster : "the cluster";
        String advice = "check the endpoints and run `lockstep status`";
        return new UnavailableException(subject + " is unavailable; " + advice + ": " + describeFailures(), "");
    }

    private String describeFailures() {
        List<String> failures = nodes().stream().filter(node -> node.failure != null).map(Node::describeFailure).toList();
        return failures.isEmpty() ? "request timed out" : String.join("; ", failures);
    }

    private List<Node> nodes() {
        var nodes = new ArrayList<Node>();
        for (Endpoint endpoint : endpoints.values()) {
            nodes.addAll(endpoint.nodes);
        }
        return nodes;
    }

    private Map<String, Endpoint> findEndpoints(Set<String> addresses) {
        var found = new LinkedHashMap<String, Endpoint>();
        for (String address : addresses) {
            if (endpoints.containsKey(address)) {
                found.put(address, endpoints.get(address));
            } else if (ClientConfig.isAddress(address)) {
                found.put(address, new Endpoint(loop, address));
            }
        }
        return found;
    }

    /** A failure must come from a probe that started during the call, because the certificates may have changed just before it. */
    private void awaitNode(long startedAt, int interruptsAtStart, Consumer<Node> onNode, Consumer<LockstepException> onFailure) {
        if (current != null) {
            onNode.accept(current);
            return;
        }
        boolean isProbed = endpoints.isEmpty() || nodes().stream().anyMatch(node -> node.probedAt >= startedAt);
        boolean isProbing = isSearching || nodes().stream().anyMatch(node -> node.isProbing);
        if (interruptsAtStart != interruptCount || (isProbed && !isProbing)) {
            link.breaker.recordStall(0);
            onFailure.accept(classifyFailures());
            return;
        }
        if (!isProbed && !isProbing) {
            searchForLeader();
        }
        switched.await(PROBE_HEDGE_DELAY, () -> {
            if (current == null && !isSearching) {
                probeNewNodes(); // DNS may have been slow
            }
            awaitNode(startedAt, interruptsAtStart, onNode, onFailure);
        });
    }

    private Connection spareConnection(Node node) {
        if (node.spareConnection == null || node.spareConnection.error != null) {
            node.spareConnection = new Connection(link);
            open(node, node.spareConnection);
        }
        return node.spareConnection;
    }

    private void recordSilence(Node node, long silence) {
        if (node != current || silence < STALL_THRESHOLD) {
            return;
        }
        link.breaker.recordStall(silence);
        if (Clock.since(node.respondedAt) >= STALL_THRESHOLD) {
            searchForLeader();
        }
        if (Clock.since(node.pingedAt) >= STALL_THRESHOLD) {
            ping(node);
        }
    }

    private void recordProbeSilence(Node node, long silence) {
        if (current == null && silence >= STALL_THRESHOLD) {
            link.breaker.recordStall(silence);
        }
        if (node == current && node.isPinging) {
            bypassIfUnresponsive(node, Math.min(silence, Clock.since(node.pingedAt)));
        }
    }

    private void recordFailure(Node node, Exception error) {
        if (node != current) {
            return;
        }
        node.failure = error;
        if (!Errors.isBusy(error)) { // probing other nodes would use more of the quota
            link.breaker.recordStall(0);
            searchForLeader();
        }
    }

    /** Tells an unreachable node from a slow cluster. Unlike a status request, a ping does not wait for a quorum. */
    private void ping(Node node) {
        if (node.isPinging) {
            return;
        }
        node.isPinging = true;
        node.pingedAt = Clock.now();
        spareConnection(node).request(PING, response -> {
            node.isPinging = false;
            if (response != null && node.isBypassed()) {
                node.bypassedAt = Clock.NEVER;
                if (current != null && node.leaderTerm > current.leaderTerm) {
                    switchTo(node);
                }
            }
        });
    }

    /** Leaves a node whose ping is overdue, but only for one that has responded since the ping was sent. */
    private void bypassIfUnresponsive(Node node, long silence) {
        List<Node> others = nodes().stream().filter(other -> other != node).toList();
        Optional<Node> best = others.stream()
                .filter(other -> other.respondedAt > node.pingedAt && other.failure == null && !other.isBypassed())
                .max(Comparator.comparingLong(other -> other.leaderTerm));
        if (best.isPresent() && silence >= PING_TIMEOUT) {
            node.bypassedAt = Clock.now();
            switchTo(best.get());
        } else {
            others.forEach(this::probe);
        }
    }

    /** Finds the leader without blocking requests. It probes the other nodes unless the current one quickly confirms that it leads. */
    void searchForLeader() {
        if (isSearching || endpoints.isEmpty()) {
            return;
        }
        isSearching = true;
        long startedAt = Clock.now();
        probe(current != null ? current : nodes().getFirst());
        loop.schedule(PROBE_HEDGE_DELAY, () -> {
            if (current == null || current.leaderTerm == 0 || current.respondedAt < startedAt) {
                nodes().forEach(this::probe);
            }
            isSearching = false;
        });
    }

    private void probeNewNodes() {
        for (Node node : nodes()) {
            if (node.probedAt == Clock.NEVER) {
                probe(node);
            }
        }
    }

    private void probe(Node node) {
        if (node.isProbing || Clock.since(node.probedAt) < MIN_PROBE_INTERVAL) {
            return;
        }
        node.isProbing = true;
        node.probedAt = Clock.now();
        boolean canShare = node == current && node.failure == null && !link.breaker.isStalled() && link.openRequestConnection() != null;
        requestStatus(node, canShare ? link.openRequestConnection() : spareConnection(node));
    }

    private void requestStatus(Node node, Connection connection) {
        connection.request(GET_STATUS, response -> {
            if (node.mayHideNewerNode(connection.error)) {
                requestStatus(node, spareConnection(node));
                return;
            }
            Exception failure = response == null ? connection.error : Errors.fromFrame(response);
            if (failure == null) {
                applyStatus(node, response.child("status"), () -> finishProbe(node, connection));
                return;
            }
            if (!(failure instanceof NodeSocket.ClosedByClient)) {
                applyProbeFailure(node, failure);
            }
            finishProbe(node, connection);
        });
    }

    private void applyProbeFailure(Node node, Exception failure) {
        node.failure = failure;
        if (current == null) {
            probeNewNodes();
        } else if (Errors.isBusy(failure) && current.failure != null && !Errors.isBusy(current.failure)) {
            switchTo(node); // it accepts heartbeats and releases even over the quota
        }
    }

    private void finishProbe(Node node, Connection connection) {
        if (node.failure != null && connection == node.spareConnection && nodes().size() == 1 && !node.isPinging) {
            connection.close(new NodeSocket.ClosedByClient("a load balancer may choose a healthy node"));
        }
        node.isProbing = false;
    }

    private void applyWelcome(Node node, Json welcome) {
        node.tooOldCount = 0;
        if (!link.cluster.isEmpty() && !link.cluster.equals(welcome.text("cluster"))) {
            throw new ConfigException("the node belongs to cluster \"" + welcome.text("cluster") + "\", expected \"" + link.cluster + "\"");
        }
        applyFederation(welcome);
        if (node == current && welcome.has("leader")) {
            applyMembers(welcome); // the node only closes this socket once this list is outdated
        }
        if (current != null || !welcome.has("leader")) {
            return;
        }
        applyMembers(welcome);
        Endpoint leader = endpoints.get(welcome.child("leader").text("address"));
        if (leader != null && !welcome.child("leader").text("node").equals(welcome.text("node"))) {
            probe(leader.nodes.getFirst());
        } else {
            switchTo(node); // the first request does not wait for the status, which needs a quorum check
        }
    }

    /** If the endpoints span clusters, the first to respond is used. */
    private void applyFederation(Json welcomeOrStatus) {
        if (!welcomeOrStatus.text("federation").isEmpty()) {
            link.cluster = welcomeOrStatus.text("cluster");
            link.isFederated = true;
        }
    }

    private void applyMembers(Json welcomeOrStatus) {
        if (welcomeOrStatus.has("members") && !link.config.onlyEndpoints()) {
            List<String> members = welcomeOrStatus.children("members").stream().map(member -> member.text("address")).toList();
            if (members.contains(welcomeOrStatus.child("leader").text("address"))) {
                lastMembersWithLeader = members;
            }
            var addresses = new LinkedHashSet<>(seedAddresses);
            addresses.addAll(members);
            addresses.addAll(lastMembersWithLeader);
            endpoints = findEndpoints(addresses);
        }
        endpoints.values().forEach(Endpoint::prefetch);
    }

    private void applyStatus(Node node, Json status, Runnable onApplied) {
        node.respondedAt = Clock.now();
        node.leaderTerm = status.isTrue("serving") ? status.number("term") : 0;
        if (status.isTrue("quorum")) {
            node.failure = null;
            String previous = epoch;
            epoch = epochOf(status);
            if (current != null && !previous.isEmpty() && !previous.equals(epoch)) {
                switchTo(node); // watches may be waiting for a position of the old epoch
            }
        } else {
            String reason = status.text("joinWaitReason");
            node.failure = new UnavailableException(reason.isEmpty() ? "the node cannot reach a quorum" : reason, "");
        }
        applyFederation(status);
        applyMembers(status);
        Runnable decide = () -> {
            switchIfBetter(node);
            onApplied.run();
        };
        Endpoint leader = endpoints.get(status.child("leader").text("address"));
        if (leader != null && node.leaderTerm == 0) {
            probe(leader.nodes.getFirst());
            loop.schedule(PROBE_HEDGE_DELAY, decide);
        } else {
            decide.run();
        }
    }

    static String epochOf(Json welcomeOrStatus) {
        return welcomeOrStatus.text("clusterId") + "/" + welcomeOrStatus.number("epoch");
    }

    private void switchIfBetter(Node node) {
        if (node.isBypassed() && Clock.since(node.bypassedAt) >= MIN_BYPASS_TIME) {
            ping(node);
        }
        if (current == null || (node.leaderTerm > current.leaderTerm && !node.isBypassed())
                || (current.failure != null && !Errors.isBusy(current.failure) && node.failure == null)) {
            switchTo(node);
        }
        if (link.isFederated) {
            link.router.refreshIfStale(link);
        }
    }

    private void switchTo(Node node) {
        Node previous = current;
        current = node;
        if (previous == null) {
            link.log.debug("using the node at " + node);
        } else {
            previous.closeSockets("the client switched to another node");
            link.log.info("using the node at " + node);
        }
        switched.fire();
    }
}
