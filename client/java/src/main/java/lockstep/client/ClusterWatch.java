package lockstep.client;

import java.util.ArrayDeque;
import java.util.List;
import java.util.Queue;

/** A watch on one cluster. It leaves the stream while its buffer is full, so that it cannot block others. It runs in the event loop. */
final class ClusterWatch {
    /** The table is null if the cluster serves all paths. A recursive watch has no holder tokens. */
    record Listing(List<WatchEvent> locks, List<Long> holderTokens, RoutingTable table) {}

    private static final int MAX_BUFFERED_EVENTS = 4096;

    final WatchStream stream;
    final RoutingTable.Scope scope;
    final Queue<WatchEvent> events = new ArrayDeque<>();
    /** Null until it has arrived. */
    Listing listing;
    Position resumeAfter = Position.START;
    String epoch = "";
    boolean isUnconfirmed;
    /** Ends the watch. After an {@link UnavailableException}, a new one can start with a listing. */
    LockstepException error;

    private final Runnable onChange;
    private long confirmedAt = Clock.NEVER;

    ClusterWatch(WatchStream stream, RoutingTable.Scope scope, Runnable onChange) {
        this.stream = stream;
        this.scope = scope;
        this.onChange = onChange;
    }

    void setListing(Listing received, Position position, String currentEpoch) {
        listing = received;
        resumeAfter = position;
        epoch = currentEpoch;
        events.clear(); // these are only reports about the connection
        onChange.run();
    }

    void forgetListedLocks() {
        listing = new Listing(List.of(), List.of(), listing.table());
    }

    /** Adds events. The caller must first update {@link #resumeAfter}. */
    void push(List<WatchEvent> received) {
        events.addAll(received);
        if (events.size() >= MAX_BUFFERED_EVENTS) {
            stream.remove(this);
        }
        onChange.run();
    }

    void reportConfirmation(boolean isConfirmed) {
        if (isConfirmed && (isUnconfirmed || Clock.since(confirmedAt) > Clock.SECOND)) { // every reconnect has one
            confirmedAt = Clock.now();
            push(List.of(WatchEvent.status(WatchEvent.Kind.CONFIRMED, scope.path(), "")));
        } else if (!isConfirmed && !isUnconfirmed) {
            push(List.of(WatchEvent.status(WatchEvent.Kind.UNCONFIRMED, scope.path(), "")));
        }
        isUnconfirmed = !isConfirmed;
    }

    void fail(LockstepException failure) {
        error = failure;
        stream.remove(this);
        onChange.run();
    }
}
