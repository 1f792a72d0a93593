package lockstep.client;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;

/**
 * A lock provider for ShedLock 7. It is thread-safe.
 *
 * <p>As with other providers, a lock is not renewed and expires after {@code lockAtMostFor}, even if its
 * job is still running. An outage throws {@link LockException} instead of skipping the job.
 */
public final class LockstepLockProvider implements ExtensibleLockProvider {
    private final LockstepClient client;
    private final String prefix;

    /** Creates a provider whose locks are children of {@code prefix}, such as {@code /billing/shedlock}. */
    public LockstepLockProvider(LockstepClient client, String prefix) {
        this.client = Objects.requireNonNull(client);
        this.prefix = LockNames.checkPrefix(prefix);
    }

    /** Ignores interrupts. Any error is a {@link LockException}, whose cause is the {@link LockstepException}. */
    @Override
    public Optional<SimpleLock> lock(LockConfiguration config) {
        try {
            var lease = new JobLease(client.core, LockNames.toPath(prefix, config.getName()), ttlOf(config));
            return lease.tryAcquire() ? Optional.of(new JobLock(config, lease)) : Optional.empty();
        } catch (LockstepException error) {
            throw new LockException("cannot lock " + config.getName() + ": " + error.getMessage(), error);
        }
    }

    private static long ttlOf(LockConfiguration config) {
        try {
            return Arguments.checkDuration("lockAtMostFor", config.getLockAtMostFor(), /* minimumMillis= */ 1);
        } catch (InvalidRequestException invalid) {
            throw new LockException(config.getName() + ": " + invalid.getMessage(), invalid);
        }
    }

    private static final class JobLock extends AbstractSimpleLock {
        private final JobLease lease;
        private final long minimumHoldEnd;

        JobLock(LockConfiguration config, JobLease lease) {
            super(config);
            this.lease = lease;
            this.minimumHoldEnd = Clock.now() + Clock.toNanos(Duration.between(ClockProvider.now(), config.getLockAtLeastUntil()));
        }

        @Override
        protected void doUnlock() {
            lease.releaseAfter(minimumHoldEnd - Clock.now());
        }

        /** An extension never shortens the lock. In an outage, it blocks until the lock expires. */
        @Override
        protected Optional<SimpleLock> doExtend(LockConfiguration config) {
            return lease.extend(ttlOf(config)) ? Optional.of(new JobLock(config, lease)) : Optional.empty();
        }
    }
}
