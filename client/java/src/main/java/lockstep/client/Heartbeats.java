package lockstep.client;

import java.util.List;

/** Keeps a session alive, and tracks how long its grants are valid. Only {@link #timeLeft} is thread-safe. */
final class Heartbeats {
    /** The part of the TTL that the client does not use. Clocks that drift by 1% need at least a fiftieth. */
    static final int GRACE_DIVISOR = 20;
    private static final long MAX_INTERVAL = 10 * Clock.SECOND;
    /** Timers do not count the time during which the machine is suspended. */
    private static final long TICK_INTERVAL = 250 * Clock.MILLISECOND;

    private final Session session;
    private final ClusterLink link;
    private final long ttl;
    private final long stopMargin;
    private volatile Countdown validity = Countdown.EXPIRED;
    /** Starts when the last acknowledged heartbeat was sent. Opening the session counts as one. */
    private Countdown acknowledged;
    /** That heartbeat counts once the events up to this position have been applied. It is null if it already does. */
    private Position pendingPosition = Position.START;
    private EventLoop.Timer lossTimer;
    /** Heartbeats have their own socket, because a node stops reading one that is over its quota. */
    private Connection connection;
    private boolean isBound;

    Heartbeats(Session session, long ttl, long stopMargin) {
        this.session = session;
        this.link = session.link;
        this.ttl = ttl;
        this.stopMargin = stopMargin;
        this.acknowledged = newValidity();
    }

    long timeLeft() {
        return validity.timeLeft();
    }

    /** The first tick opens the socket, so that the first lock does not wait for its handshake. */
    void start() {
        link.loop.schedule(Math.min(timeUntilDue(), TICK_INTERVAL), () -> tick(1));
    }

    void stop() {
        validity = Countdown.EXPIRED;
        pendingPosition = null;
        if (connection != null) {
            connection.close(new NodeSocket.ClosedByClient("the session has ended"));
        }
    }

    /** Applies a heartbeat only after all earlier grant events, one of which may be a loss. */
    void applyIfCaughtUp() {
        if (pendingPosition != null && !pendingPosition.isAfter(session.stream.appliedPosition)) {
            if (timeLeft() <= stopMargin) {
                session.detectLosses(); // a late heartbeat must not hide a period in which the grants were invalid
            }
            pendingPosition = null;
            validity = acknowledged;
            scheduleLossCheck();
        }
    }

    private Countdown newValidity() {
        return Countdown.start(ttl - ttl / GRACE_DIVISOR);
    }

    private long timeUntilDue() {
        return Math.min(ttl / 6, MAX_INTERVAL) - acknowledged.elapsed();
    }

    private void scheduleLossCheck() {
        if (lossTimer != null) {
            lossTimer.cancel();
        }
        long untilLoss = timeLeft() - stopMargin;
        if (untilLoss > 0) {
            lossTimer = link.loop.schedule(Math.min(untilLoss, TICK_INTERVAL), this::scheduleLossCheck);
        } else {
            session.detectLosses();
        }
    }

    private void tick(int tries) {
        if (session.isEnded) {
            return;
        }
        if (timeUntilDue() > 0 && connection != null) {
            link.loop.schedule(Math.min(timeUntilDue(), TICK_INTERVAL), () -> tick(1));
        } else if (connection != null && connection.error == null) {
            send(tries);
        } else {
            var socket = new Connection(link);
            socket.timeout = Math.clamp(ttl / 5, Clock.SECOND, NodeSocket.RESPONSE_TIMEOUT);
            link.open(socket, () -> {
                connection = socket;
                isBound = false;
                tick(tries);
            }, _ -> retry(tries));
        }
    }

    private void send(int tries) {
        Countdown sent = newValidity();
        Json request = Json.of("sendHeartbeats", Json.of("heartbeats", List.of(Json.of("session", session.stream.sessionId))));
        Reply reply = (response, error) -> {
            if (error != null) {
                session.handleError(error);
            }
            Json result = error != null ? Json.object() : response.body().children("results").getFirst();
            String state = result.text("state");
            isBound = error == null && !state.equals("STATE_NOT_BOUND");
            if (state.equals("STATE_GONE")) {
                session.markEnded(null);
            } else if (state.equals("STATE_ALIVE") && !session.isEnded) {
                acknowledged = sent;
                pendingPosition = Position.parse(result.child("lastGrantChange"));
                applyIfCaughtUp();
                tick(1);
            } else {
                retry(tries);
            }
        };
        if (isBound) {
            link.callOn(connection, request, reply);
        } else {
            session.stream.callBound(connection, request, /* withEvents= */ false, reply);
        }
    }

    private void retry(int tries) {
        if (link.isRemoved && session.isStale()) {
            session.markEnded(null);
        } else {
            link.backOff(tries, () -> tick(tries + 1));
        }
    }
}
