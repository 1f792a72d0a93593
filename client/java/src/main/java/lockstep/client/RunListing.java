package lockstep.client;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.Iterator;
import java.util.List;
import java.util.function.BooleanSupplier;

/** Lists the runs under a prefix in every cluster, and starts again if the routing tables disagree. It runs in the event loop. */
final class RunListing {
    private final Router router;
    private final RoutingTable.Scope scope;
    private final BooleanSupplier isWanted;
    private final Reply reply;
    private final List<Json> runs = new ArrayList<>();
    /** One for each cluster that has been listed. An element is null if its cluster serves all paths. */
    private final List<RoutingTable> tables = new ArrayList<>();
    private Iterator<ClusterLink> remainingLinks;
    private int tries;

    /** The reply's body has the field {@code runs}. */
    RunListing(Router router, String prefix, BooleanSupplier isWanted, Reply reply) {
        this.router = router;
        this.scope = new RoutingTable.Scope(prefix, /* isRecursive= */ true);
        this.isWanted = isWanted;
        this.reply = reply;
    }

    void start() {
        runs.clear();
        tables.clear();
        remainingLinks = router.linksFor(scope).iterator();
        listNextCluster();
    }

    private void listNextCluster() {
        if (remainingLinks.hasNext()) {
            readPage(remainingLinks.next(), Json.object(), null);
        } else if (RoutingTable.isCoveredExactlyOnce(scope, tables)) {
            runs.sort(Comparator.comparing(run -> run.text("path")));
            reply.accept(Json.of("runList", Json.of("runs", runs)), null);
        } else {
            tables.forEach(router::adoptIfNamespaceIsNew);
            restart();
        }
    }

    /** {@code firstRoutes} is the table that came with the first page, or null for that page itself. */
    private void readPage(ClusterLink link, Json after, String firstRoutes) {
        BooleanSupplier isStillOwner = () -> router.linksFor(scope).contains(link);
        Json request = Json.of("listRuns", after.with("prefix", scope.path()));
        link.call(request, () -> isWanted.getAsBoolean() && isStillOwner.getAsBoolean(), (response, error) -> {
            if (error == null) {
                addPage(link, response.body(), firstRoutes);
            } else if (Errors.isMove(error)) {
                router.fetchTable(link, /* replace= */ true, _ -> restart());
            } else if (isStillOwner.getAsBoolean() || !isWanted.getAsBoolean()) {
                reply.accept(null, error);
            } else {
                restart();
            }
        });
    }

    private void addPage(ClusterLink link, Json page, String firstRoutes) {
        String routes = page.child("readInfo").child("routes").toString();
        if (firstRoutes != null && !firstRoutes.equals(routes)) {
            restart();
            return;
        }
        runs.addAll(page.children("runs"));
        if (page.isTrue("more")) {
            readPage(link, Json.of("afterPath", runs.getLast().text("path")).put("afterId", runs.getLast().text("id")), routes);
            return;
        }
        tables.add(RoutingTable.ofRead(page.child("readInfo")));
        if (tables.getLast() != null) {
            router.adoptIfNewer(tables.getLast(), /* replace= */ false);
        }
        listNextCluster();
    }

    private void restart() {
        tries++;
        router.backOff(tries, this::start);
    }
}
