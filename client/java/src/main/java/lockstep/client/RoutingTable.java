package lockstep.client;

import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.stream.Stream;

/**
 * Maps paths to the clusters of a federation. It is immutable, authoritative for its own cluster's ranges, and
 * only a hint for the rest. It mirrors the Go package api/routes.
 */
final class RoutingTable {
    /** A path, and whether its descendants are included. */
    record Scope(String path, boolean isRecursive) {}

    /** A namespace or "/", and a slot in it. */
    record Key(String prefix, int slot) {
        static Key of(String path) {
            String[] segments = path.split("/", 4);
            String segment = segments.length > 2 ? segments[2] : "";
            int open = segment.indexOf('{');
            int close = open < 0 ? -1 : segment.indexOf('}', open);
            String hashed = close > open + 1 ? segment.substring(open + 1, close) : segment;
            return new Key("/" + (segments.length > 1 ? segments[1] : ""), crc16(hashed) % 16_384 / 64);
        }
    }

    private record Route(String cluster, long version, boolean isIncoming) {}

    final String federation;
    final String cluster;
    final boolean isActive;
    final Map<String, Json> clusters = new LinkedHashMap<>();
    /** By prefix, and then by first slot. */
    private final Map<String, NavigableMap<Integer, Route>> routes = new HashMap<>();

    RoutingTable(Json message) {
        federation = message.text("federation");
        cluster = message.text("cluster");
        isActive = message.isTrue("active");
        for (Json entry : message.children("clusters")) {
            clusters.put(entry.text("name"), entry);
        }
        for (Json entry : message.children("routes")) {
            var route = new Route(entry.text("cluster"), entry.number("version"), entry.has("sourceCluster"));
            Json range = entry.child("range");
            routes.computeIfAbsent(range.text("prefix"), _ -> new TreeMap<>()).put((int) range.number("firstSlot"), route);
        }
    }

    /** Returns the table in a read's {@code readInfo}, or null if its cluster serves all paths. */
    static RoutingTable ofRead(Json readInfo) {
        return readInfo.has("routes") ? new RoutingTable(readInfo.child("routes")) : null;
    }

    /** Returns one key for each separately routed part of a scope. */
    static Set<Key> keysIn(Scope scope, List<RoutingTable> tables) {
        var keys = new LinkedHashSet<>(List.of(Key.of(scope.path())));
        for (RoutingTable table : scope.isRecursive() ? tables : List.<RoutingTable>of()) {
            table.routes.forEach((prefix, routesBySlot) -> {
                if (scope.path().equals("/") || scope.path().equals(prefix)) {
                    routesBySlot.keySet().forEach(slot -> keys.add(new Key(prefix, slot)));
                }
            });
        }
        return keys;
    }

    /** Reports whether listings with these tables cover every path in the scope exactly once. A null table covers all paths. */
    static boolean isCoveredExactlyOnce(Scope scope, List<RoutingTable> tables) {
        return keysIn(scope, tables.stream().filter(Objects::nonNull).toList()).stream()
                .allMatch(key -> tables.stream().filter(table -> table == null || table.isAuthoritativeFor(key)).count() == 1);
    }

    String clusterFor(Key key) {
        return lookUp(key).cluster();
    }

    boolean hasNamespaceMissingFrom(RoutingTable other) {
        return !other.routes.keySet().containsAll(routes.keySet());
    }

    boolean hasUpdatesSince(RoutingTable old) {
        for (Map.Entry<String, Json> entry : clusters.entrySet()) {
            Json before = old.clusters.getOrDefault(entry.getKey(), Json.object());
            if (Stream.of("epoch", "stateChanges", "addressRevision")
                    .anyMatch(count -> entry.getValue().number(count) > before.number(count))) {
                return true;
            }
        }
        return keysIn(new Scope("/", true), List.of(this, old)).stream().anyMatch(key -> lookUp(key).version() > old.lookUp(key).version());
    }

    private boolean isAuthoritativeFor(Key key) {
        Route route = lookUp(key);
        return isActive && route.cluster().equals(cluster) && !route.isIncoming();
    }

    private Route lookUp(Key key) {
        NavigableMap<Integer, Route> routesBySlot = routes.getOrDefault(key.prefix(), routes.get("/"));
        Map.Entry<Integer, Route> found = routesBySlot == null ? null : routesBySlot.floorEntry(key.slot());
        return found == null ? new Route(cluster, 0, false) : found.getValue();
    }

    /** CRC-16/XMODEM, as in Redis Cluster. The JDK does not have it. */
    private static int crc16(String text) {
        int crc = 0;
        for (byte b : text.getBytes(StandardCharsets.UTF_8)) {
            crc ^= (b & 0xff) << 8;
            for (int bit = 0; bit < 8; bit++) {
                crc = ((crc << 1) ^ ((crc & 0x8000) == 0 ? 0 : 0x1021)) & 0xffff;
            }
        }
        return crc;
    }
}
