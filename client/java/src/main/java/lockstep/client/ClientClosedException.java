package lockstep.client;

/** The client, watch or subscription was closed before or during the call. */
public final class ClientClosedException extends LockstepException {
    public ClientClosedException() {
        this("the Lockstep client is closed: stop your workers before you close it");
    }

    public ClientClosedException(String message) {
        super(message, "closed");
    }
}
