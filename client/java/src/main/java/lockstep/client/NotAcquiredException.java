package lockstep.client;

/** The lock was not available within the wait time. The reason is usually {@code held} or {@code timed_out}. */
public class NotAcquiredException extends RejectedException {
    public NotAcquiredException(String message, String reason) {
        super(message, reason);
    }
}
