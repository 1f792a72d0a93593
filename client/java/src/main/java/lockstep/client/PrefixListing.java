package lockstep.client;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.Iterator;
import java.util.List;
import java.util.function.BooleanSupplier;

/** Lists runs or locks under a prefix in every cluster, and starts again if the routing tables disagree. It runs in the event loop. */
final class PrefixListing {
    /** What to list. */
    enum Kind {
        RUNS("listRuns", "runs"), LOCKS("listLocks", "locks");

        private final String method;
        private final String field;

        Kind(String method, String field) {
            this.method = method;
            this.field = field;
        }
    }

    private final Router router;
    private final Kind kind;
    private final RoutingTable.Scope scope;
    private final BooleanSupplier isWanted;
    private final Reply reply;
    private final List<Json> items = new ArrayList<>();
    /** One for each cluster that has been listed. An element is null if its cluster serves all paths. */
    private final List<RoutingTable> tables = new ArrayList<>();
    private Iterator<ClusterLink> remainingLinks;
    private int tries;

    private PrefixListing(Router router, Kind kind, String prefix, BooleanSupplier isWanted, Reply reply) {
        this.router = router;
        this.kind = kind;
        this.scope = new RoutingTable.Scope(prefix, /* isRecursive= */ true);
        this.isWanted = isWanted;
        this.reply = reply;
    }

    /** Returns the items, sorted by path. Called in the application's thread. */
    static List<Json> list(ClientCore core, Kind kind, String prefix) throws InterruptedException {
        RequestCall.Work work = (call, reply) -> new PrefixListing(core.router, kind, prefix, call::isWanted, reply).start();
        return new RequestCall(core, Arguments.checkPath(prefix), work).send().children("items");
    }

    private void start() {
        items.clear();
        tables.clear();
        remainingLinks = router.linksFor(scope).iterator();
        listNextCluster();
    }

    private void listNextCluster() {
        if (remainingLinks.hasNext()) {
            readPage(remainingLinks.next(), Json.object(), null);
        } else if (RoutingTable.isCoveredExactlyOnce(scope, tables)) {
            items.sort(Comparator.comparing(item -> item.text("path")));
            reply.accept(Json.of("list", Json.of("items", items)), null);
        } else {
            tables.forEach(router::adoptIfNamespaceIsNew);
            restart();
        }
    }

    /** {@code firstRoutes} is the table that came with the first page, or null for that page itself. */
    private void readPage(ClusterLink link, Json after, String firstRoutes) {
        BooleanSupplier isStillOwner = () -> router.linksFor(scope).contains(link);
        Json request = Json.of(kind.method, after.with("prefix", scope.path()));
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
        items.addAll(page.children(kind.field));
        if (page.isTrue("more")) {
            Json after = Json.of("afterPath", items.getLast().text("path"));
            readPage(link, kind == Kind.RUNS ? after.put("afterId", items.getLast().text("id")) : after, routes);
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
