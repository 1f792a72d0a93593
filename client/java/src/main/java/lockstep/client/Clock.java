package lockstep.client;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/** Monotonic time in nanoseconds. It starts at zero, so that sums of a few {@link #FOREVER} values cannot overflow. */
final class Clock {
    static final long MILLISECOND = 1_000_000;
    static final long SECOND = 1000 * MILLISECOND;
    static final long DAY = 86_400 * SECOND;
    /** A duration without a limit. */
    static final long FOREVER = 50 * 365 * DAY;
    /** The time of something that has not happened. */
    static final long NEVER = -FOREVER;

    private static final long ORIGIN = System.nanoTime();

    private Clock() {}

    static long now() {
        return System.nanoTime() - ORIGIN;
    }

    static long since(long time) {
        return now() - time;
    }

    /** Converts a duration, and caps its magnitude at {@link #FOREVER}. */
    static long toNanos(Duration duration) {
        return Math.clamp(TimeUnit.NANOSECONDS.convert(duration), -FOREVER, FOREVER);
    }

    /** Converts a duration, rounding up so that a TTL or period is never shortened. */
    static long toMillis(Duration duration) {
        return Math.ceilDiv(toNanos(duration), MILLISECOND);
    }
}
