package lockstep.client;

import java.time.Duration;
import java.util.function.Function;

/**
 * A stream of changes, which resumes after outages. One thread at a time may read it, and any thread may close it.
 * A slow reader never delays other watches, and misses nothing without a {@link WatchEvent.Kind#RESET}.
 *
 * @param <T> the type of its items
 */
public final class Watch<T> implements AutoCloseable {
    /** The options of {@link LockstepClient#watch}. */
    public enum Option {
        /** Includes the path's descendants. */
        RECURSIVE,
        /** Adds a {@code CONFIRMED} event about every 3 seconds while up to date, and an {@code UNCONFIRMED} one in an outage. */
        CONFIRM,
    }

    private final MergedWatch source;
    /** Returns null for events that are not items. */
    private final Function<WatchEvent, T> select;

    Watch(MergedWatch source, Function<WatchEvent, T> select) {
        this.source = source;
        this.select = select;
    }

    /**
     * Waits for the next item.
     *
     * @throws ClientClosedException if the watch or its client is closed
     * @throws RejectedException if the server has ended the watch, as for an invalid path or a missing permission
     */
    public T take() throws InterruptedException {
        return poll(Duration.ofNanos(Clock.FOREVER));
    }

    /** Like {@link #take}, but returns null after a time limit. */
    public T poll(Duration limit) throws InterruptedException {
        long deadline = Clock.now() + Arguments.checkWait(limit);
        while (true) {
            WatchEvent event = source.poll(deadline - Clock.now());
            T item = event == null ? null : select.apply(event);
            if (event == null || item != null) {
                return item;
            }
        }
    }

    /** Stops the watch, drops its buffered items, and wakes its reader. */
    @Override
    public void close() {
        source.close();
    }
}
