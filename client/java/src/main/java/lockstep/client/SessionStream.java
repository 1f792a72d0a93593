package lockstep.client;

import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.NavigableMap;
import java.util.Queue;
import java.util.SequencedMap;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.function.Predicate;
import java.util.function.Supplier;

/**
 * Binds a session to the request socket, and sends its writes at most once. It applies responses and events in
 * log order, and fetches the session's state after any gap. See docs/internals/protocol.md. It runs in the event loop.
 */
final class SessionStream {
    private static final int SEQUENCE_WINDOW = 64;
    /** On a slow link, a release waits behind these bytes. */
    private static final int MAX_PAYLOAD_BYTES_IN_FLIGHT = 24 << 10;

    /** Zero until the session is open. */
    long sessionId;
    Position appliedPosition = Position.START;

    private final ClusterLink link;
    private final Session session;
    private final Json options;
    private final byte[] secret = Ids.randomText().getBytes(StandardCharsets.UTF_8);
    /** In sequence order. */
    private final SequencedMap<Long, SequencedRequest> openRequests = new LinkedHashMap<>();
    private final Queue<SequencedRequest> urgentBacklog = new ArrayDeque<>();
    private final Queue<SequencedRequest> backlog = new ArrayDeque<>();
    private final NavigableMap<Long, SequencedRequest> retries = new TreeMap<>();
    /** The socket that delivers the session's frames. It is null after a gap, until the state has been applied. */
    private Connection connection;
    private long lastFrameAt = Clock.NEVER;
    private LockstepException endError;
    private long lastSequence;
    private int gapCount;
    private int retryCount;
    private boolean isRetrying;
    private boolean isAttaching;

    SessionStream(ClusterLink link, Session session, Json options) {
        this.link = link;
        this.session = session;
        this.options = options;
        markGap();
    }

    /** Returns when the node that delivers the session's events was last known to be responsive. */
    long lastFrameAt() {
        return connection == null ? lastFrameAt : connection.receivedAt;
    }

    /** Sends a request when the window allows it. Urgent requests, such as releases, go first. */
    void submit(SequencedRequest request, boolean isUrgent) {
        if (endError != null) {
            request.finish(null, endError);
            return;
        }
        (isUrgent ? urgentBacklog : backlog).add(request);
        sendBacklog();
    }

    void dropRequests(Predicate<SequencedRequest> shouldDrop, Supplier<LockstepException> error) {
        var dropped = new ArrayList<SequencedRequest>();
        for (Collection<SequencedRequest> requests : List.of(openRequests.values(), urgentBacklog, backlog)) {
            requests.removeIf(request -> shouldDrop.test(request) && dropped.add(request));
        }
        if (!dropped.isEmpty()) {
            LockstepException failure = error.get();
            dropped.forEach(request -> request.finish(null, failure));
            sendBacklog();
        }
    }

    /** Fails all current and future requests. */
    void stop(LockstepException error) {
        endError = error;
        if (connection != null) {
            connection.onPush = null; // ends the keepalives
        }
        markGap();
        dropRequests(_ -> true, () -> error);
    }

    /** Ends a stopped session on the server. It retries through outages, which pause expiry. */
    void endSession(int tries, Runnable onDone) {
        if (sessionId == 0 || link.isRemoved) {
            onDone.run();
            return;
        }
        Reply reply = (_, error) -> {
            if (error instanceof UnavailableException) {
                link.backOff(tries, () -> endSession(tries + 1, onDone));
            } else {
                onDone.run(); // after any other error, the session expires
            }
        };
        Json header = Json.of("session", sessionId).put("sequence", lastSequence + 1).put("ackedThrough", lastSequence);
        Json request = Json.of("endSession", Json.of("header", header));
        link.connect(socket -> callBound(socket, request, /* withEvents= */ false, reply), error -> reply.accept(null, error));
    }

