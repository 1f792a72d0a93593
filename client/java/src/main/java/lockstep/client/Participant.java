package lockstep.client;

import java.time.Duration;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.TimeUnit;

/** A participant that has entered a {@link DoubleBarrier}. Call {@link #leave} after the work, and always close it. It is thread-safe. */
public final class Participant implements AutoCloseable {
    /** Reports when the participants of one round have left. Those of the next round do not count. */
    private static final class Departures implements Follower.State<Boolean> {
        private final HolderTokens holders = new HolderTokens();
        private final Set<Long> remaining;
        private boolean hasNewListing;

        Departures(Set<Long> tokensAtOpening) {
            remaining = new HashSet<>(tokensAtOpening);
        }

        @Override
        public void apply(WatchEvent event) {
            holders.apply(event);
            hasNewListing |= event.kind() == WatchEvent.Kind.RESET;
            if (event.kind() == WatchEvent.Kind.GRANT_ENDED) {
                remaining.remove(event.token());
            }
        }

        @Override
        public Boolean takeReport() {
            if (hasNewListing) {
                hasNewListing = false;
                remaining.retainAll(holders.tokens);
            }
            return remaining.isEmpty() ? true : null;
        }
    }

    private final ClientCore core;
    private final Grant grant;
    private final BarrierRound round;

    Participant(ClientCore core, Grant grant, BarrierRound round) {
        this.core = core;
        this.grant = grant;
        this.round = round;
    }

    /** Returns the participant's grant. Once it is lost, the others may stop waiting for this participant. Do not close it. */
    public Grant grant() {
        return grant;
    }

    /** Leaves the barrier, and waits until the other participants have left or died, even through outages. */
    public void leave() throws InterruptedException {
        leave(Duration.ofNanos(Clock.FOREVER));
    }

    /**
     * Like {@link #leave()}, but returns false if the time limit passes first. The caller has left either way, and can call it again.
     *
     * @param limit how long to wait for the others. An outage or overload can add up to 5 seconds.
     */
    public boolean leave(Duration limit) throws InterruptedException {
        long deadline = Clock.now() + Arguments.checkWait(limit);
        close();
        // The participants take turns watching. One that has no time left still checks once.
        boolean hasTurn = round.watcherLock.tryLock(deadline - Clock.now(), TimeUnit.NANOSECONDS);
        try {
            if (!round.haveAllLeft && watchDepartures(deadline)) {
                round.haveAllLeft = true;
            }
            return round.haveAllLeft;
        } finally {
            if (hasTurn) {
                round.watcherLock.unlock();
            }
        }
    }

    private boolean watchDepartures(long deadline) throws InterruptedException {
        var scope = new RoutingTable.Scope(grant.path(), /* isRecursive= */ false);
        try (var follower = new Follower<>(core, scope, /* listsHolders= */ true, new Departures(round.tokens))) {
            return follower.await(deadline) != null;
        }
    }

    /** Leaves the barrier without waiting for the others, who cannot tell that from a finished task. It does not report a loss. */
    @Override
    public void close() {
        var _ = grant.release();
    }
}
