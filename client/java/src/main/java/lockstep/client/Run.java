package lockstep.client;

import java.time.Duration;
import java.time.Instant;

/**
 * The record of a run ID. It describes the latest attempt.
 *
 * @param start from the server's wall clock, for display only
 * @param duration zero while the run is in progress
 */
public record Run(
        String path, String id, State state, int attempts, long token, String principal, String host, Instant start, Duration duration) {
    /** The outcome of an attempt. */
    public enum State { RUNNING, SUCCEEDED, FAILED, UNFINISHED }

    static Run parse(Json run) {
        State state = State.valueOf(run.text("state").replace("RUN_STATE_", ""));
        return new Run(run.text("path"), run.text("id"), state, (int) run.number("attempts"), run.number("token"), run.text("principal"),
                run.text("host"), Instant.parse(run.text("startTime")), Duration.ofMillis(run.number("durationMs")));
    }
}
