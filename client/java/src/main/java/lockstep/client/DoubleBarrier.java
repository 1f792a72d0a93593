package lockstep.client;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/**
 * Lets a number of participants start and finish a task together. Each holds a shared lock. If one dies before the barrier
 * opens, another must take its place. If it dies afterward, the others do not wait for it. It is thread-safe.
 *
 * <pre>{@code
 * try (Participant participant = client.doubleBarrier("/batches/7", 3).enter()) {
 *     process();
 *     participant.leave(); // an exception skips this wait
 * }
 * }</pre>
 */
public final class DoubleBarrier {
    private static final long MOVE_RETRY_INTERVAL = 100 * Clock.MILLISECOND;

    private final ClientCore core;
    private final Acquirer acquirer;
    private final RoutingTable.Scope scope;
    private final int count;

    DoubleBarrier(ClientCore core, Acquirer acquirer, String path, int count) {
        if (count < 1) {
            throw new InvalidRequestException(path + ": the participant count must be at least 1, got " + count);
        }
        this.core = core;
        this.acquirer = acquirer;
        this.scope = new RoutingTable.Scope(Arguments.checkPath(path), /* isRecursive= */ false);
        this.count = count;
    }

    /** Enters the barrier without a wait limit. See {@link #enter(Duration)}. */
    public Participant enter() throws InterruptedException {
        return enter(Duration.ofNanos(Clock.FOREVER));
    }

    /**
     * Waits until enough participants have arrived, including the caller. A call that throws holds nothing.
     *
     * @param wait how long to wait for the others. An outage or overload can add up to 5 seconds.
     * @throws NotAcquiredException if they did not arrive in time
     * @throws LockLostException if the caller lost its lock while it was waiting
     * @throws UnavailableException with the reason {@code compacted} if the client missed events, and cannot tell if the barrier opened
     */
    public Participant enter(Duration wait) throws InterruptedException {
        long deadline = Clock.now() + Arguments.checkWait(wait);
        while (true) {
            BarrierArrivals.Waiter waiter = BarrierArrivals.addWaiter(core, new BarrierArrivals.Key(scope, count));
            try (waiter) {
                return enterOnce(waiter, deadline);
            } catch (RejectedException rejected) {
                if (!Errors.isMove(rejected)) {
                    throw rejected;
                }
                waiter.unshare(); // it may be watching the old cluster
                if (Clock.now() >= deadline) {
                    throw new NotAcquiredException(rejected.getMessage(), "moving");
                }
            }
            TimeUnit.NANOSECONDS.sleep(MOVE_RETRY_INTERVAL);
        }
    }

    /** The listing comes before the request, and from the same cluster, so that the last arrival cannot be missed. */
    private Participant enterOnce(BarrierArrivals.Waiter waiter, long deadline) throws InterruptedException {
        if (!waiter.awaitListing(Math.min(deadline + Call.RESPONSE_ALLOWANCE, Clock.now() + core.timeout))) {
            throw new UnavailableException(scope.path() + ": the cluster is unavailable; run `lockstep status`", "");
        }
        Grant grant = acquirer.acquire(LockRequest.shared(scope.path()), Math.max(deadline - Clock.now(), 0), Acquirer.Kind.BARRIER);
        try {
            BarrierRound round = waiter.awaitRound(grant, deadline);
            if (round == null) {
                String arrivals = waiter.holderCount() + " of " + count + " participants";
                throw new NotAcquiredException(scope.path() + ": timed out with " + arrivals + " at the barrier", "timed_out");
            }
            if (round == BarrierRound.UNKNOWN) {
                throw new UnavailableException(scope.path() + ": events were missed, so the barrier may already have opened", "compacted");
            }
            grant.check();
            return new Participant(core, grant, round);
        } catch (InterruptedException | RuntimeException failure) {
            var _ = grant.release();
            throw failure;
        }
    }
}
