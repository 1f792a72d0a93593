package lockstep.client;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/**
 * Campaigns in an election until it is closed, and again after losing leadership. It is thread-safe.
 *
 * <pre>{@code
 * LeaderLatch latch = client.leaderLatch("/elections/mailer", "10.0.0.7:8080");
 * latch.addListener(mailer);
 * latch.start();
 * }</pre>
 */
public final class LeaderLatch implements AutoCloseable {
    /** Calls alternate, one at a time, on the latch's own thread. Exceptions are logged. */
    public interface Listener {
        /**
         * Starts the leader's work on another thread, and returns. Use the grant for fencing, but do not close it.
         * If it throws, the latch steps down, and campaigns again after 2 seconds.
         */
        void onElected(Grant leadership);

        /** Stops the work. The lock is released after this returns, so no successor starts earlier unless the lock has expired. */
        void onDeposed();
    }

    private static final long RETRY_INTERVAL_MILLIS = 2000;

    private final Acquirer acquirer;
    private final LockRequest candidacy;
    private final Duration stopMargin;
    private final Thread campaigner = Threads.factory("latch").newThread(this::campaign);
    private final Object monitor = new Object();

    // Guarded by the monitor.
    private final List<Listener> listeners = new ArrayList<>();
    private boolean isStarted;
    private boolean isClosed;
    /** The campaigner is only interrupted while this is set, so that listeners never are. */
    private boolean isWaitingInQueue;
    private Grant leadership;
    private LockstepException failure;

    LeaderLatch(Acquirer acquirer, LockRequest candidacy, Duration stopMargin) {
        this.stopMargin = stopMargin;
        this.acquirer = acquirer;
        this.candidacy = candidacy;
    }

    /** Adds a listener. Throws {@link IllegalStateException} after {@link #start}, because it could miss an election. */
    public void addListener(Listener listener) {
        synchronized (monitor) {
            requireNew();
            listeners.add(Objects.requireNonNull(listener));
        }
    }

    /** Starts campaigning in the background. It can be called once. */
    public void start() {
        synchronized (monitor) {
            requireNew();
            isStarted = true;
            campaigner.start();
        }
    }

    /** Reports whether this process is the leader, without contacting the cluster. Check it before each step of the work. */
    public boolean hasLeadership() {
        return leadership().isPresent();
    }

    /** Returns the leader's grant while it is valid. Do not close it. */
    public Optional<Grant> leadership() {
        synchronized (monitor) {
            return isClosed ? Optional.empty() : Optional.ofNullable(leadership).filter(Grant::isValid);
        }
    }

    /** Waits until this process is the leader, without a limit. See {@link #await(Duration)}. */
    public Grant await() throws InterruptedException {
        return await(Duration.ofNanos(Clock.FOREVER)).orElseThrow();
    }

    /**
     * Waits until this process is the leader, and returns its grant, or nothing after the time limit.
     *
     * @throws LockstepException if the latch or client is closed, or the last campaign was rejected, as for a missing permission
     */
    public Optional<Grant> await(Duration limit) throws InterruptedException {
        long deadline = Clock.now() + Arguments.checkWait(limit);
        synchronized (monitor) {
            if (!isStarted && !isClosed) {
                throw new IllegalStateException("call start() first");
            }
            while (true) {
                Optional<Grant> grant = leadership();
                if (grant.isEmpty() && failure != null) {
                    throw Errors.copy(failure, "");
                }
                if (grant.isPresent() || Clock.now() >= deadline) {
                    return grant;
                }
                TimeUnit.NANOSECONDS.timedWait(monitor, deadline - Clock.now());
            }
        }
    }

