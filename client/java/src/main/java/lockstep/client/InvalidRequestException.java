package lockstep.client;

/** A path or another argument is invalid. A retry fails in the same way. */
public final class InvalidRequestException extends RejectedException {
    InvalidRequestException(String message, String reason) {
        super(message, reason);
    }

    InvalidRequestException(String message) {
        this(message, "invalid");
    }
}
