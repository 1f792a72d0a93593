package lockstep.client;

/**
 * The lock is no longer safe to use, and another client may hold it. Common reasons are {@code not_extended},
 * {@code revoked}, {@code broken}, {@code session_expired}, {@code hold_expired}, {@code closed} and {@code released}.
 */
public final class LockLostException extends LockstepException {
    public LockLostException(String message, String reason) {
        super(message, reason);
    }
}