    /** Binds the session to a socket and sends a request, in one round trip. A successful reply is called in stream order. */
    void callBound(Connection socket, Json request, boolean withEvents, Reply reply) {
        var bindError = new CompletableFuture<LockstepException>();
        Json bind = Json.of("session", sessionId).put("secret", secret).put("withoutEvents", !withEvents);
        link.callOn(socket, Json.of("bindSession", bind), (_, error) -> bindError.complete(error));
        link.callOn(socket, request, (response, error) -> {
            if (bindError.isDone()) {
                LockstepException cause = bindError.resultNow();
                reply.accept(cause == null ? response : null, cause == null ? error : cause);
                return;
            }
            // A node confirms its leadership before it rejects a binding, so the response can overtake that rejection.
            LockstepException fallback = error != null ? error : new UnavailableException("the session is not bound", "not_bound");
            var _ = bindError.thenAcceptAsync(cause -> reply.accept(null, cause != null ? cause : fallback), link.loop::defer);
        });
    }

    private void markGap() {
        lastFrameAt = lastFrameAt();
        connection = null;
        gapCount++;
        if (!isAttaching) {
            isAttaching = true;
            link.loop.defer(() -> attach(1));
        }
    }

    private void attach(int tries) {
        if (endError == null) {
            link.connect(socket -> attachTo(socket, tries), error -> retryAttach(error, tries));
        }
    }

    private void attachTo(Connection socket, int tries) {
        if (endError != null) {
            return;
        }
        socket.onPush = this::handlePush;
        int gapsAtStart = gapCount;
        Reply reply = (response, error) -> {
            if (error != null || gapCount != gapsAtStart) {
                retryAttach(error, tries);
            } else if (response.has("sessionOpened")) {
                sessionId = response.body().number("session");
                link.log.debug("opened session " + sessionId);
                session.handleOpened();
                resume(socket, response.body());
            } else {
                applyState(response.body());
                resume(socket, response.body());
            }
        };
        if (sessionId == 0) {
            link.callOn(socket, Json.of("openSession", options.with("secret", secret)), reply);
        } else {
            callBound(socket, Json.of("getSession", Json.of("session", sessionId)), /* withEvents= */ true, reply);
        }
    }

    private void retryAttach(LockstepException error, int tries) {
        if (error != null) {
            session.handleError(error);
        }
        dropUnwanted();
        link.backOff(tries, () -> attach(tries + 1));
    }

    /** The stored responses come first, so that the state can then show which of their grants have ended. */
    private void applyState(Json state) {
        for (Json response : state.children("responses")) {
            SequencedRequest request = openRequests.get(response.number("sequence"));
            if (request != null) {
                finish(request, response);
            }
        }
        session.applyState(state);
    }

    private void resume(Connection socket, Json state) {
        if (endError != null) {
            return;
        }
        dropUnwanted();
        isAttaching = false;
        connection = socket;
        advanceTo(Position.parse(state.child("position")));
        retries.clear();
        List.copyOf(openRequests.values()).forEach(this::send);
        sendBacklog();
    }

    private void dropUnwanted() {
        dropRequests(request -> !request.isWanted(), link::newOutageError);
    }

    private void sendBacklog() {
        while (connection != null && !(urgentBacklog.isEmpty() && backlog.isEmpty())) {
            Queue<SequencedRequest> queue = urgentBacklog.isEmpty() ? backlog : urgentBacklog;
            long acked = openRequests.isEmpty() ? lastSequence : openRequests.firstEntry().getKey() - 1;
            int window = urgentBacklog.isEmpty() ? link.inFlightLimit.value() : SEQUENCE_WINDOW;
            if (lastSequence - acked >= window || (queue.element().payloadBytes > 0 && isPayloadLimitReached())) {
                return;
            }
            SequencedRequest request = queue.remove();
            if (!request.isWanted()) {
                request.finish(null, link.newOutageError());
                continue;
            }
            request.sequence = ++lastSequence;
            openRequests.put(request.sequence, request);
            request.frame = request.buildFrame(Json.of("session", sessionId).put("sequence", request.sequence)
                    .put("ackedThrough", acked).put("eventsSeenThrough", appliedPosition.toJson()));
            send(request);
        }
    }

