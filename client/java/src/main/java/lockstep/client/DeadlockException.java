package lockstep.client;

/** The request would deadlock, with its own caller or with other clients. Release your locks before you try again. */
public final class DeadlockException extends NotAcquiredException {
    public DeadlockException(String message, String reason) {
        super(message, reason);
    }
}
