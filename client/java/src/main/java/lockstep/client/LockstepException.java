package lockstep.client;

import java.util.Objects;

/** The base class of all errors. A {@code null} argument throws {@link NullPointerException} instead. */
public class LockstepException extends RuntimeException {
    /** For a {@code held} rejection in the event loop, the lock that is in the way, if it is known. */
    String conflictingPath = "";
    private final String reason;

    /** Control characters in the message are escaped, so that it is safe to log. */
    public LockstepException(String message, String reason) {
        super(Errors.escapeControls(message));
        this.reason = Objects.requireNonNull(reason);
    }

    /** Returns a code such as {@code timed_out}, or an empty string. Match on this instead of the message. */
    public String reason() {
        return reason;
    }
}
