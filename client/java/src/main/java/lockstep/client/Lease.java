package lockstep.client;

/**
 * Locks that belong to a secret instead of a process. Nothing renews them until a client calls {@link LockstepClient#adopt}.
 *
 * @param path the first path of the request, which {@code token} and {@code floor} belong to
 * @param secret gives full control over the locks, so treat it like a password
 */
public record Lease(String path, long token, long floor, String secret) {
    /** Leaves out the secret. */
    @Override
    public String toString() {
        return "Lease[" + path + ", token " + token + "]";
    }
}
