package lockstep.client;

import java.util.concurrent.Callable;

/** A value that is slow to load, such as a DNS answer. It keeps the last good one, because its source may fail along with a node. */
final class Refreshed<T> {
    private final EventLoop loop;
    private final Callable<T> source;
    private final Signal finished;
    private T value;
    private Exception failure;
    private boolean isLoading;
    private long startedAt = Clock.NEVER;

    /** {@code source} runs in a worker thread, one call at a time. The initial value may be null. */
    Refreshed(EventLoop loop, T initial, Callable<T> source) {
        this.loop = loop;
        this.value = initial;
        this.source = source;
        this.finished = new Signal(loop);
    }

    /** Returns the last good value, or null. */
    T value() {
        return value;
    }

    /** Returns why the latest load has failed, or null. */
    Exception failure() {
        return failure;
    }

    /** Loads the value again, and runs a task when that has finished or has taken longer than {@code patience}. */
    void refreshThen(long patience, Runnable task) {
        refreshIfOlderThan(0);
        finished.await(value == null ? patience : patience - Clock.since(startedAt), task);
    }

    void refreshIfOlderThan(long age) {
        if (isLoading || Clock.since(startedAt) < age) {
            return;
        }
        isLoading = true;
        startedAt = Clock.now();
        loop.runBlocking(() -> {
            try {
                T loaded = source.call();
                loop.post(() -> finish(loaded, null));
            } catch (Exception error) {
                loop.post(() -> finish(value, error));
            }
        });
    }

    private void finish(T loaded, Exception error) {
        value = loaded;
        failure = error;
        isLoading = false;
        finished.fire();
    }
}
