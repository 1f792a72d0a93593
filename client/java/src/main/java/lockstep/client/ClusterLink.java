package lockstep.client;

import com.google.gson.JsonObject;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Selects a node of one cluster, preferably the leader, and selects another when it fails. It is thread-safe. */
final class ClusterLink {
    private static final Logger LOG = LoggerFactory.getLogger(ClusterLink.class);
    private static final Duration REFRESH_INTERVAL = Duration.ofSeconds(30);
    private static final Duration MIN_SEARCH_INTERVAL = Duration.ofMillis(200);
    /** How long a search waits for the leader once it has found a usable node. */
    private static final Duration LEADER_WAIT = Duration.ofMillis(200);

    /** From worst to best. Any node forwards requests to the leader. */
    private enum NodeRank { NONE, RECENTLY_FAILED, NO_QUORUM, FOLLOWER, LEADER }

    // A proxy may allow only 100 streams per connection. Long polls have one connection, and all
    // other requests share a second. A node allows as many long polls as a principal may have waiters.
    final RequestSlots longPollSlots;
    private final RequestSlots renewalSlots;
    private final RequestSlots otherSlots;
    private final Transport transport;
    private final Background background;
    private final List<String> endpoints;
    private final boolean discoversMembers;

    // Guarded by this. Futures are completed without the monitor, because their callbacks acquire others.
    private String clusterName;
    private List<String> memberAddresses = List.of();
    private String currentAddress;
    private String failedAddress;
    private NodeSearch search;
    private Countdown searchStart;

    /** If {@code clusterName} is empty, the first node to respond determines the cluster. */
    ClusterLink(Transport transport, Background background, List<String> endpoints, String clusterName, boolean discoversMembers) {
        this.transport = transport;
        this.background = background;
        this.endpoints = endpoints;
        this.clusterName = clusterName;
        this.discoversMembers = discoversMembers;
        Executor timer = task -> background.schedule(Duration.ZERO, task);
        this.longPollSlots = new RequestSlots(discoversMembers ? 2048 : 96, timer);
        this.renewalSlots = new RequestSlots(48, timer);
        this.otherSlots = new RequestSlots(48, timer);
    }

    /** Renewals and releases have their own slots, so that other calls cannot delay them. */
    RequestSlots slotsFor(String method) {
        return method.equals("LeaseService/Extend") || method.equals("LeaseService/Release") ? renewalSlots : otherSlots;
    }

    /** Returns the address to use. The future fails with a {@link LockstepException} if no node is usable. */
    CompletableFuture<String> selectNode() {
        NodeSearch latest;
        synchronized (this) {
            Duration interval = currentAddress == null ? MIN_SEARCH_INTERVAL : REFRESH_INTERVAL;
            if (search == null || search.isFinished && searchStart.withLength(interval).isExpired()) {
                search = new NodeSearch();
                searchStart = Countdown.start(Duration.ZERO);
                search.probeNewAddresses();
            }
            if (currentAddress != null) {
                return CompletableFuture.completedFuture(currentAddress);
            }
            latest = search;
        }
        return latest.finished.thenApply(NodeSearch::selectedAddress);
    }

    synchronized void reportFailure(String address) {
        if (address.equals(currentAddress)) {
            currentAddress = null;
            failedAddress = address;
        }
    }

    /** Requests the status of all nodes at once, so that unresponsive nodes do not add up to a long delay. */
    private final class NodeSearch {
        final CompletableFuture<NodeSearch> finished = new CompletableFuture<>();
        // Guarded by the link, and constant once isFinished is set.
        private final Set<String> probedAddresses = new HashSet<>();
        private final Map<String, LockstepException> failures = new TreeMap<>();
        private int pendingCount;
        private String bestAddress;
        private NodeRank bestRank = NodeRank.NONE;
        private boolean isFinished;

        void probeNewAddresses() {
            for (String address : Stream.concat(endpoints.stream(), memberAddresses.stream()).filter(probedAddresses::add).toList()) {
                pendingCount++;
                transport.post(address, "ClusterService/GetStatus", Wire.message())
                        .whenCompleteAsync((response, error) -> recordProbe(address, response, error), background.workers);
            }
        }

        private void recordProbe(String address, Transport.Response response, Throwable error) {
            boolean isDecided;
            synchronized (ClusterLink.this) {
                if (isFinished) {
                    return;
                }
                pendingCount--;
                NodeRank rank = NodeRank.NONE;
                try {
                    rank = error == null ? applyStatus(Wire.child(response.body(), "status")) : rankFailure(address, error);
                } catch (ConfigException wrongCluster) {
                    failures.put(address, wrongCluster);
                } catch (RuntimeException | Error unexpected) { // the search would otherwise never finish
                    failures.put(address, ConfigException.unexpected(unexpected));
                }
                if (rank != NodeRank.NONE && address.equals(failedAddress)) {
                    rank = NodeRank.RECENTLY_FAILED;
                }
                if (rank.compareTo(bestRank) > 0) {
                    bestAddress = address;
                    bestRank = rank;
                    background.schedule(LEADER_WAIT, this::finish);
                }
                isDecided = bestRank == NodeRank.LEADER || pendingCount == 0;
            }
            if (isDecided) {
                finish();
            }
        }

        private NodeRank applyStatus(JsonObject status) {
            String name = Wire.text(status, "cluster");
            if (name.isEmpty() || !clusterName.isEmpty() && !clusterName.equals(name)) {
                throw new ConfigException("the node belongs to cluster \"" + name + "\", expected \"" + clusterName + "\"");
            }
            clusterName = name;
            if (discoversMembers && status.has("members")) {
                memberAddresses = Wire.children(status, "members").stream()
                        .map(member -> Wire.text(member, "address")).filter(ClientConfig::isAddress).toList();
                probeNewAddresses();
            }
            if (!Wire.isTrue(status, "quorum")) {
                return NodeRank.NO_QUORUM;
            }
            return Wire.isTrue(status, "serving") ? NodeRank.LEADER : NodeRank.FOLLOWER;
        }

        private NodeRank rankFailure(String address, Throwable error) {
            var failure = (LockstepException) error;
            failures.put(address, failure);
            // A node still accepts renewals and releases from a principal that is over its request quota.
            boolean isKnownNode = memberAddresses.contains(address) || address.equals(failedAddress);
            return isKnownNode && failure.reason().equals("busy") ? NodeRank.NO_QUORUM : NodeRank.NONE;
        }

        private void finish() {
            synchronized (ClusterLink.this) {
                if (!isFinished && bestAddress != null) {
                    currentAddress = bestAddress;
                    failedAddress = null;
                    background.workers.execute(() -> LOG.debug("using the node at {}", bestAddress));
                }
                isFinished = true;
            }
            finished.complete(this);
        }

        /** If the search failed, it distinguishes credential errors, which a retry cannot fix, from outages. */
        private String selectedAddress() {
            if (bestAddress != null) {
                return bestAddress;
            }
            String details = failures.entrySet().stream()
                    .map(entry -> entry.getKey() + ": " + entry.getValue().getMessage()).collect(Collectors.joining("; "));
            if (failures.values().stream().anyMatch(DeniedException.class::isInstance)) {
                throw new DeniedException("check the client certificate or password: " + details, "unauthenticated");
            }
            if (failures.values().stream().allMatch(ConfigException.class::isInstance)) {
                throw new ConfigException("check the endpoints and the CA certificate: " + details);
            }
            boolean isBusy = failures.values().stream().anyMatch(failure -> failure.reason().equals("busy"));
            throw new UnavailableException(details, isBusy ? "busy" : "");
        }
    }
}
