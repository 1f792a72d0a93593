package lockstep.client;

import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/** A local copy of a lock's value, from {@link LockstepClient#followValue}. It is thread-safe. */
public final class FollowedValue extends Subscription {
    /** The latest value. The latch opens when it is first set, or the subscription ends. */
    private record Copy(AtomicReference<LockValue> value, CountDownLatch ready) {}

    private final String path;
    private final long timeout;
    private final Copy copy;

    private FollowedValue(ClientCore core, String path, Copy copy, Follower<LockValue> follower, Delivery<LockValue> delivery) {
        super(core.loop, delivery, follower::close);
        this.path = path;
        this.timeout = core.timeout;
        this.copy = copy;
    }

    static FollowedValue start(ClientCore core, String path, Consumer<? super LockValue> listener) {
        var copy = new Copy(new AtomicReference<>(), new CountDownLatch(1));
        Follower<LockValue> follower = ValueState.follow(core, path);
        Delivery<LockValue> delivery = follower.deliverTo(value -> {
            copy.value().set(value);
            copy.ready().countDown();
            listener.accept(value);
        });
        var _ = delivery.ended.thenRun(copy.ready()::countDown);
        return new FollowedValue(core, path, copy, follower, delivery);
    }

    /**
     * Returns the value that the listener received last, without contacting the cluster. It only blocks until the first value
     * has arrived. During an outage, it returns the last known value.
     *
     * @throws UnavailableException if the first value does not arrive within the client's timeout
     * @throws LockstepException if the subscription has ended, as for a missing permission, so that the value is no longer updated
     */
    public LockValue current() throws InterruptedException {
        if (copy.value().get() == null && !copy.ready().await(timeout, TimeUnit.NANOSECONDS)) {
            throw new UnavailableException(path + ": the value has not arrived yet; check the endpoints and run `lockstep status`", "");
        }
        check();
        return copy.value().get();
    }
}
