package lockstep.client;

/** A path or another argument is invalid. A retry fails in the same way. */
public final class InvalidRequestException extends RejectedException {
    public InvalidRequestException(String message, String reason) {
        super(message, reason);
    }

    public InvalidRequestException(String message) {
        this(message, "invalid");
    }
}
