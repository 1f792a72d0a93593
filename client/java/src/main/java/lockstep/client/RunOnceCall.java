package lockstep.client;

import java.time.Duration;
import java.time.Instant;
import java.util.List;

/**
 * Runs a job at most once, in the application's thread. The server keeps the records, evaluates schedules and decides
 * whether a run may start.
 */
final class RunOnceCall {
    /** How long a scheduled run waits for a cluster that has not reported the next scheduled time yet. */
    private static final long RESOLVE_TIMEOUT = 3600 * Clock.SECOND;
    /** How soon a run must start if the call was made after the next scheduled time. */
    private static final long LATE_START_LIMIT = 10 * Clock.SECOND;
    private static final String SUCCEEDED = "RUN_STATE_SUCCEEDED";
    private static final String FAILED = "RUN_STATE_FAILED";
    /** Marks an attempt that is only presumed, because a restore may have lost its record. */
    private static final String LOST_RUN_HOST = "unknown (restore)";

    private final ClientCore core;
    private final Acquirer acquirer;
    private final String path;
    private final RunSpec spec;
    private final boolean isScheduled;
    private Countdown wait;
    private Countdown startDeadline = Countdown.start(Clock.FOREVER);
    private String runId;
    private String skipWarning;

    RunOnceCall(ClientCore core, Acquirer acquirer, String path, RunSpec spec) {
        this.core = core;
        this.acquirer = acquirer;
        this.path = Arguments.checkPath(path);
        this.spec = spec;
        this.isScheduled = spec.query.has("schedule");
        this.wait = Countdown.start(spec.wait != null ? Arguments.checkWait(spec.wait) : isScheduled ? RESOLVE_TIMEOUT : Clock.FOREVER);
    }

    <E extends Exception> boolean run(RunSpec.Job<E> job) throws E, InterruptedException {
        if (hasSucceeded(resolveRunId()) && !spec.startOptions.has("rerun")) {
            return logSkip();
        }
        while (true) {
            Grant grant = acquirer.acquire(
                    LockRequest.exclusive(path), wait.timeLeft(), isScheduled ? Acquirer.Kind.PATIENT_GRANT : Acquirer.Kind.GRANT);
            Json attempt = Json.of("path", path).put("id", runId).put("nonce", Ids.randomText());
            try {
                try {
                    if (!startRun(grant, attempt)) {
                        return logSkip();
                    }
                } catch (LockLostException lostBeforeStart) {
                    if (isScheduled && wait.timeLeft() > 0) {
                        continue;
                    }
                    throw lostBeforeStart;
                }
                runAndRecord(job, grant, attempt);
                return true;
            } finally {
                var _ = grant.release(); // a loss after the job has ended is harmless
            }
        }
    }

    /** Resolves the run ID before any waiting, so that it cannot change. */
    private Json resolveRunId() throws InterruptedException {
        Instant now = Instant.now();
        Json status = RequestCall.routed(core, path, spec.toRequest(path, now)).withWait(wait.length(), isScheduled).send();
        runId = status.text("id");
        skipWarning = status.text("skipWarning");
        if (isScheduled && spec.wait == null) {
            long untilNextRun = Clock.toNanos(Duration.between(now, Instant.parse(status.text("nextTime"))));
            wait = wait.withLength(Math.max(untilNextRun, 0));
            startDeadline = wait.withLength(untilNextRun > 0 ? untilNextRun : LATE_START_LIMIT);
        }
        return status;
    }

