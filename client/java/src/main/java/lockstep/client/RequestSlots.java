package lockstep.client;

import java.util.ArrayDeque;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Queue;
import java.util.SequencedMap;
import java.util.function.IntSupplier;

/** Limits concurrent requests. Kinds of requests take turns, so that a backlog of one cannot starve the others. */
final class RequestSlots {
    private final EventLoop loop;
    private final IntSupplier capacity;
    private final SequencedMap<String, Queue<Runnable>> waitersByKind = new LinkedHashMap<>();
    private int usedCount;

    RequestSlots(EventLoop loop, IntSupplier capacity) {
        this.loop = loop;
        this.capacity = capacity;
    }

    /** Runs a task when it has a slot, which it must {@link #release}. */
    void acquire(String kind, Runnable task) {
        if (!hasWaiters() && usedCount < capacity.getAsInt()) {
            usedCount++;
            task.run();
        } else {
            waitersByKind.computeIfAbsent(kind, _ -> new ArrayDeque<>()).add(task);
        }
    }

    void release() {
        usedCount--;
        while (hasWaiters() && usedCount < capacity.getAsInt()) {
            Map.Entry<String, Queue<Runnable>> next = waitersByKind.pollFirstEntry();
            usedCount++;
            loop.defer(next.getValue().remove());
            if (!next.getValue().isEmpty()) {
                waitersByKind.putLast(next.getKey(), next.getValue());
            }
        }
    }

    boolean hasWaiters() {
        return !waitersByKind.isEmpty();
    }

    boolean isIdle() {
        return usedCount == 0;
    }
}
