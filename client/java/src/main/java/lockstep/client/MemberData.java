package lockstep.client;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/**
 * Keeps a member's value equal to its latest data. A grant has one write in flight, which always has the latest data, so a retry
 * or a rejoin cannot put older data over newer. It runs in the event loop.
 */
final class MemberData {
    private record Waiter(long revision, BooleanSupplier isWanted, Reply reply) {}

    private static final long RETRY_INTERVAL = 250 * Clock.MILLISECOND;

    private final Queue<Waiter> waiters = new ArrayDeque<>();
    /** It is empty once the member has withdrawn. */
    private byte[] latest;
    private byte[] lastAccepted;
    private long revision;
    /** The grant to write under, or null. */
    private SessionLock name;
    /** Null unless the first write under that grant is pending. */
    private Consumer<LockstepException> onPublished;
    private boolean isDirty;
    private boolean isWriting;

    MemberData(byte[] data) {
        latest = data;
        lastAccepted = data;
    }

    /** Returns a copy. It is thread-safe. */
    static byte[] check(byte[] data) {
        if (data.length == 0) {
            throw new InvalidRequestException("a member's data must not be empty");
        }
        return Arguments.checkValue(data);
    }

    /** Reports whether other processes may see the member. */
    boolean isAttached() {
        return name != null;
    }

    boolean isWithdrawn() {
        return latest.length == 0;
    }

    /** Replies once this data or newer data has been written. Empty data withdraws the member. */
    void set(byte[] data, BooleanSupplier isWanted, Reply reply) {
        while (!waiters.isEmpty() && !waiters.element().isWanted().getAsBoolean()) {
            waiters.remove();
        }
        latest = data;
        revision++;
        isDirty = true;
        waiters.add(new Waiter(revision, isWanted, reply));
        writeIfDirty();
    }

    /** Starts writing under a new grant. {@code report} receives the error of the first write, or null, unless the grant ends first. */
    void attach(SessionLock grant, Consumer<LockstepException> report) {
        name = grant;
        onPublished = report;
        isDirty = true;
        isWriting = false;
        writeIfDirty();
    }

    /** Stops writing. A write in flight is harmless, because the server rejects it once its grant has ended. */
    void detach() {
        name = null;
        onPublished = null;
    }

    /** Replies to the callers that are waiting for a write that will not happen. The error may be null. */
    void finishWaiters(LockstepException error) {
        finishWaitersThrough(revision, error);
    }

    private void writeIfDirty() {
        if (name == null || isWriting || !isDirty) {
            return;
        }
        if (name.record.isEnded) { // the value has ended with the grant
            if (isWithdrawn()) {
                finishWaiters(null);
            }
            return;
        }
        isWriting = true;
        isDirty = false;
        SessionLock grant = name;
        byte[] sent = latest;
        long sentRevision = revision;
        grant.writeValue(grant.subject(), sent, /* isEphemeral= */ true, () -> grant.equals(name), (_, error) -> {
            if (grant.equals(name)) {
                isWriting = false;
                handleOutcome(sent, sentRevision, error);
            }
        });
    }

    private void handleOutcome(byte[] sent, long sentRevision, LockstepException error) {
        boolean isGrantGone = error != null && (Errors.isGrantGone(error) || Errors.isMove(error));
        if (isGrantGone && sent.length == 0) {
            finishWaiters(null);
        } else if (isGrantGone || Errors.isOutage(error)) { // the member is about to learn of its loss
            isDirty = true;
            name.core.loop.schedule(RETRY_INTERVAL, this::writeIfDirty);
        } else if (error != null && onPublished != null) {
            reportPublished(error);
        } else {
            if (error == null) {
                lastAccepted = sent;
            } else if (sentRevision == revision && !isWithdrawn()) {
                latest = lastAccepted; // a rejoin must not depend on data that was rejected
            }
            finishWaitersThrough(sentRevision, error);
            reportPublished(null);
            writeIfDirty();
        }
    }

    private void reportPublished(LockstepException error) {
        Consumer<LockstepException> report = onPublished;
        onPublished = null;
        if (report != null) {
            report.accept(error);
        }
    }

    private void finishWaitersThrough(long lastRevision, LockstepException error) {
        while (!waiters.isEmpty() && waiters.element().revision() <= lastRevision) {
            waiters.remove().reply().accept(error == null ? Json.object() : null, error);
        }
    }
}
