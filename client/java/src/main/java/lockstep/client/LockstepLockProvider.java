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
 * A lock provider for ShedLock 6 and 7. It is thread-safe.
 *
 * <p>As with other providers, a lock is not renewed and expires after {@code lockAtMostFor}, even if its
 * job is still running. An outage throws {@link UnavailableException} instead of skipping the job.
 */
public final class LockstepLockProvider implements ExtensibleLockProvider {
    private final LockstepClient client;
    private final String prefix;

    /** Creates a provider whose locks are children of {@code prefix}, such as {@code /billing/shedlock}. */
    public LockstepLockProvider(LockstepClient client, String prefix) {
        this.client = Objects.requireNonNull(client);
        this.prefix = LockNames.checkPrefix(prefix);
    }

    @Override
    public Optional<SimpleLock> lock(LockConfiguration config) {
        LockRequest request = LockRequest.exclusive(LockNames.toPath(prefix, config.getName()));
        var terms = new Lease.Terms(ttlOf(config), Duration.ZERO, /* isRenewed= */ false);
        boolean wasInterrupted = Thread.interrupted();
        try {
            Grant grant = new AcquireCall(client, request, terms, Countdown.start(Duration.ZERO)).run();
            return Optional.of(new JobLock(config, grant.lease));
        } catch (NotAcquiredException held) {
            return Optional.empty();
        } catch (InterruptedException interrupted) {
            wasInterrupted = true;
            throw new LockException("interrupted while acquiring " + config.getName(), interrupted);
        } finally {
            LockstepLock.restoreInterrupt(wasInterrupted);
        }
    }

    private static Duration ttlOf(LockConfiguration config) {
        if (config.getLockAtMostFor().compareTo(Lease.MAX_TTL) > 0) {
            throw new InvalidRequestException(config.getName() + ": lockAtMostFor must be at most 30 days");
        }
        return config.getLockAtMostFor();
    }

    private static final class JobLock extends AbstractSimpleLock {
        private final Lease lease;
        private final Countdown minimumHold;

        JobLock(LockConfiguration config, Lease lease) {
            super(config);
            this.lease = lease;
            this.minimumHold = Countdown.start(Duration.between(ClockProvider.now(), config.getLockAtLeastUntil()));
        }

        /** ShedLock has no way to report a loss, so the lease only logs it. */
        @Override
        protected void doUnlock() {
            lease.releaseAfter(minimumHold);
        }

        /** An extension never shortens the lock. In an outage, it blocks until the lock expires. */
        @Override
        protected Optional<SimpleLock> doExtend(LockConfiguration config) {
            return lease.extend(ttlOf(config)) ? Optional.of(new JobLock(config, lease)) : Optional.empty();
        }
    }
}
