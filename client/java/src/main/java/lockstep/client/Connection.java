package lockstep.client;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** Matches responses to the requests that are pipelined on one socket. It closes when idle, unless a frame is expected. */
final class Connection extends NodeSocket {
    private static final long KEEPALIVE_INTERVAL = 500 * Clock.MILLISECOND;
    /** Longer than the heartbeat interval, and shorter than the idle timeouts of proxies. */
    private static final long IDLE_TIMEOUT = 20 * Clock.SECOND;

    /** Receives the frames that are not responses, and null when the socket closes. */
    Consumer<Json> onPush;
    BooleanSupplier needsKeepalive = () -> false;
    /** When the node started to respond with errors, or {@link Clock#FOREVER}. */
    long failingSince = Clock.FOREVER;

    private final Map<Long, Consumer<Json>> handlers = new LinkedHashMap<>();
    private long lastId;
    private int longPollCount;

    Connection(ClusterLink link) {
        super(link, "/lockstep.v1.Stream/Requests");
    }

    /** Sends a request. The handler is called in stream order, or with null if the socket closes first. */
    void request(Json request, Consumer<Json> handler) {
        if (error != null) {
            handler.accept(null);
            return;
        }
        if (!isResponseDue()) {
            waitingSince = Clock.now();
        }
        lastId++;
        if (request.has("awaitLease")) {
            longPollCount++;
            handlers.put(lastId, response -> {
                longPollCount--;
                handler.accept(response);
            });
        } else {
            handlers.put(lastId, handler);
        }
        send(request.with("id", lastId));
    }

    @Override
    void close(Exception cause) {
        if (error != null) {
            return;
        }
        super.close(cause);
        if (onPush != null) {
            onPush.accept(null);
        }
        List<Consumer<Json>> pending = List.copyOf(handlers.values());
        handlers.clear();
        pending.forEach(handler -> handler.accept(null));
    }

    @Override
    void handleFrame(Json frame) {
        Consumer<Json> handler = handlers.remove(frame.number("id"));
        if (handler != null) {
            handler.accept(frame);
        } else if (onPush != null) {
            onPush.accept(frame);
        }
    }

    @Override
    void handleOversized(Json frame, String detail) {
        handleFrame(Json.of("id", frame.number("id")).put("problem", Json.of("code", "CODE_INVALID").put("detail", detail)));
    }

    @Override
    boolean isResponseDue() {
        return handlers.size() > longPollCount;
    }

    @Override
    void handleIdleTick() {
        if (onPush == null && longPollCount == 0 && !needsKeepalive.getAsBoolean()) {
            if (quietTime() >= IDLE_TIMEOUT) {
                close(new ClosedByClient("the connection was idle"));
            }
        } else if (quietTime() >= KEEPALIVE_INTERVAL) {
            request(Json.of("ping", Json.object()), _ -> { });
            waitingSince -= Math.max(KEEPALIVE_INTERVAL - roundTrip, 0); // the node may have been silent since its last frame
        }
    }
}
