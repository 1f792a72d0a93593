package lockstep.client;

/** Allows a burst of ten actions, and then one per second. It runs in the event loop. */
final class Budget {
    private long fullAt;

    boolean tryTake() {
        if (fullAt > Clock.now() + 9 * Clock.SECOND) {
            return false;
        }
        fullAt = Math.max(fullAt, Clock.now()) + Clock.SECOND;
        return true;
    }
}
