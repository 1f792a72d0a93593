package lockstep.client;

import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableSet;
import java.util.TreeSet;

/**
 * Keeps requests in call order, even if one must be retried. A call waits until the server
 * has queued or decided the earlier ones with the same path, except that shared calls pass each other. It runs in the event loop.
 */
final class SendOrder {
    private static final Comparator<Call> CALL_ORDER = (a, b) -> Long.compare(a.number, b.number);

    private record Entry(List<String> paths, boolean isShared) {}

    private record PathQueue(NavigableSet<Call> all, NavigableSet<Call> exclusive) {}

    private final Map<Call, Entry> entries = new HashMap<>();
    private final Map<String, PathQueue> queues = new HashMap<>();

    /** Does nothing if the call is already queued. */
    void enqueue(Call call, List<String> paths, boolean isShared) {
        if (entries.putIfAbsent(call, new Entry(paths, isShared)) != null) {
            return;
        }
        for (String path : paths) {
            PathQueue queue = queues.computeIfAbsent(path, _ -> new PathQueue(new TreeSet<>(CALL_ORDER), new TreeSet<>(CALL_ORDER)));
            queue.all().add(call);
            if (!isShared) {
                queue.exclusive().add(call);
            }
        }
    }

    void dequeue(Call call) {
        Entry entry = entries.remove(call);
        if (entry == null) {
            return;
        }
        for (String path : entry.paths()) {
            PathQueue queue = queues.get(path);
            queue.all().remove(call);
            if (queue.all().isEmpty()) {
                queues.remove(path);
                continue;
            }
            queue.all().first().wake();
            if (queue.exclusive().remove(call) && queue.exclusive().lower(call) == null) {
                wakeSharedCallsAfter(call, queue);
            }
        }
    }

    /** Returns an earlier call that this one must wait for, or null. */
    Call findBlocker(Call call) {
        Entry entry = entries.get(call);
        for (String path : entry == null ? List.<String>of() : entry.paths()) {
            NavigableSet<Call> rivals = entry.isShared() ? queues.get(path).exclusive() : queues.get(path).all();
            if (!rivals.isEmpty() && rivals.first().number < call.number) {
                return rivals.first();
            }
        }
        return null;
    }

    private static void wakeSharedCallsAfter(Call call, PathQueue queue) {
        for (Call next : queue.all().tailSet(call)) {
            if (queue.exclusive().contains(next)) {
                return;
            }
            next.wake();
        }
    }
}
