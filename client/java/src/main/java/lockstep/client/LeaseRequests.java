package lockstep.client;

import java.nio.charset.StandardCharsets;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** Extends and releases leases. These run in the event loop. */
final class LeaseRequests {
    private static final long RETRY_INTERVAL = 250 * Clock.MILLISECOND;

    private LeaseRequests() {}

    /** Returns the start of a request's body. */
    static Json identify(String secret) {
        return Json.of("secret", secret.getBytes(StandardCharsets.UTF_8));
    }

    /** The server does not record that it had no capacity for one of these requests, so a retry can succeed. */
    static void send(ClusterLink link, Json request, BooleanSupplier isWanted, Reply reply) {
        link.call(request, isWanted, (response, error) -> {
            if (error != null && error.reason().equals("resource_exhausted")) {
                link.loop.schedule(RETRY_INTERVAL, () -> send(link, request, isWanted, reply));
            } else {
                reply.accept(response, error);
            }
        });
    }

    /** Reports false if the lease had already ended. If the cluster does not respond in time, the lease expires. */
    static void release(ClusterLink link, Json body, long timeout, Consumer<Boolean> report) {
        long deadline = Clock.now() + timeout;
        send(link, Json.of("releaseLease", body), () -> Clock.now() < deadline,
                (_, error) -> report.accept(error == null || !Errors.isGrantGone(error)));
    }
}
