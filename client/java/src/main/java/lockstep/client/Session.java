package lockstep.client;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.LongSupplier;

/** Acquires and releases a session's locks, and applies the server's events to them. It runs in the event loop. */
final class Session {
    private static final long DENIED_RETRY_INTERVAL = Clock.SECOND;

    final ClusterLink link;
    final Heartbeats heartbeats;
    final SessionStream stream;
    boolean isEnded;

    private final LongSupplier validity;
    private final Set<AcquireRecord> records = new LinkedHashSet<>();
    private final Map<Long, AcquireRecord> queuedBySequence = new HashMap<>();
    private final Map<Long, AcquireRecord> recordsByToken = new HashMap<>();
    private final Signal opened;
    private int pendingWrites;
    /** Null unless {@link #end} is waiting for the server. A release that it has dropped only takes effect then. */
    private List<Runnable> afterClose;

    Session(ClusterLink link, ClientCore core) {
        this.link = link;
        opened = new Signal(link.loop);
        heartbeats = new Heartbeats(this, core.ttl, core.stopMargin);
        validity = heartbeats::timeLeft;
        stream = new SessionStream(link, this, Json.of("ttlNs", core.ttl).put("graceNs", core.ttl / Heartbeats.GRACE_DIVISOR)
                .put("label", core.label).put("host", core.hostName));
    }

    static UnavailableException newEndedError() {
        return new UnavailableException("the session has ended", "");
    }

    /** Reports whether the session is unused and may have expired, in an outage or a pause of this process. */
    boolean isStale() {
        return !isEnded && pendingWrites == 0 && heartbeats.timeLeft() == 0 && records.stream().allMatch(record -> record.users.isEmpty());
    }

    /** Sends the request of a new record. The caller must {@link #release} it, whatever the outcome. */
    void acquire(AcquireRecord record, LongSupplier waitNanos, String traceContext) {
        record.validity = validity;
        records.add(record);
        stream.submit(new AcquireRequest(record, waitNanos, traceContext), /* isUrgent= */ false);
    }

    /** Withdraws a request or releases its grants, and then reports whether all of them were still held. */
    void release(AcquireRecord record, Consumer<Boolean> report) {
        if (record.sequence == 0) {
            record.settle(null);
        }
        if (record.isSettled && !record.isConverting) {
            releaseGrants(record, report);
        } else {
            record.pendingRelease = new Withdrawal(record, report);
            record.pendingRelease.run();
        }
    }

    /** Converts a record's only grant to shared mode. It is retried until it is decided, because it changes the token to release. */
    void downgrade(AcquireRecord record, String path, Runnable onDecided) {
        long oldToken = record.fences.get(path).token();
        record.isConverting = true;
        Json convert = identifyGrant(record, path).put("mode", LockRequest.Mode.SHARED.wireName);
        submitUntilDecided("convert", convert, (response, error) -> {
            if (error == null) {
                recordsByToken.remove(oldToken);
                recordsByToken.put(record.addGrant(response.body().child("grant")), record);
                record.heldTokens.remove(oldToken);
            }
            record.isConverting = false;
            record.notifyChanged();
            onDecided.run();
        });
    }

    /** Sends a write at most once. {@code isWantedHere} only applies until then, because rerouting it could apply it twice. */
    void write(String method, Json body, BooleanSupplier isWanted, BooleanSupplier isWantedHere, Reply reply) {
        pendingWrites++;
        if (stream.sessionId != 0 || isEnded) {
            SequencedRequest request = SequencedRequest.of(method, body, isWanted, (response, error) -> {
                pendingWrites--;
                reply.accept(response, error);
            });
            request.payloadBytes = body.text("data").length() * 3 / 4;
            stream.submit(request, /* isUrgent= */ false);
            return;
        }
        opened.await(NodeSocket.TICK_INTERVAL, () -> {
            pendingWrites--;
            if (isWantedHere.getAsBoolean()) {
                write(method, body, isWanted, isWantedHere, reply);
            } else {
                reply.accept(null, link.newOutageError());
            }
        });
    }

    /** Asks the server whether a grant exists, and how long its hold limit lasts. */
    void validate(AcquireRecord record, String path, boolean isForHoldTime, BooleanSupplier isWanted, Reply reply) {
        Json request = Json.of("validate", identifyGrant(record, path).put("session", stream.sessionId).put("forHoldTime", isForHoldTime));
        link.call(request, () -> !isEnded && isWanted.getAsBoolean(), (response, error) -> {
            if (error != null && Errors.isSessionGone(error)) {
                markEnded(null);
                reply.accept(null, newEndedError());
            } else {
                reply.accept(response, error);
            }
        });
    }

    /** Closes the session and releases its locks, which must no longer be in use. */
    void end(Runnable onDone) {
        List<Runnable> tasks = afterClose == null ? new ArrayList<>() : afterClose;
        afterClose = tasks;
        markEnded(null);
        stream.endSession(1, () -> {
            afterClose = null;
            tasks.forEach(link.loop::defer);
            tasks.clear();
            onDone.run();
        });
    }

