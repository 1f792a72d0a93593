package lockstep.client;

/** A conditional write was rejected, because the value has another version. */
public final class ValueChangedException extends RejectedException {
    public ValueChangedException(String message, String reason) {
        super(message, reason);
    }
}
