package lockstep.client;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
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
        var terms = new Lease.Terms(config.getLockAtMostFor(), Duration.ZERO, /* isRenewed= */ false);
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

    private static final class JobLock extends AbstractSimpleLock {
        private final Lease lease;
        private final Countdown minimumHold;

        JobLock(LockConfiguration config, Lease lease) {
            super(config);
            this.lease = lease;
            this.minimumHold = Countdown.start(config.getLockAtLeastFor());
        }

        /** ShedLock has no way to report a loss, so the lease only logs it. */
        @Override
        protected void doUnlock() {
            lease.releaseAfter(minimumHold);
        }

        @Override
        protected Optional<SimpleLock> doExtend(LockConfiguration config) {
            try {
                if (lease.extend(config.getLockAtMostFor())) {
                    return Optional.of(new JobLock(config, lease));
                }
            } catch (InterruptedException interrupted) {
                Thread.currentThread().interrupt();
                throw new LockException("interrupted while extending " + config.getName(), interrupted);
            }
            lease.markEnded(); // ShedLock will not unlock it, but the job may still be running, so let it expire
            lease.abandon();
            return Optional.empty();
        }
    }
}
