package lockstep.client;

import java.util.LinkedHashMap;
import java.util.Map;

/** Lets tasks in the event loop wait for an event, with a time limit. */
final class Signal {
    private final EventLoop loop;
    private final Map<Runnable, EventLoop.Timer> waiters = new LinkedHashMap<>();

    Signal(EventLoop loop) {
        this.loop = loop;
    }

    /** Runs a task once, after the next {@link #fire} or the timeout. */
    void await(long timeout, Runnable task) {
        var waiter = new Runnable() {
            @Override
            public void run() {
                waiters.remove(this);
                task.run();
            }
        };
        waiters.put(waiter, loop.schedule(timeout, waiter));
    }

    void fire() {
        waiters.forEach((waiter, timer) -> {
            timer.cancel();
            loop.defer(waiter);
        });
        waiters.clear();
    }
}
