package lockstep.client;

import java.util.Set;
import java.util.function.Consumer;

/**
 * Acquires a group's gate in shared mode for a member that holds its name, as docs/internals/protocol.md describes. The request
 * has its own owner, because a member could otherwise preempt a freeze or violate the lock order. It runs in the event loop.
 */
final class MemberGate {
    /** Receives the gate, which it must stop, or else an error. */
    interface Outcome {
        void accept(SessionLock gate, LockstepException error);
    }

    private static final long FIRST_ROUND = 2 * Clock.SECOND;
    private static final long MAX_ROUND = 3600 * Clock.SECOND;

    private final ClientCore core;
    private final Steps steps;
    private final String path;

    MemberGate(ClientCore core, Steps steps, String group) {
        this.core = core;
        this.steps = steps;
        this.path = pathIn(group);
    }

    static String pathIn(String group) {
        return group + "/.gate";
    }

    /** Waits while the group is frozen. It fails with {@code held} if the member must give up its name to end a deadlock. */
    void acquire(SessionLock name, long deadline, Outcome outcome) {
        runRound(name, Clock.now(), deadline, outcome);
    }

    /** Like {@link #acquire}, but it retries while a freeze may be running. The gate is null if the member should leave without it. */
    void acquireToLeave(SessionLock name, int tries, Consumer<SessionLock> next) {
        Runnable retry = () -> steps.backOff(tries, () -> acquireToLeave(name, tries + 1, next));
        acquire(name, Clock.FOREVER, (gate, error) -> {
            if (Errors.isOutage(error)) {
                retry.run();
            } else if (error instanceof ExhaustedException || (error != null && error.reason().equals("moving"))) {
                checkInUse(retry, () -> next.accept(null)); // a limit or a move may last until this member leaves
            } else {
                next.accept(gate);
            }
        });
    }

    /** Reports whether a lost name was removed on purpose, and not by an expiry, a restore or a move. */
    void checkRevoked(SessionLock name, LockLostException loss, Consumer<Boolean> report) {
        if (name.record.revoker != null) {
            report.accept(!name.record.revoker.isTrue("forMove"));
        } else if (Set.of("session_expired", "not_extended", "moved").contains(loss.reason())) {
            report.accept(false);
        } else { // the cause was missed during a disconnect, so find out whether the session and the path are still there
            request(name, 0, (gate, error) -> {
                if (gate != null) {
                    gate.stop();
                }
                boolean isMoved = error != null && Errors.isMove(error);
                boolean isSessionAlive = (error == null || error instanceof NotAcquiredException) && !name.hasSessionEnded();
                report.accept(!isMoved && (isSessionAlive || name.record.isRevoked));
            });
        }
    }

    /** Each round is longer, so that a series of freezes cannot starve the member. */
    private void runRound(SessionLock name, long startedAt, long deadline, Outcome outcome) {
        long limit = Math.min(FIRST_ROUND + Clock.since(startedAt), MAX_ROUND);
        Runnable nextRound = () -> {
            if (Clock.now() >= deadline) {
                outcome.accept(null, new NotAcquiredException("timed out, because " + path + " has frozen the group", "timed_out"));
            } else {
                steps.backOff(1, () -> runRound(name, startedAt, deadline, outcome));
            }
        };
        request(name, Math.clamp(deadline - Clock.now(), Clock.MILLISECOND, limit), (gate, error) -> {
            if (error instanceof NotAcquiredException) {
                checkInUse(nextRound, () -> detectDeadlock(name, nextRound, outcome));
            } else {
                outcome.accept(gate, error);
            }
        });
    }

    /** The server cannot see this deadlock: a request for the group waits for the name, and the gate request queues behind it. */
    private void detectDeadlock(SessionLock name, Runnable nextRound, Outcome outcome) {
        request(name, 0, (gate, error) -> {
            if (!(error instanceof NotAcquiredException)) {
                outcome.accept(gate, error);
            } else if (error.conflictingPath.equals(path)) {
                nextRound.run();
            } else {
                checkInUse(nextRound,
                        () -> outcome.accept(null, new NotAcquiredException("another request is waiting to lock the whole group", "held")));
            }
        });
    }

    /** The gate also counts as in use during an outage. */
    private void checkInUse(Runnable ifInUse, Runnable ifFree) {
        steps.getLock(path, (response, error) -> {
            Json lock = error == null ? response.child("lock") : Json.object();
            (error instanceof UnavailableException || lock.has("holders") || lock.has("lockDelays") ? ifInUse : ifFree).run();
        });
    }

    private void request(SessionLock name, long wait, Outcome outcome) {
        var gate = new SessionLock(core, LockRequest.shared(path));
        gate.wait = wait;
        gate.isManaged = true;
        gate.failsOnMove = true;
        steps.run(gate, error -> {
            if (error == null && gate.target.link != name.target.link) {
                gate.stop();
                outcome.accept(null, new RejectedException(path + " belongs to another cluster", "moved"));
            } else {
                outcome.accept(error == null ? gate : null, error);
            }
        });
    }
}