    /** Returns false if the run succeeded while this call was waiting for the lock. */
    private boolean startRun(Grant grant, Json attempt) throws InterruptedException {
        String prefix = "not running " + runId + " of " + path + ": ";
        if (startDeadline.timeLeft() == 0) {
            throw new NotAcquiredException(prefix + "the next scheduled time has passed", "timed_out");
        }
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        Json request = Json.of("startRun", attempt.with("token", grant.token()).put("host", core.hostName).putAll(spec.startOptions));
        try {
            // Giving up on an interrupt could consume the run ID without starting the job.
            RequestCall.routed(core, path, request).whileHolding(grant.holding).sendUninterruptibly();
            grant.check(); // if the start was slow, the next holder may already be running
            return true;
        } catch (RejectedException rejected) {
            if (Errors.isGrantGone(rejected)) {
                throw new LockLostException(prefix + rejected.getMessage(), rejected.reason());
            }
            if (!rejected.reason().equals("already_run")) {
                throw rejected;
            }
        }
        Json status = RequestCall.routed(core, path, Json.of("getRun", Json.of("path", path).put("id", runId))).send();
        if (hasSucceeded(status)) {
            return false;
        }
        Json run = status.child("run");
        String reason = run.text("state").equals(FAILED) ? "failed" : "unfinished";
        String problem = run.text("host").equals(LOST_RUN_HOST)
                ? "the run counts as unfinished, because it may have started before the cluster was restored"
                : "the last attempt is recorded as " + reason;
        throw new RunRejectedException(prefix + problem + "; use withRetry() to run it again", reason);
    }

    private <E extends Exception> void runAndRecord(RunSpec.Job<E> job, Grant grant, Json attempt) throws E {
        List<Grant> jobGrants = acquirer.openThreadLocks().jobGrants;
        jobGrants.add(grant);
        try {
            job.run(grant, runId);
        } catch (Exception | Error jobFailure) {
            try {
                finishRun(grant, attempt, FAILED);
            } catch (LockstepException notRecorded) {
                jobFailure.addSuppressed(notRecorded);
            }
            throw jobFailure;
        } finally {
            jobGrants.removeLast();
            acquirer.dropThreadLocksIfEmpty();
        }
        finishRun(grant, attempt, SUCCEEDED);
    }

    /** Ignores interrupts, a close and a later loss, because the job has already ended. */
    private void finishRun(Grant grant, Json attempt, String outcome) {
        grant.check(); // a job that has lost its lock may have returned early
        try {
            if (outcome.equals(SUCCEEDED)) {
                checkNotForceReleased((SessionLock) grant.holding);
            }
            RequestCall.routed(core, path, Json.of("finishRun", attempt.with("outcome", outcome))).outlivingClose().sendUninterruptibly();
        } catch (UnavailableException outage) {
            String message = "run " + runId + " of " + path + " has ended, but its outcome may not be recorded: ";
            throw new UnavailableException(message + outage.getMessage(), "unknown_outcome");
        }
    }

    /** Asks the server, because the event that reports a forced release may not have arrived yet. */
    private void checkNotForceReleased(SessionLock lock) {
        Countdown validity = Countdown.start(lock.record.validity.getAsLong());
        var validate = new RequestCall(core, path, (call, reply) -> lock.validate(call::isWanted, reply))
                .withTimeout(Math.max(core.timeout, validity.length()));
        try {
            if (validate.outlivingClose().sendUninterruptibly().isTrue("held")) {
                return;
            }
        } catch (UnavailableException outage) {
            // A response no longer matters once the grant may have expired, and only finishRun can overdraw the request quota.
            if (validity.timeLeft() > 0) {
                throw outage;
            }
            if (lock.record.loss == null) { // a heartbeat has extended it since the job ended
                return;
            }
        }
        AcquireRecord.Loss loss = lock.record.loss;
        boolean hasExpiredSinceJobEnded = validity.timeLeft() == 0 && validity.length() > 0
                && loss != null && !loss.reason().equals("broken");
        if (!hasExpiredSinceJobEnded) {
            String message = "run " + runId + " of " + path + " is not recorded as successful, because its lock was force-released";
            throw new LockLostException(message, "broken");
        }
    }

    private static boolean hasSucceeded(Json status) {
        return status.child("run").text("state").equals(SUCCEEDED);
    }

    private boolean logSkip() {
        if (!skipWarning.isEmpty()) {
            Log.warnNow(path + ": " + skipWarning, null);
        }
        return false;
    }
}
