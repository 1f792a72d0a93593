package lockstep.client;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;

/**
 * The client's daemon threads. The timer only runs tasks that never block. Network I/O, logging and
 * application callbacks use a pool that grows on demand, so that none of them can delay a renewal.
 */
final class Background {
    private static final AtomicInteger THREAD_COUNT = new AtomicInteger();

    // Idle threads exit by themselves. The executors are never shut down, because a grant can outlive its client.
    final ThreadPoolExecutor workers =
            new ThreadPoolExecutor(0, Integer.MAX_VALUE, 10, TimeUnit.SECONDS, new SynchronousQueue<>(), threadFactory("worker"));
    private final ScheduledThreadPoolExecutor timer = new ScheduledThreadPoolExecutor(1, threadFactory("timer"));

    Background() {
        timer.setRemoveOnCancelPolicy(true);
        timer.setKeepAliveTime(10, TimeUnit.SECONDS);
        timer.allowCoreThreadTimeOut(true);
    }

    Future<?> schedule(Duration delay, Runnable task) {
        return timer.schedule(task, delay.toNanos(), TimeUnit.NANOSECONDS);
    }

    /** Fails a future unless it completes in time. The JDK's orTimeout shares its one thread with the application. */
    <T> CompletableFuture<T> failAfter(Duration timeout, CompletableFuture<T> future, Supplier<LockstepException> error) {
        Future<?> task = schedule(timeout, () -> future.completeExceptionally(error.get()));
        future.whenComplete((value, failure) -> task.cancel(false));
        return future;
    }

    /** Waits for a future even if the thread is interrupted, and returns whether it has completed. */
    boolean awaitUninterruptibly(CompletableFuture<?> future, Duration timeout) {
        failAfter(timeout, future.copy(), () -> new UnavailableException("timed out", "")).exceptionally(error -> null).join();
        return future.isDone();
    }

    /** Makes threads exit as soon as they are idle. */
    void stopIdleThreads() {
        workers.setKeepAliveTime(1, TimeUnit.MILLISECONDS);
        timer.setKeepAliveTime(20, TimeUnit.MILLISECONDS);
    }

    private static ThreadFactory threadFactory(String role) {
        ClassLoader loader = Thread.currentThread().getContextClassLoader();
        return task -> {
            String name = "lockstep-" + role + "-" + THREAD_COUNT.incrementAndGet();
            Thread thread = new Thread(null, task, name, 0, /* inheritThreadLocals= */ false);
            thread.setDaemon(true);
            thread.setContextClassLoader(loader);
            return thread;
        };
    }
}
