package lockstep.client;

import java.util.Set;
import java.util.concurrent.locks.ReentrantLock;

/** One opening of a double barrier. The participants in a client share it. */
final class BarrierRound {
    /** Stands in for a round that a gap in the watch may have hidden. */
    static final BarrierRound UNKNOWN = new BarrierRound(Set.of());

    /** The holders at the opening. */
    final Set<Long> tokens;
    /** Held by the one participant that is watching the departures. */
    final ReentrantLock watcherLock = new ReentrantLock();
    volatile boolean haveAllLeft;

    BarrierRound(Set<Long> tokens) {
        this.tokens = Set.copyOf(tokens);
    }
}
