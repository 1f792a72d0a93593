package lockstep.client;

import com.google.gson.JsonObject;
import java.lang.ref.Reference;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Consumer;

/**
 * The locks from one request. They are renewed until {@link #close} is called, even if they are
 * reported as lost. A closed client renews them too, until the grant is garbage collected. Any thread
 * may use or close a grant.
 */
public final class Grant implements AutoCloseable {
    final Lease lease;
    private final Map<String, JsonObject> grantsByPath = new HashMap<>();

    Grant(Lease lease, JsonObject response) {
        this.lease = lease;
        grantsByPath.put(lease.path, response);
        Wire.children(response, "additionalGrants").forEach(grant -> grantsByPath.put(Wire.text(grant, "path"), grant));
    }

    /** Returns the first path of the request. */
    public String path() {
        return lease.path;
    }

    /** Returns the fencing token of {@link #path}, which is higher than that of any earlier grant of the lock. */
    public long token() {
        return token(lease.path);
    }

    /** Returns the fencing token of one of the paths. Throws {@link InvalidRequestException} for any other path. */
    public long token(String path) {
        return Wire.number(grantFor(path), "token");
    }

    /** Returns the floor of {@link #path}, which is the highest token that the protected resource should reject. */
    public long floor() {
        return floor(lease.path);
    }

    /** Returns the floor of one of the paths. Throws {@link InvalidRequestException} for any other path. */
    public long floor(String path) {
        return Wire.number(grantFor(path), "floor");
    }

    /** Reports whether the locks are safe to use, without contacting the cluster. Once false, it stays false. */
    public boolean isValid() {
        return lease.invalidReason() == null;
    }

    /** Throws {@link LockLostException} unless {@link #isValid} is true. */
    public void check() {
        LockLostException loss = lease.invalidReason();
        if (loss != null) {
            throw loss;
        }
    }

    /** Returns how long the grant stays valid without another renewal, or zero if it is invalid. */
    public Duration remaining() {
        return lease.remaining();
    }

    /** Calls a listener once if the locks are lost, even if that has already happened. It runs on its own thread and may block. */
    public void onLost(Consumer<LockLostException> listener) {
        lease.addLossListener(Objects.requireNonNull(listener));
    }

    /**
     * Releases the locks. It waits up to 5 seconds for the cluster (10 for several locks), even if the
     * thread is interrupted, and then continues in the background. Later calls do nothing. During an
     * outage, it cannot detect a forced release that happened after the last renewal.
     *
     * @throws LockLostException if the locks were lost, so that the work may have overlapped with another holder's
     */
    @Override
    public void close() {
        if (grantsByPath.size() > 1 && isValid()) {
            lease.queryForcedRelease(Route.RESPONSE_ALLOWANCE); // a release succeeds as long as any lock is left
        }
        Optional<LockLostException> loss = lease.release();
        Reference.reachabilityFence(this); // the JIT compiler must not let the grant be collected while its block runs
        if (loss.isPresent()) {
            throw loss.get();
        }
    }

    @Override
    public String toString() {
        return "Grant[" + path() + ", token " + token() + "]";
    }

    private JsonObject grantFor(String path) {
        if (!grantsByPath.containsKey(path)) {
            throw new InvalidRequestException(path + " is not one of this grant's paths: " + grantsByPath.keySet());
        }
        return grantsByPath.get(path);
    }
}
