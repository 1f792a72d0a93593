package lockstep.client;

/** The job's history prevents the run. The reason is {@code failed}, {@code unfinished} or {@code run_too_old}. */
public final class RunRejectedException extends RejectedException {
    public RunRejectedException(String message, String reason) {
        super(message, reason);
    }
}
