package lockstep.client;

import java.util.Objects;
import org.springframework.integration.support.locks.LockRegistry;

/** A {@link LockRegistry} for Spring Integration 7. It is thread-safe, and keeps no state for unlocked keys. */
public final class LockstepLockRegistry implements LockRegistry<LockstepLock> {
    private final LockstepClient client;
    private final String prefix;

    /** Creates a registry whose locks are children of {@code prefix}, such as {@code /billing/locks}. */
    public LockstepLockRegistry(LockstepClient client, String prefix) {
        this.client = Objects.requireNonNull(client);
        this.prefix = LockNames.checkPrefix(prefix);
    }

    /**
     * Returns the lock for a key, which is escaped into one path segment.
     *
     * @throws InvalidRequestException unless the key is a string. The text of other objects may differ between JVMs.
     */
    @Override
    public LockstepLock obtain(Object key) {
        if (!(key instanceof String name)) {
            throw new InvalidRequestException("the lock key must be a String, got " + key.getClass().getName());
        }
        return client.reentrantLock(LockNames.toPath(prefix, name));
    }
}
