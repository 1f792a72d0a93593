package lockstep.client;

import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;

/** The cluster that a call goes to. It changes when the call's path moves. It runs in the event loop. */
final class RouteTarget {
    /** Sends a request to one cluster. If it gives up because of {@code isWantedHere}, it must have had no effect. */
    interface Attempt {
        void send(ClusterLink link, BooleanSupplier isWantedHere, Reply reply);
    }

    ClusterLink link;
    /** The rejection that has paused the call, or null. */
    LockstepException rejection;

    private final Router router;
    private final String path;
    private boolean wasRedirected;
    private int backoffCount;

    RouteTarget(Router router, String path) {
        this.router = router;
        this.path = path;
        this.link = router.linkFor(path);
    }

    ClusterLink resolveLink() {
        ClusterLink owner = router.linkFor(path);
        owner.progressAt = Math.max(owner.progressAt, link.progressAt); // time spent on the old cluster is not an outage
        link = owner;
        return owner;
    }

    boolean isOutdated() {
        return router.linkFor(path) != link;
    }

    UnavailableException newUnavailableError() {
        if (rejection == null || link.breaker.isStalled()) {
            return link.newOutageError();
        }
        String unserved = "no cluster is currently serving the path: if this persists, run `lockstep status`";
        return new UnavailableException(rejection.reason().equals("moving") ? rejection.getMessage() : unserved, "moving");
    }

    /** Runs {@code retry} when the call should be sent again. Two clusters may briefly redirect to each other as a move completes. */
    void followMove(LockstepException moveError, Runnable retry) {
        boolean isFirstRedirect = !wasRedirected;
        wasRedirected = moveError.reason().equals("moved");
        link.progressAt = Clock.now(); // a move is not an outage
        Runnable decide = () -> {
            if (wasRedirected && isFirstRedirect && isOutdated()) {
                retry.run();
                return;
            }
            rejection = moveError;
            backoffCount++;
            if (backoffCount > 2) { // the cluster may have lost its table
                router.refreshFromOthers(link);
            }
            router.backOff(backoffCount, retry);
        };
        if (wasRedirected) {
            link.log.debug(path + " has moved: " + moveError.getMessage());
        }
        if (wasRedirected && !isOutdated()) {
            router.fetchTable(link, /* replace= */ true, _ -> decide.run());
        } else {
            router.loop.defer(decide);
        }
    }

    /**
     * Sends a request, and follows moves. If it {@code isPinned}, a request that may have reached a cluster is only
     * rerouted when that cluster rejects it, because no other cluster can deduplicate a retry.
     */
    void call(Attempt attempt, BooleanSupplier isWanted, boolean isPinned, Reply reply) {
        if (!isWanted.getAsBoolean()) {
            reply.accept(null, newUnavailableError());
            return;
        }
        var isRerouted = new AtomicBoolean();
        BooleanSupplier isWantedHere = () -> {
            isRerouted.set(isOutdated() && !(isPinned && link.nodes.hasConnected()));
            return isWanted.getAsBoolean() && !isRerouted.get();
        };
        attempt.send(resolveLink(), isWantedHere, (response, error) -> {
            if (error != null && Errors.isMove(error)) {
                followMove(error, () -> call(attempt, isWanted, isPinned, reply));
            } else if (error != null && isRerouted.get()) {
                call(attempt, isWanted, isPinned, reply);
            } else {
                reply.accept(response, error);
            }
        });
    }
}
