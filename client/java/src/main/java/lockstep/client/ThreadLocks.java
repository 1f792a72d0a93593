package lockstep.client;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.SequencedSet;
import java.util.concurrent.locks.Lock;

/** The locks that only one thread can release: its {@link Lock} objects, and those of the {@code runOnce} jobs that it is running. */
final class ThreadLocks {
    /** A grant, and the number of times that the thread has locked it in each mode. */
    static final class Hold {
        final Grant grant;
        int writeCount;
        int readCount;

        Hold(Grant grant) {
            this.grant = grant;
        }
    }

    final Map<String, Hold> holdsByPath = new HashMap<>();
    final List<Grant> jobGrants = new ArrayList<>();
    /** The event loop's view of the holds. It does not lead to the grants, which must be collectable when the thread has ended. */
    final SequencedSet<Holding> nesting = new LinkedHashSet<>();

    boolean isEmpty() {
        return holdsByPath.isEmpty() && jobGrants.isEmpty();
    }

    /** Explains why a request would wait for this thread forever, or returns null. A {@link Lock} nests in the thread's others. */
    String findConflict(LockRequest request, Holding outer, boolean isLock) {
        for (Grant job : jobGrants) {
            if (blocks(job, request, outer)) {
                return "this call would wait for the lock of its own job, " + job.path() + ": use acquire() and within() with its grant";
            }
        }
        for (Hold hold : isLock ? List.<Hold>of() : holdsByPath.values()) {
            if (blocks(hold.grant, request, outer)) {
                return "this call would wait for its own thread's lock " + hold.grant.path() + ": pass that lock's grant to within()";
            }
        }
        return null;
    }

    private static boolean blocks(Grant held, LockRequest request, Holding outer) {
        return (outer == null || outer.owner != held.holding.owner) && held.holding.record.request.conflictsWith(request);
    }
}
