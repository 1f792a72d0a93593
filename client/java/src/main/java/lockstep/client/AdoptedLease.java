package lockstep.client;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** Adopts a lease, and renews it until the application closes the grant. */
final class AdoptedLease extends Holding {
    private static final long TICK_INTERVAL = 250 * Clock.MILLISECOND;

    private final Json identity;
    /** The clusters that have been asked. A null outcome is still pending. */
    private final Map<ClusterLink, LockstepException> rejections = new HashMap<>();
    private volatile Countdown validity = Countdown.EXPIRED;
    private boolean isAdopted;

    AdoptedLease(ClientCore core, String secret) {
        super(core, "/", LockRequest.exclusive("the lease"));
        identity = LeaseRequests.identify(secret).put("adopter", Ids.randomPositiveNumber());
        record.validity = () -> validity.timeLeft();
    }

    @Override
    void start() {
        owner = new LockOwner(this);
    }

    /** Tries every cluster, because the secret does not identify one. */
    @Override
    void acquire() {
        List<ClusterLink> links = core.router.activeLinks();
        for (ClusterLink link : links) {
            if (!rejections.containsKey(link)) {
                rejections.put(link, null);
                renew(link, () -> !done.isSet() && isWanted() && !link.isRemoved,
                        (response, error) -> handleAdoption(link, response, error));
            }
            if (rejections.get(link) == null) {
                target.link = link; // a timeout should name a cluster that has not responded
            }
        }
        List<LockstepException> errors = links.stream().map(rejections::get).filter(Objects::nonNull).toList();
        List<LockstepException> conclusive = errors.stream().filter(error -> !error.reason().equals("lease_unknown")).toList();
        if (errors.size() == links.size()
                || conclusive.stream().anyMatch(error -> Errors.isGrantGone(error) || error.reason().equals("adopted"))) {
            LockstepException error = (conclusive.isEmpty() ? errors : conclusive).getFirst();
            fail(Errors.isGrantGone(error)
                    ? new LockLostException("cannot adopt the lease: " + error.getMessage(), error.reason()) : error);
        }
    }

    @Override
    void release(Consumer<Boolean> report) {
        if (!isAdopted) {
            report.accept(true);
        } else if (record.fences.size() == 1) {
            LeaseRequests.release(target.link, identity, core.timeout, report);
        } else {
            renewThenRelease(report);
        }
    }

    /** A lease has no hold limit. */
    @Override
    void extend(long hold, BooleanSupplier isWanted, Reply reply) {
        reply.accept(Json.object(), null);
    }

    @Override
    boolean hasOwnExpiry() {
        return true;
    }

    /** A release succeeds as long as any lock is left, so only a renewal detects the forced release of one. */
    private void renewThenRelease(Consumer<Boolean> report) {
        long deadline = Clock.now() + core.timeout;
        renew(target.link, () -> Clock.now() < deadline, (_, error) -> {
            boolean hasLostAny = error != null && Errors.isGrantGone(error);
            LeaseRequests.release(target.link, identity, core.timeout, wasHeld -> report.accept(wasHeld && !hasLostAny));
        });
    }

    private void handleAdoption(ClusterLink link, Json response, LockstepException error) {
        if (error != null) {
            recordRejection(link, error);
        } else if (!isWanted() || isAdopted) { // no other process can adopt it now
            LeaseRequests.release(link, identity, core.timeout, _ -> { });
        } else {
            isAdopted = true;
            target.link = link;
            record.addGrant(response.body().child("grant"));
            response.body().children("additionalGrants").forEach(record::addGrant);
            record.request = record.fences.keySet().stream().map(LockRequest::exclusive).reduce(LockRequest::and).orElseThrow();
            request = record.request;
            grant();
            keepAlive();
        }
    }

    /** A cluster that does not know the lease may list other clusters in its routing table. Its cached status may be weeks old. */
    private void recordRejection(ClusterLink link, LockstepException error) {
        Runnable later = () -> core.loop.schedule(TICK_INTERVAL, () -> recordRejection(link, error));
        Runnable accept = () -> {
            rejections.put(link, error);
            wake();
        };
        if (done.isSet() || !isWanted() || !error.reason().equals("lease_unknown")) {
            accept.run();
        } else if (link.isFederated) {
            core.router.fetchTable(link, /* replace= */ false, isFetched -> (isFetched ? accept : later).run());
        } else {
            (link.nodes.isProbingCurrentNode() ? later : accept).run();
        }
    }

    /** Continues after a loss or a close, because the server may still have the lease and the work may still be running. */
    private void keepAlive() {
        if (!isWanted()) {
            return;
        }
        target.link.keepRenewalSocketOpen();
        if (validity.elapsed() < core.ttl / 6) {
            core.loop.schedule(TICK_INTERVAL, this::keepAlive);
            return;
        }
        renew(target.link, this::isWanted, (_, error) -> {
            if (error == null || !Errors.isGrantGone(error)) {
                core.loop.schedule(TICK_INTERVAL, this::keepAlive);
                return;
            }
            if (error.reason().equals("revoked")) {
                record.markRevoked(error.getMessage());
            } else {
                record.markEnded(error.getMessage(), error.reason());
            }
            // A revoked lease expires unless it is released first. One that has lost a lock keeps the others until then.
            boolean isGone = record.isEnded && record.fences.size() == 1;
            core.loop.schedule(isGone ? 0 : validity.timeLeft() + core.ttl / 6, () -> {
                record.heldTokens.clear();
                wake();
            });
        });
    }

    private void renew(ClusterLink link, BooleanSupplier isWanted, Reply reply) {
        var sinceSent = new AtomicReference<Countdown>();
        BooleanSupplier beforeEachAttempt = () -> {
            sinceSent.set(Countdown.start(0));
            return isWanted.getAsBoolean();
        };
        LeaseRequests.send(link, Json.of("extendLease", identity.with("holdNs", core.ttl)), beforeEachAttempt, (response, error) -> {
            if (error == null) {
                detectLoss(); // a late response must not hide a period in which the lease was invalid
                validity = sinceSent.get().withHoldTime(response.body().number("holdRemainingNs"));
            }
            reply.accept(response, error);
        });
    }
}
