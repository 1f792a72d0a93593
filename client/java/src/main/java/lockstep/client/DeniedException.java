package lockstep.client;

/** Authentication failed, or the principal does not have the required permission. */
public final class DeniedException extends RejectedException {
    public DeniedException(String message, String reason) {
        super(message, reason);
    }
}
