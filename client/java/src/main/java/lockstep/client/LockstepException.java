package lockstep.client;

/** The base class of all errors. A {@code null} argument throws {@link NullPointerException} instead. */
public class LockstepException extends RuntimeException {
    private final String reason;

    LockstepException(String message, String reason) {
        super(message);
        this.reason = reason;
    }

    /** Returns a code such as {@code timed_out}, or an empty string. Match on this instead of the message. */
    public String reason() {
        return reason;
    }
}
