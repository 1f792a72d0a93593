package lockstep.client;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Passes a source's items to a listener, in order and one at a time. It only uses a thread while there are items. It is thread-safe. */
final class Delivery<T> {
    /** Lets other listeners use the thread. */
    private static final int MAX_ITEMS_PER_TURN = 64;

    /** Completes with the error that ended the delivery, or with null if it was canceled. */
    final CompletableFuture<LockstepException> ended = new CompletableFuture<>();

    private final ListenerPool pool;
    private final String description;
    private final Supplier<T> source;
    private final Consumer<? super T> listener;
    /** It is zero unless a turn is queued or running. */
    private final AtomicInteger wakeCount = new AtomicInteger();

    /** The source never blocks. It returns null if no item is ready, and throws {@link LockstepException} if it has ended. */
    Delivery(ListenerPool pool, String subject, Supplier<T> source, Consumer<? super T> listener) {
        this.pool = pool;
        this.description = "the listener for " + subject;
        this.source = source;
        this.listener = listener;
    }

    /** Reports that the source may have items. */
    void wake() {
        if (wakeCount.getAndIncrement() == 0) {
            pool.execute(this::runTurn);
        }
    }

    void cancel() {
        ended.complete(null);
    }

    private void runTurn() {
        int wakesAtStart = wakeCount.get();
        if (!deliverItems() || !wakeCount.compareAndSet(wakesAtStart, 0)) {
            pool.execute(this::runTurn);
        }
    }

    /** Returns false if the source may have more. */
    private boolean deliverItems() {
        for (int i = 0; i < MAX_ITEMS_PER_TURN; i++) {
            T item = pollSource();
            if (item == null || ended.isDone()) {
                return true;
            }
            Log.runLogged(description, () -> listener.accept(item));
            Thread.interrupted(); // a listener's interrupt must not affect its next call
        }
        return false;
    }

    private T pollSource() {
        try {
            return ended.isDone() ? null : source.get();
        } catch (LockstepException error) {
            if (ended.complete(error) && !(error instanceof ClientClosedException)) {
                Log.warnNow("stopped following " + error.getMessage(), null);
            }
            return null;
        }
    }
}
