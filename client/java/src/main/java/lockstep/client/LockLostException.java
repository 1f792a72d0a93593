package lockstep.client;

/**
 * The lock is no longer safe to use, and another client may hold it. The reason is {@code not_extended},
 * {@code revoked}, {@code lease_ended}, {@code closed} or {@code released}.
 */
public final class LockLostException extends LockstepException {
    LockLostException(String message, String reason) {
        super(message, reason);
    }
}
