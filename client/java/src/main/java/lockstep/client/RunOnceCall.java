package lockstep.client;

import com.google.gson.JsonObject;
import java.lang.ref.Reference;
import java.time.Duration;
import java.time.Instant;
import java.util.Objects;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Runs a job at most once. The server keeps the records, evaluates schedules and decides whether a run may start. */
final class RunOnceCall {
    private static final Logger LOG = LoggerFactory.getLogger(RunOnceCall.class);
    /** How long a scheduled run waits for a cluster that has not reported the next scheduled time yet. */
    private static final Duration RESOLVE_TIMEOUT = Duration.ofHours(1);
    /** How soon a run must start if the call was made after the next scheduled time. */
    private static final Duration LATE_START_LIMIT = Duration.ofSeconds(10);
    private static final String SUCCEEDED = "RUN_STATE_SUCCEEDED";
    /** Marks an attempt that is only presumed, because a restore may have lost its record. */
    private static final String LOST_RUN_HOST = "unknown (restore)";
    private static final String FAILED = "RUN_STATE_FAILED";

    private final LockstepClient client;
    private final String path;
    private final RunSpec spec;
    private final boolean isScheduled;
    private final Duration outageLimit;
    private Countdown wait;
    private Countdown startDeadline = Countdown.start(Countdown.FOREVER);
    private String runId;
    private String skipWarning;

    RunOnceCall(LockstepClient client, String path, RunSpec spec) {
        this.client = client;
        this.path = path;
        this.spec = spec;
        this.isScheduled = spec.query.has("schedule");
        this.outageLimit = isScheduled ? Countdown.FOREVER : client.timeout;
        this.wait = Countdown.startWait(Objects.requireNonNullElse(spec.wait, isScheduled ? RESOLVE_TIMEOUT : Countdown.FOREVER));
    }

    <E extends Exception> boolean run(RunSpec.Job<E> job) throws E, InterruptedException {
        if (hasSucceeded(resolveRunId()) && !spec.startOptions.has("rerun")) {
            return logSkip();
        }
        while (true) {
            Grant grant = new AcquireCall(client, LockRequest.exclusive(path), client.leaseTerms, wait).setOutageLimit(outageLimit).run();
            JsonObject attempt = Wire.message("path", path, "id", runId, "nonce", Wire.randomId());
            try {
                try {
                    if (!startRun(grant, attempt)) {
                        return logSkip();
                    }
                } catch (LockLostException lostBeforeStart) {
                    if (isScheduled && !wait.isExpired()) {
                        continue;
                    }
                    throw lostBeforeStart;
                }
                runAndRecord(job, grant, attempt);
                return true;
            } finally {
                grant.lease.release(); // a loss after the job has ended is harmless
                Reference.reachabilityFence(grant); // see Grant.close
            }
        }
    }

    /** Resolves the run ID before any waiting, so that it cannot change. */
    private JsonObject resolveRunId() throws InterruptedException {
        Instant now = Instant.now();
        boolean needsStartTime = isScheduled && !spec.query.has("startTime");
        JsonObject query = Wire.with((needsStartTime ? spec.withStartTime(now) : spec).query, "path", path);
        JsonObject status = new Route(client, path).await("RunService/GetRun", () -> query, wait, outageLimit).body();
        runId = Wire.text(status, "id");
        skipWarning = Wire.text(status, "skipWarning");
        if (isScheduled && spec.wait == null) {
            Duration untilNextRun = Duration.between(now, Instant.parse(Wire.text(status, "nextTime")));
            wait = wait.withLength(untilNextRun.isNegative() ? Duration.ZERO : untilNextRun);
            startDeadline = wait.length().isZero() ? wait.withLength(LATE_START_LIMIT) : wait;
        }
        return status;
    }

    /** Returns false if the run succeeded while this call was waiting for the lock. */
    private boolean startRun(Grant grant, JsonObject attempt) throws InterruptedException {
        String prefix = "not running " + runId + " of " + path + ": ";
        if (startDeadline.remainingOnBothClocks().isZero()) {
            throw new NotAcquiredException(prefix + "the next scheduled time has passed", "timed_out");
        }
        JsonObject request = Wire.with(attempt, "token", grant.token(), "host", client.hostName);
        spec.startOptions.entrySet().forEach(option -> request.add(option.getKey(), option.getValue()));
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        try {
            // Giving up on an interrupt could consume the run ID without starting the job.
            var call = grant.lease.route.callWithin(client.timeout, "RunService/StartRun", () -> request);
            grant.onLost(call::completeExceptionally);
            Background.awaitUninterruptibly(call);
            grant.check(); // if the start was slow, the next holder may already be running
            return true;
        } catch (RejectedException rejected) {
            if (Lease.isEndReason(rejected.reason())) {
                throw new LockLostException(prefix + rejected.getMessage(), "lease_ended");
            }
            if (!rejected.reason().equals("already_run")) {
                throw rejected;
            }
        }
        JsonObject status = client.request(path, "RunService/GetRun", Wire.message("path", path, "id", runId));
        if (hasSucceeded(status)) {
            return false;
        }
        JsonObject run = Wire.child(status, "run");
        String reason = Wire.text(run, "state").equals(FAILED) ? "failed" : "unfinished";
        String problem = Wire.text(run, "host").equals(LOST_RUN_HOST)
                ? "the run counts as unfinished, because it may have started before the cluster was restored"
                : "the last attempt is recorded as " + reason;
        throw new RunRejectedException(prefix + problem + "; use withRetry() to run it again", reason);
    }

    private <E extends Exception> void runAndRecord(RunSpec.Job<E> job, Grant grant, JsonObject attempt) throws E {
        try {
            job.run(grant, runId);
        } catch (Exception | Error jobFailure) {
            try {
                finishRun(grant, attempt, FAILED);
            } catch (LockstepException notRecorded) {
                jobFailure.addSuppressed(notRecorded);
            }
            throw jobFailure;
        }
        finishRun(grant, attempt, SUCCEEDED);
    }

    /** Ignores interrupts, because the job has already ended. */
    private void finishRun(Grant grant, JsonObject attempt, String outcome) {
        grant.check(); // a job that has lost its lock may have returned early
        JsonObject request = Wire.with(attempt, "outcome", outcome);
        try {
            LockstepException lossOrOutage = grant.lease.queryForcedRelease(client.timeout);
            if (lossOrOutage != null) {
                throw lossOrOutage;
            }
            Background.awaitUninterruptibly(grant.lease.route.callWithin(client.timeout, "RunService/FinishRun", () -> request));
        } catch (UnavailableException outage) {
            String message = "run " + runId + " of " + path + " has ended, but its outcome may not be recorded: ";
            throw new UnavailableException(message + outage.getMessage(), "unknown_outcome");
        }
    }

    private static boolean hasSucceeded(JsonObject status) {
        return Wire.text(Wire.child(status, "run"), "state").equals(SUCCEEDED);
    }

    private boolean logSkip() {
        if (!skipWarning.isEmpty()) {
            LOG.warn("{}: {}", path, skipWarning);
        }
        return false;
    }
}
