package lockstep.client;

import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableSet;
import java.util.TreeSet;

/**
 * Keeps requests in call order, because a node runs those of one socket concurrently. A call waits until the server
 * has queued or decided the earlier ones with the same key, except that shared calls pass each other. It runs in the event loop.
 */
final class SendOrder {
    private static final Comparator<Call> CALL_ORDER = (a, b) -> Long.compare(a.number, b.number);

    private record Entry(List<String> keys, boolean isShared) {}

    private record KeyQueue(NavigableSet<Call> all, NavigableSet<Call> exclusive) {}

    private final Map<Call, Entry> entries = new HashMap<>();
    private final Map<String, KeyQueue> queues = new HashMap<>();

    /** Does nothing if the call is already queued. */
    void enqueue(Call call, List<String> keys, boolean isShared) {
        if (entries.putIfAbsent(call, new Entry(keys, isShared)) != null) {
            return;
        }
        for (String key : keys) {
            KeyQueue queue = queues.computeIfAbsent(key, _ -> new KeyQueue(new TreeSet<>(CALL_ORDER), new TreeSet<>(CALL_ORDER)));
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
        for (String key : entry.keys()) {
            KeyQueue queue = queues.get(key);
            if (queue == null || !queue.all().remove(call)) {
                continue; // the request names a key twice
            }
            if (queue.all().isEmpty()) {
                queues.remove(key);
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
        for (String key : entry == null ? List.<String>of() : entry.keys()) {
            NavigableSet<Call> rivals = entry.isShared() ? queues.get(key).exclusive() : queues.get(key).all();
            if (!rivals.isEmpty() && rivals.first().number < call.number) {
                return rivals.first();
            }
        }
        return null;
    }

    private static void wakeSharedCallsAfter(Call call, KeyQueue queue) {
        for (Call next : queue.all().tailSet(call)) {
            if (queue.exclusive().contains(next)) {
                return;
            }
            next.wake();
        }
    }
}
