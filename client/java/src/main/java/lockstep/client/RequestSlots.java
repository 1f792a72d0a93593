package lockstep.client;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;

/** Limits concurrent requests without blocking a thread. Slots are assigned in FIFO order. It is thread-safe. */
final class RequestSlots {
    private final Executor executor;
    private final Set<CompletableFuture<Void>> waiters = new LinkedHashSet<>();
    private int freeCount;

    RequestSlots(int capacity, Executor executor) {
        this.freeCount = capacity;
        this.executor = executor;
    }

    /** Returns a future that completes when the caller has a slot. The caller must always pass it to {@link #release}. */
    synchronized CompletableFuture<Void> acquire() {
        if (freeCount > 0) {
            freeCount--;
            return CompletableFuture.completedFuture(null);
        }
        var slot = new CompletableFuture<Void>();
        waiters.add(slot);
        return slot;
    }

    /** Releases a slot, or stops waiting for one. */
    synchronized void release(CompletableFuture<Void> slot) {
        if (waiters.remove(slot)) {
            return;
        }
        if (waiters.isEmpty()) {
            freeCount++;
        } else {
            CompletableFuture<Void> next = waiters.iterator().next();
            waiters.remove(next);
            next.completeAsync(() -> null, executor);
        }
    }
}
