package lockstep.client;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.LongSupplier;

/** The state of one lock request and its grants. Reentrant calls share it. Other threads may read its volatile fields. */
final class AcquireRecord {
    /** The fencing token and floor of one lock. */
    record Fence(long token, long floor) {}

    /** Why a grant is no longer safe to use. */
    record Loss(String detail, String reason) {}

    /** The calls that use it. The last one to stop releases it. */
    final List<Holding> users = new ArrayList<>(1);
    /** The grants that the server may still have, even if they are no longer safe to use. */
    final Set<Long> heldTokens = ConcurrentHashMap.newKeySet(1);
    final AtomicBoolean hasWarned = new AtomicBoolean();
    /** By path. It is replaced as a whole, so that a token always goes with its floor. */
    volatile Map<String, Fence> fences = Map.of();
    /** The time for which the session or lease is known to last. */
    volatile LongSupplier validity = () -> Clock.FOREVER;
    /** Null if there is no hold limit. */
    volatile Countdown hold;
    /** Set if the server has ended a grant or is revoking it. */
    volatile Loss loss;
    /** Set if at least one of the grants has ended. */
    volatile boolean isEnded;

    volatile LockRequest request;
    boolean isRevoked;
    /** The Revoker message of the event that revoked a grant, or null if there was none or it was missed. */
    Json revoker;
    long ownerId;
    /** Zero until the request is sent. */
    long sequence;
    boolean isQueued;
    /** No more grants will arrive. If some are missing and there is no error, the request should be sent again. */
    boolean isSettled;
    boolean isConverting;
    LockstepException error;
    /** Continues a release that is waiting for the outcome of a request. */
    Runnable pendingRelease;

    AcquireRecord(Holding user, LockRequest request) {
        this.request = request;
        users.add(user);
    }

    boolean hasAllGrants() {
        return fences.size() == request.locks.size();
    }

    long holdTimeLeft() {
        Countdown limit = hold;
        return limit == null ? Clock.FOREVER : limit.timeLeft();
    }

    long timeLeft() {
        long left = Math.min(validity.getAsLong(), holdTimeLeft());
        return isEnded ? 0 : left; // in this order, because a loss is applied before the heartbeat that follows it
    }

    /** Adds or replaces the grant of one path, and returns its token. */
    long addGrant(Json grant) {
        var updated = new LinkedHashMap<>(fences);
        long token = grant.number("token");
        updated.put(grant.text("path"), new Fence(token, grant.number("floor")));
        fences = updated;
        heldTokens.add(token);
        return token;
    }

    void settle(LockstepException failure) {
        if (!isSettled) {
            isSettled = true;
            error = failure;
            notifyChanged();
        }
    }

    void markRevoked(String detail) {
        isRevoked = true;
        if (loss == null) {
            loss = new Loss(detail, "revoked");
        }
        notifyChanged();
    }

    void markEnded(String detail, String reason) {
        if (loss == null) {
            loss = new Loss(detail, reason);
        }
        isEnded = true;
        notifyChanged();
    }

    void notifyChanged() {
        for (Holding user : users) {
            user.wake();
        }
        if (pendingRelease != null) {
            pendingRelease.run();
        }
    }
}
