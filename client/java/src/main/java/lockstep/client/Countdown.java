package lockstep.client;

/** An interval of validity. It also counts wall clock time, because the monotonic clock stops while the machine is suspended. */
record Countdown(long startNanos, long startWallMillis, long length) {
    static final Countdown EXPIRED = start(0);

    static Countdown start(long length) {
        return new Countdown(Clock.now(), System.currentTimeMillis(), length);
    }

    Countdown withLength(long newLength) {
        return new Countdown(startNanos, startWallMillis, newLength);
    }

    /** Returns the part of a server's hold time that is safe to use if each clock drifts by up to 1%. */
    Countdown withHoldTime(long serverNanos) {
        return withLength(serverNanos - serverNanos / 50);
    }

    long elapsed() {
        return Math.max(Clock.since(startNanos), (System.currentTimeMillis() - startWallMillis) * Clock.MILLISECOND);
    }

    long timeLeft() {
        return Math.max(length - elapsed(), 0);
    }
}
