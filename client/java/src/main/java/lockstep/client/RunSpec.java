package lockstep.client;

import java.time.Duration;
import java.time.Instant;
import java.util.Objects;

/** Identifies a run of a job for {@link LockstepClient#runOnce}, and holds its options. It is immutable. */
public final class RunSpec {
    /** The work to run. It should stop when the grant is no longer valid, and must not close the grant. */
    @FunctionalInterface
    public interface Job<E extends Exception> {
        /** Does the work. Throwing an exception records the run as failed. */
        void run(Grant grant, String runId) throws E;
    }

    /** The fields of the GetRun and StartRun requests. */
    final Json query;
    final Json startOptions;
    /** Null selects the default. */
    final Duration wait;

    private RunSpec(Json query, Json startOptions, Duration wait) {
        this.query = query;
        this.startOptions = startOptions;
        this.wait = wait;
    }

    /** Identifies a run by a name of up to 256 bytes, such as {@code "v42"}, or by an RFC 3339 timestamp. */
    public static RunSpec named(String id) {
        return new RunSpec(Json.of("id", Arguments.checkText("run ID", id)), Json.object(), null);
    }

    /**
     * Identifies a run by the most recent scheduled time when {@code runOnce} is called.
     *
     * @param cron an expression with five fields, such as {@code "0 2 * * *"}, or a name such as {@code "@daily"}.
     *     Omit the seconds field of a Spring expression.
     * @param timeZone the scheduler's IANA time zone, such as {@code "Europe/Berlin"} or {@code "UTC"}
     */
    public static RunSpec scheduled(String cron, String timeZone) {
        return new RunSpec(Json.of("schedule", cron).put("timeZone", timeZone), Json.object(), null);
    }

    /** Sets when the scheduler started the job. Set it if you retry calls, so that they all refer to one run. */
    public RunSpec withStartTime(Instant start) {
        return new RunSpec(query.with("startTime", start.toString()), startOptions, wait);
    }

    /** Runs the job again if its last attempt failed or never finished. Parts of the work may then run twice. */
    public RunSpec withRetry() {
        return new RunSpec(query, startOptions.with("retry", true), wait);
    }

    /** Runs the job again even after a success. */
    public RunSpec withRerun() {
        return new RunSpec(query, startOptions.with("rerun", true), wait);
    }

    /** Deletes the record this long after the run ends, up to 10 years. A named run can then run again. */
    public RunSpec withRetention(Duration retention) {
        return new RunSpec(query, startOptions.with("retentionMs", Clock.toMillis(retention)), wait);
    }

    /** Limits the wait for the lock. By default, a scheduled run waits until its next time, and a named run has no limit. */
    public RunSpec withWait(Duration limit) {
        return new RunSpec(query, startOptions, Objects.requireNonNull(limit));
    }

    /** Returns the GetRun request of a call that was made at {@code now}. */
    Json toRequest(String path, Instant now) {
        boolean needsStartTime = query.has("schedule") && !query.has("startTime");
        return Json.of("getRun", (needsStartTime ? withStartTime(now) : this).query.with("path", path));
    }
}
