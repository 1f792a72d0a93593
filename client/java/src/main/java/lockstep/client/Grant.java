package lockstep.client;

import java.lang.ref.Reference;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/**
 * The locks from one request. They stay held until {@link #close} is called, even if they are reported as
 * lost, or the client is closed. Only a lost grant is also released when it is garbage collected. Any thread
 * may use or close a grant.
 */
public final class Grant implements AutoCloseable {
    final Holding holding;
    private final AtomicBoolean isClosed = new AtomicBoolean();

    Grant(Holding holding) {
        this.holding = holding;
    }

    /** Returns the first path of the request. */
    public String path() {
        return holding.subject();
    }

    /** Returns the fencing token of {@link #path}, which is higher than that of any earlier grant of the lock. */
    public long token() {
        return token(path());
    }

    /** Returns the fencing token of one of the paths. Throws {@link InvalidRequestException} for any other path. */
    public long token(String path) {
        return fenceFor(path).token();
    }

    /** Returns the floor of {@link #path}, which is the highest token that the protected resource should reject. */
    public long floor() {
        return floor(path());
    }

    /** Returns the floor of one of the paths. Throws {@link InvalidRequestException} for any other path. */
    public long floor(String path) {
        return fenceFor(path).floor();
    }

    /** Reports whether the locks are safe to use, without contacting the cluster. Once false, it stays false. */
    public boolean isValid() {
        return holding.isValid();
    }

    /** Throws {@link LockLostException} unless {@link #isValid} is true. */
    public void check() {
        if (!holding.isValid()) {
            throw holding.invalidError();
        }
    }

    /** Returns how long the grant stays valid without another heartbeat, or zero if it is invalid. */
    public Duration remaining() {
        return Duration.ofNanos(isValid() ? Math.max(holding.record.timeLeft() - holding.margin, 0) : 0);
    }

    /** Calls a listener once if the locks are lost, even if that has already happened. It runs on its own thread and may block. */
    public void onLost(Consumer<LockLostException> listener) {
        holding.addLossListener(Objects.requireNonNull(listener));
    }

    /** Writes the value of {@link #path} as UTF-8. See {@link #setValue(String, byte[])}. */
    public long setValue(String text) throws InterruptedException {
        return setValue(path(), text);
    }

    /** Writes the value of {@link #path}. See {@link #setValue(String, byte[])}. */
    public long setValue(byte[] data) throws InterruptedException {
        return setValue(path(), data);
    }

    /** Writes text as UTF-8. See {@link #setValue(String, byte[])}. */
    public long setValue(String path, String text) throws InterruptedException {
        return setValue(path, Arguments.checkValue(text));
    }

    /**
     * Writes the value of one of the paths, which must be locked exclusively, and returns its new version. The value outlasts
     * the grant, unless it replaces one from {@link LockRequest#withValue} or an election. An empty value clears it.
     *
     * @throws LockLostException if the lock was lost. The server rejects the write once the grant has ended.
     */
    public long setValue(String path, byte[] data) throws InterruptedException {
        byte[] value = Arguments.checkValue(data);
        checkOwnPath(path);
        LockRequest original = holding.record.request; // a reentrant grant has the options of the one that it shares
        boolean isEphemeral = original.value.length > 0 && original.firstPath().equals(path);
        return sendWhileHeld(path, (call, reply) -> holding.writeValue(path, value, isEphemeral, call::isWanted, reply)).number("version");
    }

    /** Extends the hold limit, if there is one, to at least this time from now. Throws {@link LockLostException} if it is too late. */
    public void extend(Duration holdLimit) throws InterruptedException {
        long hold = LockRequest.checkHold(holdLimit);
        sendWhileHeld(path(), (call, reply) -> holding.extend(hold, call::isWanted, reply));
        check();
    }

    /**
     * Releases the locks. It waits up to 5 seconds for the cluster, even if the thread is interrupted, and then
     * continues in the background. Later calls do nothing. During an outage, it cannot detect a forced release.
     *
     * @throws LockLostException if the locks were lost, so that the work may have overlapped with another holder's
     */
    @Override
    public void close() {
        LockLostException loss = release();
        if (loss != null) {
            throw loss;
        }
    }

    @Override
    public String toString() {
        return "Grant[" + path() + ", token " + token() + "]";
    }

    /** Like {@link #close}, but returns the loss, or null. */
    LockLostException release() {
        try {
            return isClosed.getAndSet(true) ? null : holding.releaseAndWait();
        } finally {
            Reference.reachabilityFence(this); // the JIT compiler must not let the grant be collected while its block runs
        }
    }

    private Json sendWhileHeld(String path, RequestCall.Work work) throws InterruptedException {
        check();
        RequestCall.Work notingLoss = (call, reply) -> work.start(call, (response, error) -> {
            if (error != null && error.reason().equals("not_holder") && holding.isOpen()) {
                holding.record.markEnded("it was force-released", "broken");
            }
            reply.accept(response, error);
        });
        try {
            return new RequestCall(holding.core, path, notingLoss).whileHolding(holding).send();
        } catch (LockstepException error) {
            check();
            throw Errors.isGrantGone(error) ? new LockLostException(error.getMessage(), error.reason()) : error;
        }
    }

    private AcquireRecord.Fence fenceFor(String path) {
        checkOwnPath(path);
        return holding.record.fences.get(path);
    }

    private void checkOwnPath(String path) {
        if (!holding.request.paths.contains(path)) {
            throw new InvalidRequestException(path + " is not one of this grant's paths: " + holding.request.paths);
        }
    }
}
