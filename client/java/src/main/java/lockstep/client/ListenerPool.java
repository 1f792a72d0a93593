package lockstep.client;

import java.util.concurrent.LinkedTransferQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Runs the listeners of subscriptions on a few shared threads, and adds threads while all of them are blocked. */
final class ListenerPool {
    private static final int MIN_THREADS = 4;
    private static final int MAX_THREADS = 256;

    /** Idle threads exit by themselves, so it needs no shutdown. */
    @SuppressWarnings("ErroneousThreadPoolConstructorChecker") // resize() raises the core size
    private final ThreadPoolExecutor pool =
            new ThreadPoolExecutor(MIN_THREADS, MAX_THREADS, 1, TimeUnit.SECONDS, new LinkedTransferQueue<>(), Threads.factory("listener"));
    private Runnable oldestAtLastTick;

    ListenerPool() {
        pool.allowCoreThreadTimeOut(true);
    }

    /** It is thread-safe. */
    void execute(Runnable task) {
        pool.execute(task);
    }

    /** Called in the event loop a few times per second. */
    void resize() {
        Runnable oldest = pool.getQueue().peek();
        int size = pool.getCorePoolSize();
        int newSize = size;
        if (oldest == null) {
            newSize = MIN_THREADS;
        } else if (oldest.equals(oldestAtLastTick)) {
            newSize = Math.min(2 * size, MAX_THREADS);
        }
        oldestAtLastTick = oldest;
        if (newSize != size) {
            try {
                pool.setCorePoolSize(newSize);
            } catch (OutOfMemoryError noMoreThreads) {
                // The listeners wait for the threads that exist.
            }
        }
    }
}
