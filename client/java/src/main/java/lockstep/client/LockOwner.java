package lockstep.client;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.SequencedSet;

/**
 * The calls that the server treats as one party. It never makes an owner wait for itself, so they must be
 * strictly nested: only the innermost can be waiting, or get a child. It runs in the event loop.
 */
final class LockOwner {
    final long id;
    /** Outermost first. */
    private final SequencedSet<Holding> calls = new LinkedHashSet<>();
    private final SequencedSet<Holding> lostCalls = new LinkedHashSet<>();
    private final Map<String, AcquireRecord> recordsByPath = new HashMap<>();
    /** Has an entry for each release or withdrawal in flight. */
    private final List<ClusterLink> releasingLinks = new ArrayList<>();

    LockOwner(Holding outermost) {
        id = outermost.number;
        calls.add(outermost);
    }

    /** Adds a call, or returns why it cannot be nested in {@code outer}. */
    LockstepException tryNest(Holding call, Holding outer) {
        LockLostException loss = outer.lossError();
        if (loss != null) {
            return loss;
        }
        if (!calls.contains(outer)) {
            return new InvalidRequestException("the outer grant " + outer.subject() + " was released");
        }
        if (!isInnermost(outer)) {
            return newSecondChildError(outer);
        }
        if (!lostCalls.isEmpty()) {
            return lostCalls.getFirst().lossError();
        }
        calls.add(call);
        return null;
    }

    void addGrant(Holding call) {
        if (call instanceof SessionLock) {
            call.request.paths.forEach(path -> recordsByPath.put(path, call.record));
        }
    }

    void remove(Holding call) {
        calls.remove(call);
        lostCalls.remove(call);
        if (call.record.users.size() == 1) {
            call.record.request.paths.forEach(path -> recordsByPath.remove(path, call.record));
        }
    }

    /** Fails the waiting call, because the work cannot stop while it waits, and deadlock detection ignores revoked grants. */
    void handleLoss(Holding lost, LockLostException loss) {
        lostCalls.add(lost);
        calls.getLast().fail(loss);
    }

    boolean isInnermost(Holding call) {
        return !calls.isEmpty() && calls.getLast().equals(call);
    }

    boolean hasOnly(Holding call) {
        return calls.size() == 1 && calls.contains(call);
    }

    /** Returns the record that holds a path, or null. */
    AcquireRecord findRecord(String path) {
        return recordsByPath.get(path);
    }

    /** Returns the adopted lease that the other calls are nested in, or null. On the server, it is a separate owner. */
    Holding findLease() {
        return calls.getFirst() instanceof AdoptedLease lease ? lease : null;
    }

    /** Returns a call that holds a lock in another cluster, or null. */
    Holding findHolderOutside(ClusterLink link) {
        return calls.stream().filter(call -> call.isOpen() && call.target.link != link).findFirst().orElse(null);
    }

    /** A request must wait for these, or the server could treat it as a reentry of a grant that is about to be released. */
    boolean isReleasingIn(ClusterLink link) {
        return releasingLinks.contains(link);
    }

    void startRelease(ClusterLink link) {
        releasingLinks.add(link);
    }

    void finishRelease(ClusterLink link) {
        releasingLinks.remove(link);
        if (!calls.isEmpty()) {
            calls.getLast().wake();
        }
    }

    private RejectedException newSecondChildError(Holding outer) {
        Holding child = calls.stream().dropWhile(call -> !call.equals(outer)).skip(1).findFirst().orElseThrow();
        String advice = child.lossError() != null ? "that lock was lost, so close its grant first"
                : "acquire both in one request with and(), nest this call in the inner grant, or omit within() to make it independent";
        return new RejectedException(
                "the outer grant " + outer.subject() + " already has a nested call, for " + child.subject() + ": " + advice,
                "second_child");
    }
}
