package lockstep.client;

/** The cluster did not respond in time, or denied access after a response was lost. A write may have taken effect. */
public class UnavailableException extends LockstepException {
    public UnavailableException(String message, String reason) {
        super(message, reason);
    }
}
