package lockstep.client;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** Holds the routing table, and a link to each cluster. Without federation, there is one link. It runs in the event loop. */
final class Router {
    private static final long TABLE_TTL = 60 * Clock.SECOND;
    private static final long PEER_REFRESH_INTERVAL = Clock.SECOND;
    private static final long OUTAGE_REFRESH_INTERVAL = 10 * Clock.SECOND;
    private static final int MAX_REFRESH_CLUSTERS = 3;
    private static final long BACKOFF_STEP = 30 * Clock.MILLISECOND;
    private static final long MAX_BACKOFF = 500 * Clock.MILLISECOND;
    private static final int CLUSTER_STATE_REMOVED = 2;
    private static final Json GET_ROUTES = Json.of("getRoutes", Json.of("consistency", Json.of("maxStalenessNs", -1)));

    final EventLoop loop;
    final Log log;
    final Refreshed<Certificates> certificates;
    final ClusterLink homeLink;

    private final ClientConfig config;
    private final Runnable onChange;
    private final Map<String, ClusterLink> links = new LinkedHashMap<>();
    private final Map<ClusterLink, List<Consumer<RoutingTable>>> pendingFetches = new HashMap<>();
    private RoutingTable table;
    private long fetchedAt = Clock.NEVER;
    private long peersQueriedAt = Clock.NEVER;

    Router(EventLoop loop, Log log, ClientConfig config, Refreshed<Certificates> certificates, Runnable onChange) {
        this.loop = loop;
        this.log = log;
        this.config = config;
        this.certificates = certificates;
        this.onChange = onChange;
        this.homeLink = new ClusterLink(this, config);
    }

    boolean hasTable() {
        return table != null;
    }

    ClusterLink linkFor(String path) {
        return table == null ? homeLink : linkTo(table.clusterFor(RoutingTable.Key.of(path)));
    }

    Set<ClusterLink> linksFor(RoutingTable.Scope scope) {
        if (table == null) {
            return Set.of(homeLink);
        }
        var found = new LinkedHashSet<ClusterLink>();
        RoutingTable.keysIn(scope, List.of(table)).forEach(key -> found.add(linkTo(table.clusterFor(key))));
        return Collections.unmodifiableSet(found);
    }

    List<ClusterLink> activeLinks() {
        List<ClusterLink> active = links.values().stream().filter(link -> !link.isRemoved).toList();
        return active.isEmpty() ? List.of(homeLink) : active;
    }

    /** Fetches a cluster's table, and reports whether that succeeded. With {@code replace}, it need not be newer. */
    void fetchTable(ClusterLink link, boolean replace, Consumer<Boolean> report) {
        boolean isPending = pendingFetches.containsKey(link);
        pendingFetches.computeIfAbsent(link, _ -> new ArrayList<>()).add(fetched -> {
            if (fetched != null) {
                adoptIfNewer(fetched, replace);
            }
            report.accept(fetched != null);
        });
        if (isPending) {
            return;
        }
        long deadline = Clock.now() + NodeSocket.RESPONSE_TIMEOUT;
        RoutingTable old = table;
        BooleanSupplier isWanted = () -> Clock.now() < deadline && (table == old || !link.breaker.isStalled());
        link.call(GET_ROUTES, isWanted, (response, error) -> {
            boolean hasTable = error == null && response.child("routes").has("table");
            RoutingTable fetched = hasTable ? new RoutingTable(response.child("routes").child("table")) : null;
            pendingFetches.remove(link).forEach(waiter -> loop.defer(() -> waiter.accept(fetched)));
        });
    }

    /** Adopts a table if it has newer information. Tables cannot be merged, because they are filtered by ACLs. */
    void adoptIfNewer(RoutingTable offered, boolean replace) {
        RoutingTable old = table;
        if (homeLink.cluster.isEmpty()) {
            homeLink.cluster = offered.cluster;
        }
        boolean isRelated = old != null ? offered.federation.equals(old.federation) : offered.clusters.containsKey(homeLink.cluster);
        if (!isRelated && !offered.cluster.equals(homeLink.cluster)) {
            return;
        }
        fetchedAt = Clock.now();
        boolean isNewer = old == null || offered.hasUpdatesSince(old);
        if (offered == old || (old != null && old.isActive && !(offered.isActive && (replace || isNewer)))) {
            return;
        }
        offered.clusters.forEach((name, entry) -> {
            ClusterLink link = linkTo(name);
            link.isFederated = true;
            link.isRemoved = entry.number("stateChanges") % 3 == CLUSTER_STATE_REMOVED;
            link.nodes.applyRouteAddresses(entry.texts("addresses"));
        });
        table = offered;
        if (isNewer) {
            List.copyOf(links.values()).forEach(link -> link.nodes.interruptIfStalled());
            onChange.run();
        }
    }

    /**
     * Adopts a table that routes a namespace which the current one lacks. Call it if listings did not cover their
     * scope. Such a table may not look newer, because a namespace that the ACL used to hide had the root route's version.
     */
    void adoptIfNamespaceIsNew(RoutingTable offered) {
        if (offered != null && table != null && offered.hasNamespaceMissingFrom(table)) {
            adoptIfNewer(offered, /* replace= */ true);
        }
    }

    /** Asks other clusters whether an unavailable one still owns its ranges. */
    void refreshFromOthers(ClusterLink failing) {
        if (Clock.since(peersQueriedAt) < (failing.breaker.isOpen() ? OUTAGE_REFRESH_INTERVAL : PEER_REFRESH_INTERVAL)) {
            return;
        }
        peersQueriedAt = Clock.now();
        boolean isStandalone = !homeLink.nodes.epoch.isEmpty() && !homeLink.isFederated;
        boolean needsConfiguredPeers = table == null && !homeLink.cluster.isEmpty() && !isStandalone;
        var others = new ArrayList<>(needsConfiguredPeers
                ? config.others().stream().map(other -> linkTo(other.name())).toList() : activeLinks());
        others.remove(failing);
        Collections.shuffle(others);
        others.sort(Comparator.comparing(link -> link.breaker.isStalled()));
        others.stream().limit(MAX_REFRESH_CLUSTERS).forEach(link -> fetchTable(link, /* replace= */ false, _ -> { }));
    }

    /** Refreshes the table, so that the other clusters are known if this one fails. */
    void refreshIfStale(ClusterLink link) {
        if (Clock.since(fetchedAt) > TABLE_TTL) {
            fetchTable(link, /* replace= */ false, _ -> { });
        }
    }

    /** Runs a task after the pause between two attempts during a move. */
    void backOff(int tries, Runnable task) {
        long limit = Math.min(BACKOFF_STEP * tries, MAX_BACKOFF);
        loop.schedule(ThreadLocalRandom.current().nextLong(limit / 2, limit + 1), task);
    }

    private ClusterLink linkTo(String name) {
        if (name.equals(homeLink.cluster)) {
            links.put(name, homeLink);
        }
        return links.computeIfAbsent(name, _ -> {
            var link = new ClusterLink(this, config.forCluster(name));
            link.isRemoved = true; // until a table lists it
            return link;
        });
    }
}