    /**
     * Leaves the election. It waits up to the stop margin for {@link Listener#onDeposed} and the release, unless a listener
     * calls it or the thread is interrupted. The lock stays held until the listeners have returned.
     */
    @Override
    public void close() {
        synchronized (monitor) {
            isClosed = true;
            failure = new ClientClosedException("the leader latch is closed");
            monitor.notifyAll();
            if (isWaitingInQueue) {
                campaigner.interrupt();
            }
        }
        try {
            boolean mustWait = campaigner.isAlive() && !Thread.currentThread().equals(campaigner);
            if (mustWait && !campaigner.join(stopMargin)) { // a listener may be waiting for this thread
                Log.warnNow(candidacy.firstPath() + " may still be held, because a listener or the release has not finished", null);
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private void requireNew() {
        if (isStarted || isClosed) {
            throw new IllegalStateException("the leader latch was already started or closed: add listeners first, and start it once");
        }
    }

    private void campaign() {
        while (enterQueue()) {
            try {
                lead(awaitElection());
            } catch (InterruptedException closed) {
                // The next iteration sees that the latch is closed.
            } catch (ClientClosedException | InvalidRequestException permanent) {
                recordFailure(permanent);
                return;
            } catch (LockstepException error) {
                recordFailure(error);
                pause(RETRY_INTERVAL_MILLIS, () -> true);
            }
        }
    }

    private boolean enterQueue() {
        synchronized (monitor) {
            isWaitingInQueue = !isClosed;
            if (!isClosed) {
                failure = null;
            }
            return isWaitingInQueue;
        }
    }

    private Grant awaitElection() throws InterruptedException {
        try {
            return acquirer.acquire(candidacy, Clock.FOREVER, Acquirer.Kind.PATIENT_GRANT);
        } finally {
            synchronized (monitor) {
                isWaitingInQueue = false;
                Thread.interrupted();
            }
        }
    }

    private void lead(Grant grant) {
        boolean hasListenerFailed = false;
        try {
            grant.onLost(_ -> setLeadership(grant, null));
            setLeadership(null, grant);
            if (hasLeadership()) {
                hasListenerFailed = !notifyListeners(listener -> listener.onElected(grant));
                if (!hasListenerFailed) {
                    pause(Long.MAX_VALUE, grant::isValid);
                }
                setLeadership(grant, null);
                notifyListeners(Listener::onDeposed);
            }
        } finally {
            setLeadership(grant, null);
            var _ = grant.release();
        }
        if (hasListenerFailed) {
            pause(RETRY_INTERVAL_MILLIS, () -> true);
        }
    }

    private void setLeadership(Grant expected, Grant next) {
        synchronized (monitor) {
            if (leadership == expected) {
                leadership = next;
            }
            monitor.notifyAll();
        }
    }

    /** Waits while the latch is open and a condition holds. */
    private void pause(long millis, BooleanSupplier condition) {
        long deadline = Clock.now() + Math.min(TimeUnit.MILLISECONDS.toNanos(millis), Clock.FOREVER);
        synchronized (monitor) {
            while (!isClosed && condition.getAsBoolean() && Clock.now() < deadline) {
                try {
                    // A listener that closes the grant causes no notification.
                    TimeUnit.NANOSECONDS.timedWait(monitor, Math.min(deadline - Clock.now(), Clock.SECOND));
                } catch (InterruptedException ignored) {
                    // A listener has interrupted its thread. Only close() ends the campaign.
                }
            }
        }
    }

    private void recordFailure(LockstepException error) {
        if (!(error instanceof ClientClosedException)) {
            Log.warnNow("cannot campaign for " + error.getMessage(), null);
        }
        synchronized (monitor) {
            if (!isClosed) {
                failure = error;
            }
            monitor.notifyAll();
        }
    }

    /** Returns whether all of them succeeded. */
    private boolean notifyListeners(Consumer<Listener> event) {
        boolean hasFailed = false;
        for (Listener listener : listeners) {
            try {
                event.accept(listener);
            } catch (Throwable error) { // Kotlin, Groovy and Lombok code can throw checked exceptions
                hasFailed = true;
                Log.warnNow("a leadership listener for " + candidacy.firstPath() + " failed", error);
            }
        }
        return !hasFailed;
    }
}
