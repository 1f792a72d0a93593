package lockstep.client;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/** An interval that starts at a clock reading. It is immutable. */
record Countdown(long startNanos, long startWallMillis, Duration length) {
    static final Duration FOREVER = Duration.ofDays(36_500);

    static Countdown start(Duration length) {
        return new Countdown(System.nanoTime(), System.currentTimeMillis(), min(length, FOREVER));
    }

    /** Starts a wait limit that the application chose. */
    static Countdown startWait(Duration wait) {
        if (wait.isNegative()) {
            throw new InvalidRequestException("the wait must not be negative, got " + wait);
        }
        return start(wait);
    }

    static Duration min(Duration a, Duration b) {
        return a.compareTo(b) <= 0 ? a : b;
    }

    Countdown withLength(Duration newLength) {
        return new Countdown(startNanos, startWallMillis, newLength);
    }

    Duration remaining() {
        return subtractElapsed(System.nanoTime() - startNanos);
    }

    /** Also counts wall clock time, because the monotonic clock stops while the machine is suspended. */
    Duration remainingOnBothClocks() {
        return min(remaining(), subtractElapsed(TimeUnit.MILLISECONDS.toNanos(System.currentTimeMillis() - startWallMillis)));
    }

    boolean isExpired() {
        return remaining().isZero();
    }

    /** Returns the remaining time as the API's waitMs field, a 32-bit number in which -1 means no limit. */
    long toWaitMillis() {
        long millis = remaining().plusNanos(999_999).toMillis();
        return millis > Integer.MAX_VALUE ? -1 : millis;
    }

    private Duration subtractElapsed(long nanos) {
        return Duration.ofNanos(Math.max(0, length.toNanos() - Math.max(0, nanos)));
    }
}
