package lockstep.client;

/** The client was closed before or during the call. */
public final class ClientClosedException extends LockstepException {
    ClientClosedException() {
        super("the Lockstep client is closed: stop your workers before you close it", "closed");
    }
}
