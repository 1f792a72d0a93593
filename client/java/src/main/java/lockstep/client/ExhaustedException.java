package lockstep.client;

/** The request exceeds a quota or a limit of the cluster, such as the number of locks. */
public final class ExhaustedException extends RejectedException {
    public ExhaustedException(String message, String reason) {
        super(message, reason);
    }
}
