package lockstep.client;

/** The cluster did not respond in time. A later call may succeed. */
public class UnavailableException extends LockstepException {
    public UnavailableException(String message, String reason) {
        super(message, reason);
    }
}
