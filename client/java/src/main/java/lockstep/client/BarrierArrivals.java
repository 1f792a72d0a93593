package lockstep.client;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/**
 * One watch for all of a client's participants that are entering the same barrier. With a watch each, n participants would handle
 * n² events. It tracks the round of every holder, because a participant may only learn its token after the barrier has opened.
 * It is thread-safe.
 */
final class BarrierArrivals {
    record Key(RoutingTable.Scope scope, int count) {}

    /** One participant's use of the watch. */
    final class Waiter implements AutoCloseable {
        private final Semaphore wakeups = new Semaphore(0);
        private long token;
        private BarrierRound round;
        private volatile LockstepException loss;

        /** Returns false at the deadline. */
        boolean awaitListing(long deadline) throws InterruptedException {
            return await(() -> holders.isListed, deadline);
        }

        /** Returns null at the deadline. The grant's own event may take longer, so that a zero wait can succeed. */
        BarrierRound awaitRound(Grant grant, long deadline) throws InterruptedException {
            grant.onLost(error -> {
                loss = error;
                wakeups.release();
            });
            synchronized (shared) {
                token = grant.token();
                waitersByToken.put(token, this);
            }
            if (await(() -> holders.tokens.contains(token), deadline + Call.RESPONSE_ALLOWANCE)) {
                await(this::findRound, deadline);
            }
            return round;
        }

        int holderCount() {
            synchronized (shared) {
                return holders.tokens.size();
            }
        }

        /** Makes later participants start a new watch. */
        void unshare() {
            synchronized (shared) {
                shared.remove(key, BarrierArrivals.this);
            }
        }

        @Override
        public void close() {
            synchronized (shared) {
                waitersByToken.remove(token);
                if (waiters.remove(this) && waiters.isEmpty()) {
                    unshare();
                    watch.close();
                }
            }
        }

        private boolean findRound() {
            round = roundsByToken.get(token);
            return round != null;
        }

        private boolean await(BooleanSupplier isReady, long deadline) throws InterruptedException {
            do {
                synchronized (shared) {
                    if (isReady.getAsBoolean()) {
                        return true;
                    }
                    if (watchError != null) {
                        throw Errors.copy(watchError, "");
                    }
                }
                if (loss != null) {
                    throw Errors.copy(loss, "");
                }
            } while (wakeups.tryAcquire(deadline - Clock.now(), TimeUnit.NANOSECONDS));
            return false;
        }
    }

    /** Its monitor guards all mutable state. */
    private final Map<Key, BarrierArrivals> shared;
    private final Key key;
    private final MergedWatch watch;
    private final HolderTokens holders = new HolderTokens();
    private final Map<Long, BarrierRound> roundsByToken = new HashMap<>();
    /** The holders that have no round yet. */
    private Set<Long> waitingTokens = new HashSet<>();
    private final Set<Waiter> waiters = new HashSet<>();
    private final Map<Long, Waiter> waitersByToken = new HashMap<>();
    private boolean wasListed;
    private LockstepException watchError;

    private BarrierArrivals(ClientCore core, Key key) {
        this.shared = core.barrierArrivals;
        this.key = key;
        this.watch = MergedWatch.start(core, key.scope(), /* listsHolders= */ true);
    }

    /** Joins the running watch, or starts one. */
    static Waiter addWaiter(ClientCore core, Key key) {
        synchronized (core.barrierArrivals) {
            BarrierArrivals arrivals = core.barrierArrivals.computeIfAbsent(key, _ -> new BarrierArrivals(core, key));
            Waiter waiter = arrivals.new Waiter();
            arrivals.waiters.add(waiter);
            arrivals.watch.onReady = arrivals::applyReadyEvents;
            arrivals.applyReadyEvents();
            return waiter;
        }
    }

    private void applyReadyEvents() {
        synchronized (shared) {
            try {
                for (WatchEvent event = watch.pollNow(); event != null; event = watch.pollNow()) {
                    apply(event);
                }
            } catch (LockstepException error) {
                watchError = error;
                shared.remove(key, this);
                wakeAll();
            }
        }
    }

    private void apply(WatchEvent event) {
        holders.apply(event);
        switch (event.kind()) {
            case CURRENT -> applyListing();
            case GRANTED -> {
                waitingTokens.add(event.token());
                Waiter waiter = waitersByToken.get(event.token());
                if (waiter != null) {
                    waiter.wakeups.release();
                }
            }
            case GRANT_ENDED -> {
                waitingTokens.remove(event.token());
                roundsByToken.remove(event.token());
            }
            default -> { }
        }
        if (holders.isListed && !waitingTokens.isEmpty() && holders.tokens.size() >= key.count()) {
            startRound(new BarrierRound(holders.tokens));
        }
    }

    private void applyListing() {
        roundsByToken.keySet().retainAll(holders.tokens);
        waitingTokens.removeIf(token -> !holders.tokens.contains(token) || roundsByToken.containsKey(token));
        if (wasListed) { // a gap before a participant's own arrival hides nothing from it
            startRound(BarrierRound.UNKNOWN);
        }
        wasListed = true;
        wakeAll();
    }

    private void startRound(BarrierRound round) {
        waitingTokens.forEach(token -> roundsByToken.put(token, round));
        waitingTokens = new HashSet<>();
        wakeAll();
    }

    private void wakeAll() {
        waiters.forEach(waiter -> waiter.wakeups.release());
    }
}