    static Json identifyGrant(AcquireRecord record, String path) {
        return Json.of("owner", record.ownerId).put("path", path).put("token", record.fences.get(path).token());
    }

    /** {@code openError} is why the session could not be opened, or null. */
    void markEnded(LockstepException openError) {
        if (isEnded) {
            return;
        }
        isEnded = true;
        for (AcquireRecord record : List.copyOf(records)) {
            record.heldTokens.clear();
            record.markEnded("its session has ended", "session_expired");
            settle(record, openError);
        }
        heartbeats.stop();
        stream.stop(openError != null ? openError : newEndedError());
        opened.fire();
    }

    void handleOpened() {
        heartbeats.start();
        opened.fire();
    }

    void handleError(LockstepException error) {
        if (error instanceof UnavailableException) {
            return;
        }
        if (stream.sessionId == 0) {
            markEnded(error);
        } else if (Errors.isSessionGone(error)) {
            markEnded(null);
        } else if (error instanceof ConfigException || error instanceof DeniedException) {
            LockstepException errorIfSent = Errors.markOutcomeUnknown(error);
            for (AcquireRecord record : records) {
                if (!record.isSettled) { // the caller fails, but an earlier attempt may still have succeeded
                    record.error = record.sequence == 0 ? error : errorIfSent;
                    record.users.forEach(Call::wake);
                }
            }
            stream.dropRequests(request -> request.isOptional() && request.sequence == 0, () -> error);
            stream.dropRequests(SequencedRequest::isOptional, () -> errorIfSent);
        }
    }

    /** Makes the holders check their validity. */
    void detectLosses() {
        for (AcquireRecord record : records) {
            record.users.forEach(Holding::detectLoss);
        }
    }

    void applyEvent(Json event) {
        AcquireRecord waiting = queuedBySequence.get(event.number("sequence"));
        AcquireRecord held = recordsByToken.get(event.number("token"));
        String kind = event.text("kind");
        if (held != null && event.has("revoker")) {
            held.revoker = event.child("revoker");
        }
        if (waiting != null && kind.equals("EVENT_KIND_GRANTED")) {
            addGrant(waiting, event);
        } else if (waiting != null && kind.equals("EVENT_KIND_WAIT_ENDED")) {
            endWait(waiting, event);
        } else if (held != null && kind.equals("EVENT_KIND_REVOKING")) {
            held.markRevoked(describeGrantEnd(event));
        } else if (held != null && kind.equals("EVENT_KIND_GRANT_ENDED")) {
            held.heldTokens.remove(event.number("token"));
            held.markEnded(describeGrantEnd(event), event.enumName("reason", "END_REASON_"));
        } else if (Set.of("EVENT_KIND_SESSION_EXPIRED", "EVENT_KIND_SESSION_ENDED", "EVENT_KIND_SESSION_DELETED").contains(kind)) {
            markEnded(null);
        }
    }

    /** Catches up on the events that were missed while disconnected. */
    void applyState(Json state) {
        if (state.child("session").text("state").equals("SESSION_STATE_KIND_EXPIRED")) {
            markEnded(null);
            return;
        }
        var grants = new HashMap<Long, Json>();
        state.children("grants").forEach(held -> grants.put(held.child("grant").number("token"), held.child("grant")));
        for (Json outcome : state.children("waitOutcomes")) {
            AcquireRecord record = queuedBySequence.get(outcome.number("sequence"));
            if (record != null) {
                applyWaitOutcome(record, outcome, grants);
            }
        }
        Map.copyOf(recordsByToken).forEach((token, record) -> {
            if (!grants.containsKey(token)) {
                record.heldTokens.remove(token);
                record.markEnded("it was lost while the client was disconnected", "not_holder");
            } else if (grants.get(token).has("revocationNumber")) {
                record.markRevoked("it is being revoked");
            }
        });
    }

    /** The grants of one request have consecutive tokens. */
    private void applyWaitOutcome(AcquireRecord record, Json outcome, Map<Long, Json> grantsByToken) {
        long first = outcome.number("token");
        for (long token = first; first != 0 && token < first + record.request.locks.size(); token++) {
            if (grantsByToken.containsKey(token)) {
                addGrant(record, grantsByToken.get(token));
            }
        }
        endWait(record, outcome);
    }

    private void addGrant(AcquireRecord record, Json grant) {
        recordsByToken.put(record.addGrant(grant), record);
        if (record.hasAllGrants()) {
            settle(record, null);
        }
    }

