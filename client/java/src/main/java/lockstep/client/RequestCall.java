package lockstep.client;

/** A call that has one response and leaves nothing to undo, such as a read. */
final class RequestCall extends Call {
    /** Starts the work in the event loop. */
    interface Work {
        void start(RequestCall call, Reply reply);
    }

    private final Work work;
    private long timeout;
    private boolean isWaitingCall;
    private Holding requiredHolding;
    private Json response;

    RequestCall(ClientCore core, String path, Work work) {
        super(core, path);
        this.work = work;
        this.timeout = core.timeout;
    }

    /** Creates a call that sends an idempotent request to the cluster that owns a path. */
    static RequestCall routed(ClientCore core, String path, Json request) {
        return routed(core, path, request, /* isPinned= */ false);
    }

    /** See {@link RouteTarget#call} for {@code isPinned}. */
    static RequestCall routed(ClientCore core, String path, Json request, boolean isPinned) {
        return new RequestCall(core, path, (call, reply) ->
                call.target.call((link, isWantedHere, next) -> link.call(request, isWantedHere, next), call::isWanted, isPinned, reply));
    }

    RequestCall withTimeout(long nanos) {
        timeout = nanos;
        return this;
    }

    /** Makes it handle outages and moves like a lock request with this wait limit. */
    RequestCall withWait(long nanos, boolean shouldWaitOutOutages) {
        isWaitingCall = true;
        wait = nanos;
        waitsOutOutages = shouldWaitOutOutages;
        return this;
    }

    /** Makes it fail when a lock is lost or released. */
    RequestCall whileHolding(Holding holding) {
        requiredHolding = holding;
        return this;
    }

    RequestCall outlivingClose() {
        outlivesClose = true;
        return this;
    }

    /** Returns the body of the response. */
    Json send() throws InterruptedException {
        run();
        return response.body();
    }

    Json sendUninterruptibly() {
        runUninterruptibly();
        return response.body();
    }

    /** The call must have succeeded. */
    Json responseBody() {
        return response.body();
    }

    @Override
    void start() {
        if (isWaitingCall && failIfCircuitIsOpen()) {
            return;
        }
        work.start(this, (result, error) -> {
            if (error != null) {
                fail(error);
            } else if (!done.isSet()) {
                response = result;
                core.remove(this);
                succeed();
            }
        });
    }

    @Override
    void advance() {
        if (requiredHolding != null && !requiredHolding.isValid()) {
            fail(requiredHolding.invalidError());
        }
    }

    @Override
    long deadline() {
        return isWaitingCall ? super.deadline() : startedAt + timeout;
    }
}
