package lockstep.client;

/** The request was rejected. The subclasses cover the common reasons, and the error reference lists the rest. */
public class RejectedException extends LockstepException {
    public RejectedException(String message, String reason) {
        super(message, reason);
    }
}
