package lockstep.client;

import java.util.List;

/**
 * Polls rate limiters until the server allows or denies the request. Concurrent calls are pipelined in call
 * order, so only a retry can reorder them. {@link SendOrder} would limit a client to one permit per round trip.
 */
final class PermitCall extends Call {
    /** More would not fit in the server's queue, and would use up the request quota. */
    private static final int MAX_POLLERS = 1000;
    private static final long WITHDRAW_TIMEOUT = 2 * Clock.SECOND;

    /** The result. */
    Json decision;

    private final Json body;
    private final List<String> keys;
    private boolean isWaitingForSlot;
    /** Null unless the call has one of the slots. */
    private RequestSlots slots;
    private long nextPollAt = Clock.NEVER;
    private boolean mayBeQueued;

    /** The server routes a request by its smallest path, which must be the first. */
    PermitCall(ClientCore core, List<Json> limits, long wait) {
        super(core, limits.getFirst().text("path"));
        this.wait = wait;
        body = Json.of("limits", limits).put("requestId", Ids.randomText());
        keys = limits.stream().map(limit -> "rate " + limit.text("path") + " " + limit.number("periodNs") + " " + limit.text("key"))
                .toList();
    }

    @Override
    void start() {
        if (failIfCircuitIsOpen()) {
            return;
        }
        if (hasWaitLimit()) {
            poll();
            return;
        }
        isWaitingForSlot = true;
        RequestSlots shared = core.pollerSlots.computeIfAbsent(keys, _ -> new RequestSlots(core.loop, () -> MAX_POLLERS));
        shared.acquire("", () -> {
            slots = shared;
            isWaitingForSlot = false;
            nextPollAt = Clock.now();
            if (isWanted()) {
                poll();
            } else {
                releaseSlot();
            }
        });
    }

    @Override
    void cleanUp() {
        releaseSlot();
        if (!mayBeQueued) {
            core.remove(this);
            return;
        }
        mayBeQueued = false;
        long deadline = Clock.now() + WITHDRAW_TIMEOUT; // the entry in the queue expires anyway
        target.link.call(Json.of("takePermits", body.with("withdraw", true)), () -> Clock.now() < deadline, (_, _) -> core.remove(this));
    }

    /** A pause between polls is not an outage. */
    @Override
    long lastProgressAt() {
        return isWaitingForSlot ? Clock.now() : Math.max(super.lastProgressAt(), nextPollAt);
    }

    private void poll() {
        mayBeQueued = wait > 0 && isWanted();
        Json request = Json.of("takePermits", body.with("waitNs", hasWaitLimit() ? waitLeft() : -1));
        RouteTarget.Attempt attempt = (link, isWantedHere, reply) -> link.call(request, isWantedHere, reply);
        target.call(attempt, this::isWanted, /* isPinned= */ true, (response, error) -> {
            if (error != null) {
                fail(error);
            } else if (isWanted()) {
                applyDecision(response.body());
            }
        });
    }

    private void applyDecision(Json received) {
        target.link.progressAt = Clock.now();
        target.rejection = null;
        mayBeQueued = received.isTrue("queued");
        if (mayBeQueued) {
            long pause = Math.min(received.number("retryAfterNs"), waitLeft());
            nextPollAt = Clock.now() + pause;
            core.loop.schedule(pause, this::poll);
        } else {
            decision = received;
            cleanUp();
            succeed();
        }
    }

    private void releaseSlot() {
        if (slots != null) {
            slots.release();
            if (slots.isIdle()) {
                core.pollerSlots.remove(keys);
            }
            slots = null;
        }
    }
}
