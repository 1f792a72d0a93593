package lockstep.client;

import java.util.Objects;
import java.util.function.Consumer;

/**
 * A registered listener. Its calls are in order and one at a time, on threads that the client's listeners share. Its exceptions
 * are logged. A subscription continues through outages until it or its client is closed, or the cluster rejects it.
 */
public sealed class Subscription implements AutoCloseable permits FollowedValue {
    private final EventLoop loop;
    private final Delivery<?> delivery;
    private final Runnable closeSource;

    Subscription(EventLoop loop, Delivery<?> delivery, Runnable closeSource) {
        this.loop = loop;
        this.delivery = delivery;
        this.closeSource = closeSource;
    }

    /** Reports whether the listener still receives changes. Once false, it stays false. */
    public final boolean isActive() {
        return !delivery.ended.isDone();
    }

    /** Throws the error that ended the subscription, such as {@link DeniedException}, unless {@link #isActive} is true. */
    public final void check() {
        if (!isActive()) {
            LockstepException error = delivery.ended.resultNow();
            throw error == null ? new ClientClosedException("the subscription is closed") : Errors.copy(error, "");
        }
    }

    /**
     * Calls a listener once if the cluster rejects the subscription or the client is closed, even if that has already happened.
     * It runs on its own thread and may block. {@link #close} does not call it.
     */
    public final void onEnded(Consumer<LockstepException> listener) {
        Objects.requireNonNull(listener);
        var _ = delivery.ended.thenAccept(error -> {
            if (error != null) {
                loop.runListener(() -> Log.runLogged("an onEnded listener", () -> listener.accept(Errors.copy(error, ""))));
            }
        });
    }

    /** Removes the listener, without waiting for a call that is in progress. Any thread may call it, including the listener. */
    @Override
    public final void close() {
        delivery.cancel();
        closeSource.run();
    }
}
