package lockstep.client;

import java.io.IOException;
import java.nio.channels.SelectableChannel;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.util.ArrayDeque;
import java.util.NavigableSet;
import java.util.Queue;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.LinkedTransferQueue;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/**
 * The thread that owns a client's sockets and protocol state. It never blocks and never runs application
 * code. Only {@link #post} and {@link #runListener} are thread-safe.
 */
final class EventLoop {
    /** A scheduled task. */
    final class Timer implements Comparable<Timer> {
        private final long dueAt;
        private final long number = timerCount++;
        private final Runnable task;

        private Timer(long dueAt, Runnable task) {
            this.dueAt = dueAt;
            this.task = task;
        }

        void cancel() {
            timers.remove(this);
        }

        @Override
        public int compareTo(Timer other) {
            return dueAt != other.dueAt ? Long.compare(dueAt, other.dueAt) : Long.compare(number, other.number);
        }
    }

    /** Keeps a flood of calls from starving the sockets. */
    private static final int MAX_POSTED_TASKS_PER_POLL = 1024;

    private final Selector selector;
    private final Queue<Runnable> postedTasks = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean isPolling = new AtomicBoolean();
    private final Queue<Runnable> deferredTasks = new ArrayDeque<>();
    private final Queue<Runnable> flushes = new ArrayDeque<>();
    private final NavigableSet<Timer> timers = new TreeSet<>();
    /** Idle threads exit by themselves, so the pools need no shutdown. */
    private final ThreadPoolExecutor workers =
            new ThreadPoolExecutor(0, Integer.MAX_VALUE, 1, TimeUnit.SECONDS, new SynchronousQueue<>(), Threads.factory("worker"));
    private final ThreadPoolExecutor dispatcher =
            new ThreadPoolExecutor(0, 1, 1, TimeUnit.SECONDS, new LinkedTransferQueue<>(), Threads.factory("dispatcher"));
    private long timerCount;
    private boolean isStopped;

    EventLoop() {
        try {
            selector = Selector.open();
        } catch (IOException error) {
            throw new UnavailableException("cannot start the client: " + error, "");
        }
    }

    /** Starts the thread. {@code onExit} receives the error that crashed it, or null. */
    void start(Consumer<Throwable> onExit) {
        Threads.factory("loop").newThread(() -> {
            Throwable crash = null;
            try (selector) {
                try {
                    run();
                } finally {
                    for (SelectionKey key : selector.keys()) {
                        key.channel().close();
                    }
                }
            } catch (IOException | RuntimeException | Error error) {
                crash = error;
            }
            onExit.accept(crash);
        }).start();
    }

    void stop() {
        isStopped = true;
    }

    /** Runs a task from another thread. It takes no mutex, which a virtual thread that is not being scheduled could hold up. */
    void post(Runnable task) {
        postedTasks.add(task);
        if (isPolling.get() && isPolling.compareAndSet(true, false)) {
            selector.wakeup();
        }
    }

    /** Runs a task that may block, such as a DNS lookup, in another thread. */
    void runBlocking(Runnable task) {
        workers.execute(task);
    }

    /** Runs application code on its own thread. A dispatcher starts that, because thousands of locks can be lost at once. */
    void runListener(Runnable listener) {
        dispatcher.execute(() -> {
            try {
                workers.execute(listener);
            } catch (OutOfMemoryError noMoreThreads) {
                listener.run(); // a late notification is better than none
            }
        });
    }

    /** Runs a task after the current one, and after the messages that have already been received. */
    void defer(Runnable task) {
        deferredTasks.add(task);
    }

    /** Runs a task when there is nothing else to do, so that one write carries all pending requests. */
    void flushBeforePoll(Runnable flush) {
        flushes.add(flush);
    }

    Timer schedule(long delay, Runnable task) {
        var timer = new Timer(Clock.now() + delay, task);
        timers.add(timer);
        return timer;
    }

    SelectionKey register(SelectableChannel channel, int operations, Runnable onReady) throws IOException {
        return channel.register(selector, operations, onReady);
    }

    private void run() throws IOException {
        Consumer<SelectionKey> handleReady = key -> ((Runnable) key.attachment()).run();
        while (!isStopped) {
            // Sockets come before timers, so that a pause of this process does not look like a timeout.
            poll(handleReady);
            runDeferredTasks();
            long now = Clock.now();
            while (!timers.isEmpty() && timers.first().dueAt <= now) {
                timers.removeFirst().task.run();
            }
            for (int i = 0; i < MAX_POSTED_TASKS_PER_POLL && !postedTasks.isEmpty(); i++) {
                postedTasks.remove().run();
            }
            runDeferredTasks();
            while (!flushes.isEmpty()) {
                flushes.remove().run();
                runDeferredTasks();
            }
        }
    }

    private void poll(Consumer<SelectionKey> handleReady) throws IOException {
        Thread.interrupted(); // a selector would return at once, forever
        long timeout = timers.isEmpty() ? Clock.DAY : timers.first().dueAt - Clock.now();
        isPolling.set(true); // before the check, so that either this thread or the one that posts sees the other
        if (timeout <= 0 || !postedTasks.isEmpty()) {
            selector.selectNow();
        } else {
            selector.select(Math.ceilDiv(timeout, Clock.MILLISECOND));
        }
        isPolling.set(false);
        selector.selectedKeys().forEach(handleReady);
        selector.selectedKeys().clear();
    }

    private void runDeferredTasks() {
        while (!deferredTasks.isEmpty()) {
            deferredTasks.remove().run();
        }
    }
}
