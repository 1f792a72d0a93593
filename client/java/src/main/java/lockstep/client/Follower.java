package lockstep.client;

import java.util.function.Consumer;

/**
 * Applies a watch's events to a state, and reports that state only while it is known to be recent. A listing can come from a
 * node that lags behind, so nothing is reported from a listing until the watch is confirmed. One thread at a time may read it.
 */
final class Follower<T> implements AutoCloseable {
    /** What is being followed. */
    interface State<T> {
        /** After a {@code RESET} event, a listing replaces the state. */
        void apply(WatchEvent event);

        /** Returns what to report, or null if there is nothing new. */
        T takeReport();
    }

    private final ClientCore core;
    private final String path;
    private final MergedWatch watch;
    private final State<T> state;
    private boolean isListed;
    private boolean isConfirmed;
    private boolean wasConfirmed;

    Follower(ClientCore core, RoutingTable.Scope scope, boolean listsHolders, State<T> state) {
        this.core = core;
        this.path = scope.path();
        this.state = state;
        this.watch = MergedWatch.start(core, scope, listsHolders);
    }

    /** Returns the next report, or null at the deadline. The first confirmation may take longer, so that a zero wait can succeed. */
    T await(long deadline) throws InterruptedException {
        while (true) {
            WatchEvent event = watch.poll(deadline + (wasConfirmed ? 0 : Call.RESPONSE_ALLOWANCE) - Clock.now());
            T report = event == null ? null : apply(event);
            if (event == null || report != null) {
                return report;
            }
        }
    }

    /** Starts passing all reports to a listener. */
    Delivery<T> deliverTo(Consumer<? super T> listener) {
        var delivery = new Delivery<T>(core.listeners, path, this::pollNow, listener);
        watch.onReady = delivery::wake;
        delivery.wake();
        return delivery;
    }

    /** It is thread-safe. */
    @Override
    public void close() {
        watch.close();
    }

    private T pollNow() {
        for (WatchEvent event = watch.pollNow(); event != null; event = watch.pollNow()) {
            T report = apply(event);
            if (report != null) {
                return report;
            }
        }
        return null;
    }

    private T apply(WatchEvent event) {
        switch (event.kind()) {
            case RESET -> {
                isListed = false;
                isConfirmed = false;
            }
            case CURRENT -> isListed = true;
            case CONFIRMED -> isConfirmed = isListed;
            default -> { }
        }
        wasConfirmed |= isConfirmed;
        state.apply(event);
        return isConfirmed ? state.takeReport() : null;
    }
}
