package lockstep.client;

import java.util.function.Consumer;

/** Detects cluster outages. It opens only when both requests and health probes fail. It runs in the event loop. */
final class CircuitBreaker {
    private static final long TICK_INTERVAL = 250 * Clock.MILLISECOND;
    private static final long PROBE_AFTER = Clock.SECOND;
    /** Longer than an election, but shorter than the time limit of a call that does not wait. */
    private static final long OPEN_AFTER = 2750 * Clock.MILLISECOND;
    private static final long NOT_STALLED = -1;

    private final EventLoop loop;
    private final Consumer<Consumer<Boolean>> probe;
    /** Counted in ticks, to exclude pauses of this process. Only the event loop writes it. */
    private volatile long stalledFor = NOT_STALLED;
    private boolean isTicking;
    private boolean isProbing;

    /** {@code probe} reports whether the cluster is available. */
    CircuitBreaker(EventLoop loop, Consumer<Consumer<Boolean>> probe) {
        this.loop = loop;
        this.probe = probe;
    }

    /** It is thread-safe. */
    boolean isOpen() {
        return stalledFor >= OPEN_AFTER;
    }

    /** Reports whether a request has failed or stalled since the last success. */
    boolean isStalled() {
        return stalledFor != NOT_STALLED;
    }

    void recordSuccess() {
        if (isStalled()) {
            stalledFor = NOT_STALLED;
        }
    }

    /** Records that a request has failed, or has been pending for some time. */
    void recordStall(long pendingFor) {
        if (!isStalled()) {
            stalledFor = Math.min(pendingFor, PROBE_AFTER);
        }
        if (!isTicking) {
            isTicking = true;
            loop.schedule(TICK_INTERVAL, this::tick);
        }
    }

    private void tick() {
        isTicking = isStalled();
        if (!isTicking) {
            return;
        }
        long total = stalledFor + TICK_INTERVAL;
        stalledFor = total;
        loop.schedule(TICK_INTERVAL, this::tick);
        if (total >= PROBE_AFTER && !isProbing) {
            isProbing = true;
            probe.accept(isAvailable -> {
                isProbing = false;
                if (isAvailable) {
                    recordSuccess();
                }
            });
        }
    }
}