    private boolean isPayloadLimitReached() {
        return openRequests.values().stream().mapToInt(request -> request.payloadBytes).sum() >= MAX_PAYLOAD_BYTES_IN_FLIGHT;
    }

    private void send(SequencedRequest request) {
        connection.request(request.frame, response -> handleResponse(request.sequence, response));
    }

    private void handlePush(Json frame) {
        if (frame == null) {
            markGap();
        } else if (frame.has("sessionEvents")) {
            applyEvents(frame.child("sessionEvents"));
        } else if (frame.number("session") == sessionId) { // the response to a request that was sent on an earlier socket
            handleResponse(frame.number("sequence"), frame);
        }
    }

    private void applyEvents(Json batch) {
        if (batch.number("session") != sessionId) {
            return;
        }
        for (Json event : batch.children("events")) {
            Position position = Position.parse(event.child("position"));
            if (connection != null && position.isAfter(appliedPosition)) {
                session.applyEvent(event);
                advanceTo(position);
            }
        }
        if (batch.isTrue("interrupted")) {
            markGap();
        }
    }

    private void handleResponse(long sequence, Json response) {
        if (response == null || connection == null) { // the state will have the response, or else the request is sent again
            return;
        }
        SequencedRequest request = openRequests.get(sequence);
        if (response.has("problem")) {
            if (request != null) {
                handleProblem(request, response);
            }
            return;
        }
        // A rejection changes nothing, and need not arrive in log order.
        Position position = response.has("rejection") ? Position.START : Position.parse(response.body().child("position"));
        if (request != null && response.has("granted") && appliedPosition.isAfter(position)) {
            markGap(); // only the state can tell whether the grant still exists
            return;
        }
        link.recordSuccess(connection);
        if (request != null) {
            retryCount = 0;
            if (!backlog.isEmpty() && !response.has("released")) { // a release succeeds even over the quota
                link.inFlightLimit.increase();
            }
            finish(request, response);
        }
        advanceTo(position);
        sendBacklog();
    }

    private void finish(SequencedRequest request, Json response) {
        openRequests.remove(request.sequence);
        link.progressAt = Clock.now();
        LockstepException error = Errors.fromFrame(response);
        if (error == null) {
            request.finish(response, null);
        } else if (Errors.isSessionGone(error)) {
            session.handleError(error);
            request.finish(null, Session.newEndedError());
        } else {
            request.finish(null, error);
        }
    }

    private void advanceTo(Position position) {
        appliedPosition = appliedPosition.max(position);
        session.heartbeats.applyIfCaughtUp();
    }

    private void handleProblem(SequencedRequest request, Json response) {
        LockstepException error = Errors.fromFrame(response);
        if (!(error instanceof UnavailableException)) {
            finish(request, response);
            sendBacklog();
        } else if (error.reason().equals("not_bound")) {
            markGap();
        } else {
            retries.put(request.sequence, request);
            scheduleRetries();
            link.recordProblem(connection, error);
        }
    }

    private void scheduleRetries() {
        if (!isRetrying && !retries.isEmpty()) {
            isRetrying = true;
            retryCount++;
            link.backOff(retryCount, this::sendRetries);
        }
    }

    /** Retries the oldest requests first, because they keep the window from advancing. */
    private void sendRetries() {
        isRetrying = false;
        retries.keySet().retainAll(connection == null ? Set.of() : openRequests.keySet());
        int capacity = Math.max(link.inFlightLimit.value() - (openRequests.size() - retries.size()), 1);
        for (int i = 0; i < capacity && !retries.isEmpty(); i++) {
            SequencedRequest request = retries.pollFirstEntry().getValue();
            if (request.isWanted()) {
                send(request);
            } else {
                dropRequests(request::equals, link::newOutageError);
            }
        }
        scheduleRetries();
    }
}
