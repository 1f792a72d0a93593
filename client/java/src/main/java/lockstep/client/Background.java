package lockstep.client;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.Semaphore;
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
    private static final long CHECK_INTERVAL_MILLIS = 100;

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
        whenTimedOut(timeout, future, () -> future.completeExceptionally(error.get()));
        return future;
    }

    /** Runs an action unless a future completes in time. */
    void whenTimedOut(Duration timeout, CompletableFuture<?> future, Runnable action) {
        if (!future.isDone()) {
            Future<?> task = schedule(timeout, action);
            future.whenComplete((value, failure) -> task.cancel(false));
        }
    }

    /** Returns a future that completes after a delay, or as soon as {@code event} does. It never fails. */
    CompletableFuture<?> whenDoneOrAfter(CompletableFuture<?> event, Duration delay) {
        return failAfter(delay, event.copy(), () -> new UnavailableException("timed out", "")).exceptionally(error -> null);
    }

    /**
     * Waits for a future, and cancels it if the thread is interrupted or {@code check} throws. Unlike
     * the future's own methods, this does not make a ForkJoinPool add threads until it fails.
     */
    static <T> T await(CompletableFuture<T> future, Runnable check) throws InterruptedException {
        Semaphore done = signalWhenDone(future);
        try {
            while (!done.tryAcquire(CHECK_INTERVAL_MILLIS, TimeUnit.MILLISECONDS)) {
                check.run();
            }
        } finally {
            future.cancel(false);
        }
        return resultOf(future);
    }

    static <T> T awaitUninterruptibly(CompletableFuture<T> future) {
        signalWhenDone(future).acquireUninterruptibly();
        return resultOf(future);
    }

    /** Makes threads exit as soon as they are idle. */
    void stopIdleThreads() {
        workers.setKeepAliveTime(1, TimeUnit.MILLISECONDS);
        timer.setKeepAliveTime(20, TimeUnit.MILLISECONDS);
    }

    private static Semaphore signalWhenDone(CompletableFuture<?> future) {
        var done = new Semaphore(0);
        future.whenComplete((value, error) -> done.release());
        return done;
    }

    private static <T> T resultOf(CompletableFuture<T> completed) {
        try {
            return completed.join();
        } catch (CompletionException failed) {
            if (failed.getCause() instanceof LockstepException error) {
                error.fillInStackTrace(); // the background thread's stack is of no use to the application
                throw error;
            }
            throw failed;
        }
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
