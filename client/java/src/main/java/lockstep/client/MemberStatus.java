package lockstep.client;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.Consumer;

/** Tells the application and the log when a member is away or back. It runs in the event loop. */
final class MemberStatus {
    private final ClientCore core;
    private final String path;
    private final Queue<Consumer<Membership.StatusListener>> notifications = new ConcurrentLinkedQueue<>();
    /** Null if there is no listener. */
    private final Delivery<Consumer<Membership.StatusListener>> delivery;
    /** Null unless the member is away. */
    private String lastReason;

    MemberStatus(ClientCore core, String path, Membership.StatusListener listener) {
        this.core = core;
        this.path = path;
        this.delivery = listener == null ? null : new Delivery<>(core.listeners, path, notifications::poll, call -> call.accept(listener));
    }

    void reportAway(LockstepException cause) {
        if (!cause.reason().equals(lastReason) && core.warningBudget.tryTake()) {
            core.log.warn("member " + path + " may be missing from its group, and keeps trying: " + cause.getMessage());
        }
        if (lastReason == null) {
            notifyListener(listener -> listener.onAway(Errors.copy(cause, "")));
        }
        lastReason = cause.reason();
    }

    void reportBack() {
        if (lastReason != null) {
            lastReason = null;
            notifyListener(Membership.StatusListener::onBack);
        }
    }

    private void notifyListener(Consumer<Membership.StatusListener> notification) {
        if (delivery != null) {
            notifications.add(notification);
            delivery.wake();
        }
    }
}
