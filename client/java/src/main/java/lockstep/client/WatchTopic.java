package lockstep.client;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** Equal watches that share one watch on the server. Each has received at least the events up to {@link #position}. */
final class WatchTopic {
    final long number;
    final RoutingTable.Scope scope;
    final Set<ClusterWatch> watches = new LinkedHashSet<>();
    Position position;
    boolean needsListing;

    private final Map<String, WatchEvent> listedByPath = new LinkedHashMap<>();
    private final List<Long> holderTokens = new ArrayList<>();

    /** Starts after a position, or with a listing if that is null. */
    WatchTopic(long number, RoutingTable.Scope scope, Position start) {
        this.number = number;
        this.scope = scope;
        this.needsListing = start == null;
        this.position = needsListing ? Position.START : start;
    }

    Json buildRequest() {
        Json start = Json.of("watch", number).put("prefix", scope.path()).put("exact", !scope.isRecursive());
        return Json.of("start", needsListing ? start.put("withListing", true) : start.put("afterPosition", position.toJson()));
    }

    void addPage(Json page, String epoch) {
        for (Json lock : page.children("locks")) { // a lock with many holders has several records
            long token = lock.has("holders") ? lock.children("holders").getFirst().number("token") : 0;
            listedByPath.putIfAbsent(lock.text("path"),
                    new WatchEvent(WatchEvent.Kind.LISTED, lock.text("path"), token, LockValue.parse(lock), ""));
            if (!scope.isRecursive()) {
                lock.children("holders").forEach(holder -> holderTokens.add(holder.number("token")));
            }
        }
        if (page.isTrue("more")) {
            return;
        }
        var listing = new ClusterWatch.Listing(
                List.copyOf(listedByPath.values()), List.copyOf(holderTokens), RoutingTable.ofRead(page.child("readInfo")));
        listedByPath.clear();
        holderTokens.clear();
        needsListing = false;
        position = Position.parse(page.child("readInfo").child("position"));
        watches.forEach(watch -> watch.setListing(listing, position, epoch));
    }

    void addEvents(Json batch) {
        List<Json> messages = batch.children("events");
        List<Position> positions = messages.stream().map(message -> Position.parse(message.child("position"))).toList();
        List<WatchEvent> events = messages.stream().map(WatchEvent::parse).toList();
        position = position.max(Position.parse(batch.child("throughPosition")));
        for (ClusterWatch watch : List.copyOf(watches)) {
            int seenCount = 0;
            while (seenCount < events.size() && !positions.get(seenCount).isAfter(watch.resumeAfter)) {
                seenCount++;
            }
            watch.resumeAfter = watch.resumeAfter.max(position);
            if (seenCount < events.size()) {
                watch.push(events.subList(seenCount, events.size()));
            }
        }
    }
}
