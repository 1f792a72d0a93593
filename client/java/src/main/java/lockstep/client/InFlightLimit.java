package lockstep.client;

/**
 * Limits the requests in flight, like TCP's congestion window. A node pauses a socket after each request
 * that exceeds the quota, so a long pipeline would then delay a release by seconds.
 */
final class InFlightLimit {
    private static final int MIN = 2;
    private static final int INITIAL = 16;
    private static final int MAX = 64;
    private static final long RECOVERY_TIME = 5 * Clock.SECOND;

    private double limit = INITIAL;
    private long reducedAt = Clock.NEVER;

    int value() {
        return (int) limit;
    }

    /** Called when a request is rejected because the node is busy. */
    void reduce() {
        limit = Math.max(limit / 2, MIN);
        reducedAt = Clock.now();
    }

    /** Called when a request is decided while others are waiting for the limit. */
    void increase() {
        if (limit < MAX) {
            limit = Math.min(limit + (Clock.since(reducedAt) < RECOVERY_TIME ? 1 / limit : 1), MAX);
        }
    }
}
