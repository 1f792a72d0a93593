package lockstep.client;

import java.time.Duration;
import java.util.Objects;

/** The options of {@link Group#join(String, byte[], JoinOptions)}. It is immutable. */
public final class JoinOptions {
    private static final JoinOptions DEFAULTS = new JoinOptions(/* isStrict= */ false, null, 0, Duration.ZERO, null);

    final boolean isStrict;
    /** Null for the default limits. */
    final Duration wait;
    final int priority;
    final Duration lockDelay;
    /** It may be null. */
    final Membership.StatusListener statusListener;

    private JoinOptions(boolean isStrict, Duration wait, int priority, Duration lockDelay, Membership.StatusListener statusListener) {
        this.isStrict = isStrict;
        this.wait = wait;
        this.priority = priority;
        this.lockDelay = lockDelay;
        this.statusListener = statusListener;
    }

    /**
     * Returns the options of a member that survives outages, and rejoins if its session expires. Two processes can then use
     * the same name while the older one is disconnected.
     */
    public static JoinOptions defaults() {
        return DEFAULTS;
    }

    /**
     * Returns the options of a member whose name is never used by two processes at once. The membership ends when its
     * {@link Membership#grant} is lost. The member then withdraws, and keeps its name until it is closed.
     */
    public static JoinOptions strict() {
        return new JoinOptions(/* isStrict= */ true, null, 0, Duration.ZERO, null);
    }

    /** Limits the total wait for the name and for a frozen group. An outage or overload can add up to 5 seconds to each. */
    public JoinOptions withWait(Duration limit) {
        Arguments.checkWait(limit);
        return new JoinOptions(isStrict, limit, priority, lockDelay, statusListener);
    }

    /** Applies {@link LockRequest#withPriority} to the name. */
    public JoinOptions withPriority(int priority) {
        return new JoinOptions(isStrict, wait, LockRequest.checkPriority(priority), lockDelay, statusListener);
    }

    /** Applies {@link LockRequest#withLockDelay} to the name. */
    public JoinOptions withLockDelay(Duration delay) {
        LockRequest.checkLockDelay(delay);
        return new JoinOptions(isStrict, wait, priority, delay, statusListener);
    }

    /** Sets a listener for outages and rejoins. It is never called for a strict member. */
    public JoinOptions withStatusListener(Membership.StatusListener listener) {
        return new JoinOptions(isStrict, wait, priority, lockDelay, Objects.requireNonNull(listener));
    }
}
