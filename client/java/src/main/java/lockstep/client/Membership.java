package lockstep.client;

import java.lang.ref.Reference;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/** This process's membership in a {@link Group}. When it ends, stop the work and close it. It is thread-safe. */
public final class Membership implements AutoCloseable {
    /** Calls alternate, one at a time, on threads that the client's listeners share. Exceptions are logged. */
    public interface StatusListener {
        /** The member is disconnected or its session has expired, so it may be missing from the group. It keeps trying. */
        void onAway(LockstepException cause);

        /** The member is in the group again. */
        void onBack();
    }

    private final MemberCall call;
    /** Null unless the member is strict. Only this object refers to it, so that a lost name is released if both are collected. */
    private final Grant grant;
    private final AtomicBoolean isClosed = new AtomicBoolean();

    Membership(MemberCall call) {
        this.call = call;
        this.grant = call.takeGrant();
    }

    /** Returns a strict member's grant, for fencing. Do not close it. Throws {@link IllegalStateException} for any other member. */
    public Grant grant() {
        if (grant == null) {
            throw new IllegalStateException("only a strict member has a grant: join with JoinOptions.strict()");
        }
        return grant;
    }

    /** Returns the member's latest {@link Member#token}, which changes when it rejoins. For fencing, use {@link #grant}. */
    public long token() {
        return call.lastToken;
    }

    /** Reports whether the membership continues, without contacting the cluster. Once false, it stays false. */
    public boolean isActive() {
        return findEndError() == null;
    }

    /**
     * Throws {@link LockLostException} unless {@link #isActive} is true. Its reason is {@code name_in_use} if another process
     * has taken the name.
     */
    public void check() {
        LockLostException error = findEndError();
        if (error != null) {
            throw Errors.copy(error, "");
        }
    }

    /**
     * Calls a listener once if the membership ends, even if that has already happened. It runs on its own thread and may block.
     * {@link #close} does not call it.
     */
    public void onEnded(Consumer<LockLostException> listener) {
        Objects.requireNonNull(listener);
        EventLoop loop = call.core.loop;
        var _ = call.ended.thenAccept(error -> {
            if (!error.reason().equals("released")) {
                var copy = new LockLostException(error.getMessage(), error.reason());
                loop.runListener(() -> Log.runLogged("an onEnded listener", () -> listener.accept(copy)));
            }
        });
    }

    /** Waits until the membership ends or is closed, and returns the cause. */
    public LockLostException awaitEnd() throws InterruptedException {
        var ended = new Latch();
        var _ = call.ended.thenRun(ended::set);
        ended.await();
        LockLostException error = call.ended.resultNow();
        return new LockLostException(error.getMessage(), error.reason());
    }

    /** Publishes text as UTF-8. See {@link #setData(byte[])}. */
    public void setData(String text) throws InterruptedException {
        setData(Arguments.checkValue(text));
    }

    /**
     * Replaces the member's data with 1 to 4,096 bytes, even if the group is frozen. A rejoin publishes the latest data.
     *
     * @throws UnavailableException if the data was not published within the client's timeout. The member keeps trying.
     * @throws LockLostException if the membership has ended
     * @throws InvalidRequestException if the member has withdrawn
     */
    public void setData(byte[] data) throws InterruptedException {
        byte[] value = MemberData.check(data);
        check();
        new RequestCall(call.core, call.routePath, (request, reply) -> call.setData(value, request::isWanted, reply)).send();
    }

    /**
     * Removes the member from all views but keeps its name, so that it can finish its requests before it is closed. It does not
     * wait for a frozen group, and the member never rejoins. It does nothing if the membership has ended.
     *
     * @throws UnavailableException if the cluster did not respond within the client's timeout. The member keeps trying.
     */
    public void withdraw() throws InterruptedException {
        if (isActive()) {
            new RequestCall(call.core, call.routePath, (request, reply) -> call.withdraw(request::isWanted, reply)).send();
        }
    }

    /**
     * Leaves the group and releases the name. It first waits while the group is frozen, even by this thread, unless the member
     * has withdrawn or is disconnected. An interrupt ends that wait, and the member then leaves in the background. Later calls do
     * nothing. It does not report a loss.
     */
    @Override
    public void close() {
        if (isClosed.getAndSet(true)) {
            return;
        }
        try {
            call.core.loop.post(call::leave);
            var _ = awaitEnd();
            if (!call.released.awaitUninterruptibly(Holding.RELEASE_WAIT)) {
                Log.warnNow("the release of " + call.routePath + " is continuing in the background", null);
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        } finally {
            Reference.reachabilityFence(this); // the JIT compiler must not let the grant be collected while its block runs
        }
    }

    @Override
    public String toString() {
        return "Membership[" + call.routePath + "]";
    }

    private LockLostException findEndError() {
        if (call.ended.isDone()) {
            return call.ended.resultNow();
        }
        if (grant != null) {
            return grant.holding.invalidError();
        }
        return call.core.isClosing ? call.newClosedError() : null;
    }
}
