package lockstep.client;

import java.util.concurrent.locks.LockSupport;

/** An event that one application thread waits for. Unlike a future, it never makes a ForkJoinPool add threads. */
final class Latch {
    private volatile boolean isSet;
    private volatile Thread waiter;

    void set() {
        isSet = true;
        LockSupport.unpark(waiter);
    }

    boolean isSet() {
        return isSet;
    }

    void await() throws InterruptedException {
        waiter = Thread.currentThread();
        try {
            while (!isSet) {
                if (Thread.interrupted()) {
                    throw new InterruptedException();
                }
                LockSupport.park(this);
            }
        } finally {
            waiter = null;
        }
    }

    /** Returns false after the timeout. The thread keeps its interrupt status. */
    boolean awaitUninterruptibly(long timeout) {
        long deadline = Clock.now() + timeout;
        boolean wasInterrupted = false;
        waiter = Thread.currentThread();
        while (!isSet && Clock.now() < deadline) {
            wasInterrupted |= Thread.interrupted();
            LockSupport.parkNanos(this, deadline - Clock.now());
        }
        waiter = null;
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
        return isSet;
    }
}