    private void endWait(AcquireRecord record, Json outcome) {
        String advice = "release your locks, then try again";
        settle(record, switch (outcome.enumName("reason", "END_REASON_")) {
            case "wait_timed_out" -> new NotAcquiredException("timed out waiting for the lock", "timed_out");
            case "deadlock" -> new DeadlockException("deadlock detected: " + advice + "; see `lockstep deadlocks`", "deadlock");
            case "wounded" -> new DeadlockException("an older request needs the lock first: " + advice, "deadlock");
            case "forbidden" -> new DeniedException("permission denied: access was removed or revoked while waiting", "forbidden");
            case "moved" -> new RejectedException("the lock is moving to another cluster", "moving");
            default -> null;
        });
    }

    private void settle(AcquireRecord record, LockstepException error) {
        queuedBySequence.remove(record.sequence);
        record.settle(error);
    }

    private void releaseGrants(AcquireRecord record, Consumer<Boolean> report) {
        var outcomes = new ArrayList<Boolean>(1);
        Map<String, AcquireRecord.Fence> fences = record.fences;
        Runnable finishIfDone = () -> {
            if (outcomes.size() == fences.size()) {
                records.remove(record);
                runNowOrAfterClose(() -> report.accept(!outcomes.contains(false)));
            }
        };
        finishIfDone.run();
        fences.forEach((path, fence) -> {
            recordsByToken.remove(fence.token());
            submitUntilDecided("release", identifyGrant(record, path), (_, error) -> {
                outcomes.add(!(error instanceof RejectedException));
                finishIfDone.run();
            });
        });
    }

    private void runNowOrAfterClose(Runnable task) {
        if (afterClose == null) {
            task.run();
        } else {
            afterClose.add(task);
        }
    }

    /** Retries even after authorization errors, because a lock would otherwise stay held for as long as the session. */
    private void submitUntilDecided(String method, Json body, Reply reply) {
        stream.submit(SequencedRequest.of(method, body, /* isWanted= */ null, (response, error) -> {
            if (error instanceof DeniedException && !isEnded) {
                link.loop.schedule(DENIED_RETRY_INTERVAL, () -> submitUntilDecided(method, body, reply));
            } else {
                reply.accept(response, error);
            }
        }), /* isUrgent= */ true);
    }

    private static String describeGrantEnd(Json event) {
        if (!event.has("revoker")) {
            return "it was released by the server: " + event.enumName("reason", "END_REASON_").replace('_', ' ');
        }
        Json revoker = event.child("revoker");
        String reason = revoker.has("reason") ? revoker.text("reason") : "no reason given";
        return "it was revoked by " + revoker.text("principal") + " (" + reason + ")";
    }

    /** Once it is sent, it is retried until its outcome is known, even if the caller has given up. */
    private final class AcquireRequest extends SequencedRequest {
        private final AcquireRecord record;
        private final LongSupplier waitNanos;
        private final String traceContext;
        private Countdown sinceSent;

        AcquireRequest(AcquireRecord record, LongSupplier waitNanos, String traceContext) {
            this.record = record;
            this.waitNanos = waitNanos;
            this.traceContext = traceContext;
        }

        @Override
        Json buildFrame(Json header) {
            record.sequence = sequence;
            sinceSent = Countdown.start(0);
            Json acquire = record.request.toJson().put("header", header).put("owner", record.ownerId).put("waitNs", waitNanos.getAsLong());
            return traceContext.isEmpty() ? Json.of("acquire", acquire) : Json.of("acquire", acquire).put("traceContext", traceContext);
        }

        @Override
        boolean isWanted() {
            return !record.isSettled;
        }

        @Override
        boolean isOptional() {
            return false;
        }

        @Override
        void finish(Json response, LockstepException error) {
            if (error != null) {
                record.settle(error instanceof UnavailableException ? null : error);
            } else if (response.has("queued")) {
                queuedBySequence.put(sequence, record);
                record.isQueued = true;
                record.notifyChanged();
            } else {
                Json granted = response.body();
                if (record.request.hold > 0) {
                    record.hold = sinceSent.withHoldTime(granted.number("holdRemainingNs"));
                }
                addGrant(record, granted.child("grant"));
                granted.children("additionalGrants").forEach(grant -> addGrant(record, grant));
            }
        }
    }

    /** Waits until a request's outcome is known before it releases, so that no grant is left behind. It runs after each change. */
    private final class Withdrawal implements Runnable {
        private final AcquireRecord record;
        private final Consumer<Boolean> report;
        private boolean isCancelSent;

        Withdrawal(AcquireRecord record, Consumer<Boolean> report) {
            this.record = record;
            this.report = report;
        }

        @Override
        public void run() {
            if (record.isSettled && !record.isConverting) {
                record.pendingRelease = null;
                link.loop.defer(() -> releaseGrants(record, report));
            } else if (!record.isSettled && record.isQueued && !isCancelSent) {
                isCancelSent = true;
                submitUntilDecided("cancel", Json.of("targetSequence", record.sequence), (response, error) -> {
                    if (error == null && response.body().text("outcome").equals("OUTCOME_WITHDRAWN")) {
                        settle(record, null);
                    }
                });
            }
        }
    }
}
