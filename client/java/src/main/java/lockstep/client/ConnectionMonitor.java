package lockstep.client;

import java.lang.ref.WeakReference;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/** Checks the home cluster, from the first time that the state is needed. Its non-private methods are thread-safe and never block. */
final class ConnectionMonitor {
    /** A link in the history of states. Each listener follows the links at its own pace. */
    private record Transition(ConnectionState state, AtomicReference<Transition> next) {
        Transition(ConnectionState state) {
            this(state, new AtomicReference<>());
        }
    }

    private static final long TICK_INTERVAL = 250 * Clock.MILLISECOND;
    private static final long CHECK_INTERVAL = 2 * Clock.SECOND;
    private static final long DISCONNECT_AFTER = 3 * Clock.SECOND;

    /** Completes when the state becomes {@code CLOSED}. */
    final CompletableFuture<Void> stopped = new CompletableFuture<>();

    private final ClientCore core;
    private final ClusterLink link;
    /** The checks end when this is collected and the client is idle, so that they do not keep a connection open forever. */
    private final WeakReference<?> owner;
    private final Set<Delivery<ConnectionState>> deliveries = ConcurrentHashMap.newKeySet();
    /** Null until the checks start. It may lag behind the end of the history. */
    private final AtomicReference<Transition> latest = new AtomicReference<>();

    // Only the event loop uses these.
    /** Counted in ticks, to exclude pauses of this process. */
    private long sinceServed = CHECK_INTERVAL;
    private boolean isChecking;

    ConnectionMonitor(ClientCore core, Object owner) {
        this.core = core;
        this.link = core.router.homeLink;
        this.owner = new WeakReference<>(owner);
        var _ = core.closed.thenRun(this::stop);
    }

    ConnectionState state() {
        return lastTransition().state();
    }

    Subscription addListener(Consumer<? super ConnectionState> listener) {
        var cursor = new AtomicReference<>(new Transition(ConnectionState.CONNECTING, new AtomicReference<>(lastTransition())));
        var delivery = new Delivery<ConnectionState>(core.listeners, "the connection state", () -> takeNext(cursor), listener);
        deliveries.add(delivery);
        delivery.wake();
        return new Subscription(core.loop, delivery, () -> deliveries.remove(delivery));
    }

    private static ConnectionState takeNext(AtomicReference<Transition> cursor) {
        if (cursor.get().state() == ConnectionState.CLOSED) {
            throw new ClientClosedException();
        }
        Transition next = cursor.get().next().get();
        if (next == null) {
            return null;
        }
        cursor.set(next);
        return next.state();
    }

    private Transition lastTransition() {
        if (latest.get() == null && latest.compareAndSet(null, new Transition(guessState()))) {
            core.loop.post(this::tick);
        }
        Transition last = latest.get();
        while (last.next().get() != null) {
            last = last.next().get();
        }
        return last;
    }

    /** Uses the outcome of the client's other requests, because no check has been sent yet. */
    private ConnectionState guessState() {
        if (core.isClosing) {
            return ConnectionState.CLOSED;
        }
        if (link.breaker.isOpen()) {
            return ConnectionState.DISCONNECTED;
        }
        return link.hasServed ? ConnectionState.CONNECTED : ConnectionState.CONNECTING;
    }

    private void setState(ConnectionState state) {
        var transition = new Transition(state);
        for (Transition last = lastTransition(); last.state() != state && last.state() != ConnectionState.CLOSED; last = lastTransition()) {
            if (last.next().compareAndSet(null, transition)) {
                latest.set(transition);
                deliveries.forEach(Delivery::wake);
                return;
            }
        }
    }

    private void stop() {
        setState(ConnectionState.CLOSED);
        stopped.complete(null);
    }

    private void tick() {
        if (owner.refersTo(null) && deliveries.isEmpty() && core.isIdle()) {
            stop();
        }
        if (state() == ConnectionState.CLOSED) {
            return;
        }
        core.loop.schedule(TICK_INTERVAL, this::tick);
        if (sinceServed >= CHECK_INTERVAL + DISCONNECT_AFTER) {
            setState(ConnectionState.DISCONNECTED);
        }
        if (sinceServed >= CHECK_INTERVAL && !isChecking) {
            isChecking = true;
            link.callOnce(Json.of("listMembers", Json.object()), (_, error) -> handleCheck(error));
        }
        sinceServed += TICK_INTERVAL;
    }

    /** A quota rejection counts as served, as does a missing permission for the check itself. */
    private void handleCheck(LockstepException error) {
        isChecking = false;
        if (error instanceof UnavailableException && !Errors.isBusy(error)) {
            return;
        }
        boolean isRejected = error instanceof ConfigException || (error != null && error.reason().equals("unauthenticated"));
        sinceServed = 0;
        setState(isRejected ? ConnectionState.DISCONNECTED : ConnectionState.CONNECTED);
    }
}
