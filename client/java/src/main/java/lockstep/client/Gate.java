package lockstep.client;

import java.time.Duration;

/**
 * Blocks callers while it is closed. It starts open, and stays closed until it is opened, even if the process that closed it
 * dies. It is thread-safe, and holds no resources.
 */
public final class Gate {
    private final LockstepClient client;
    private final String path;

    Gate(LockstepClient client, String path) {
        this.client = client;
        this.path = Arguments.checkPath(path);
    }

    /** Closes the gate, unless it is already closed. It fails like {@link LockstepClient#setValue(String, byte[])}. */
    public void close() throws InterruptedException {
        try {
            client.compareAndSetValue(path, 0, "closed");
        } catch (ValueChangedException alreadyClosed) {
            // Any value keeps the gate closed.
        }
    }

    /** Opens the gate for all current and future waiters. It fails like {@link LockstepClient#setValue(String, byte[])}. */
    public void open() throws InterruptedException {
        client.setValue(path, "");
    }

    /** Waits until the gate is open, even through outages. */
    public void await() throws InterruptedException {
        await(Duration.ofNanos(Clock.FOREVER));
    }

    /**
     * Waits until the gate is open, and returns false if the time limit passes first.
     *
     * @param limit how long to wait, or zero to check once. An outage or overload can add up to 5 seconds.
     */
    public boolean await(Duration limit) throws InterruptedException {
        long deadline = Clock.now() + Arguments.checkWait(limit);
        try (Follower<LockValue> follower = ValueState.follow(client.core, path)) {
            LockValue value = follower.await(deadline);
            while (value != null && value.version() != 0) {
                value = follower.await(deadline);
            }
            return value != null;
        }
    }
}
