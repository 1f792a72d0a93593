package lockstep.client;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.net.ConnectException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandler;
import java.net.http.HttpResponse.BodySubscribers;
import java.net.http.HttpResponse.ResponseInfo;
import java.nio.charset.StandardCharsets;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import javax.net.ssl.SSLException;

/** Sends single requests to nodes, over HTTP/2 where possible. It is thread-safe and never waits for the network. */
final class Transport {
    /** A successful response. {@code sentAt} was read before the request was sent. */
    record Response(JsonObject body, Countdown sentAt) {}

    static final Duration RELOAD_INTERVAL = Duration.ofSeconds(1);
    /** Exceeds the 2 seconds for which a node itself looks for a leader. */
    private static final Duration REQUEST_TIMEOUT = Duration.ofSeconds(3);
    private static final Duration LONG_POLL_ALLOWANCE = Duration.ofSeconds(1);

    private final String password;
    private final Background background;
    private final Certificates certificates;
    private Countdown nextReload = Countdown.start(RELOAD_INTERVAL);
    private CompletableFuture<?> latestReload = CompletableFuture.completedFuture(null);
    /** Long polls have their own connections, so that they cannot use up a proxy's streams and block renewals. */
    private final Map<Boolean, HttpClient> clientsByIsLongPoll = new HashMap<>();
    /** The addresses that have responded to the current clients. It is replaced together with them. */
    private Set<String> connectedAddresses = ConcurrentHashMap.newKeySet();

    Transport(ClientConfig config, Background background) {
        this.password = config.password();
        this.background = background;
        this.certificates = new Certificates(config);
    }

    /** Sends a request. The future fails with a {@link LockstepException}. */
    CompletableFuture<Response> post(String address, String method, JsonObject body) {
        return send(/* isLongPoll= */ false, address, newRequest(address, method, body), Wire.text(body, "path"), REQUEST_TIMEOUT);
    }

    /** Sends a request that the node abandons after {@code limit}, even if this process is paused. */
    CompletableFuture<Response> longPoll(String address, String method, JsonObject body, Duration limit) {
        HttpRequest.Builder request = newRequest(address, method, body).header("Connect-Timeout-Ms", "" + (limit.toMillis() + 1));
        return send(/* isLongPoll= */ true, address, request, Wire.text(body, "path"), limit.plus(LONG_POLL_ALLOWANCE));
    }

    /** Starts reloading the certificate files if that is due. The future completes when it has finished or stalled. */
    synchronized CompletableFuture<?> reloadCertificatesIfDue() {
        if (nextReload.isExpired()) {
            nextReload = Countdown.start(Countdown.FOREVER);
            var reload = CompletableFuture.runAsync(this::reloadCertificates, background.workers);
            latestReload = background.whenDoneOrAfter(reload, REQUEST_TIMEOUT);
        }
        return latestReload.copy();
    }

    /** Closes the connections. Before Java 21 this is left to the garbage collector. */
    synchronized void close() {
        for (HttpClient http : clientsByIsLongPoll.values()) {
            try {
                HttpClient.class.getMethod("shutdownNow").invoke(http);
            } catch (ReflectiveOperationException missingMethod) {
                break;
            }
        }
        dropConnections();
    }

    private HttpRequest.Builder newRequest(String address, String method, JsonObject body) {
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create("https://" + address + "/lockstep.v1." + method))
                .headers("Content-Type", "application/json", "User-Agent", "lockstep-java")
                .POST(BodyPublishers.ofString(body.toString()));
        return password.isEmpty() ? request : request.header("Authorization", "Bearer " + password);
    }

    private CompletableFuture<Response> send(
            boolean isLongPoll, String address, HttpRequest.Builder request, String path, Duration timeout) {
        HttpClient http; // if a callback referred to this, its own connections would keep it from being collected
        Set<String> connected;
        synchronized (this) {
            try {
                http = httpClient(isLongPoll);
            } catch (RuntimeException | InternalError creationError) { // for example, no file descriptors
                return CompletableFuture.failedFuture(toNetworkError(creationError));
            }
            connected = connectedAddresses;
        }
        var result = new CompletableFuture<Response>();
        Countdown sentAt = Countdown.start(Duration.ZERO);
        // The future from sendAsync completes on the common pool, which the application may have
        // exhausted. The body handler runs on our own threads, so it delivers the response.
        BodyHandler<Boolean> handler = head -> BodySubscribers.mapping(BodySubscribers.ofString(StandardCharsets.UTF_8), text -> {
            connected.add(address);
            try {
                return result.complete(new Response(parseResponse(head, text, path), sentAt));
            } catch (LockstepException error) {
                return result.completeExceptionally(error);
            }
        });
        var exchange = http.sendAsync(request.build(), handler);
        exchange.whenComplete((response, error) -> {
            if (error != null) {
                result.completeExceptionally(toNetworkError(error));
            }
        });
        // The JDK's request timeout does not cover the response body.
        return background.failAfter(timeout, result, () -> {
            dropDeadConnection(connected, address);
            background.workers.execute(() -> exchange.cancel(true));
            return new UnavailableException("request timed out", "");
        });
    }

    private static JsonObject parseResponse(ResponseInfo head, String text, String path) {
        String reason = head.headers().firstValue("Lockstep-Reason").orElse("");
        if (head.statusCode() != 200 && reason.isEmpty()) {
            throw new UnavailableException("proxy returned HTTP status " + head.statusCode(), "");
        }
        String code;
        String message;
        try {
            JsonObject body = JsonParser.parseString(text).getAsJsonObject();
            if (head.statusCode() == 200) {
                return body;
            }
            code = Wire.text(body, "code");
            message = (path.isEmpty() ? "" : path + ": ") + Wire.text(body, "message");
        } catch (RuntimeException malformed) {
            throw new UnavailableException("the response is not from the Lockstep API", "");
        }
        throw switch (reason) {
            case "moved" -> new MovedException(message, List.of(head.headers().firstValue("Lockstep-Addresses").orElse("").split(",")));
            case "too_slow" -> new UnavailableException(message, reason);
            case "held", "timed_out", "deadlock", "wait_die" -> new NotAcquiredException(message, reason);
            case "run_too_old" -> new RunRejectedException(message, reason);
            default -> switch (code) {
                case "unavailable", "deadline_exceeded" -> new UnavailableException(message, reason);
                case "unauthenticated", "permission_denied" -> new DeniedException(message, reason);
                case "invalid_argument" -> new InvalidRequestException(message, reason);
                default -> new RejectedException(message, reason);
            };
        };
    }

    private static LockstepException toNetworkError(Throwable error) {
        Throwable failure = error instanceof CompletionException ? error.getCause() : error;
        for (Throwable cause = failure; cause != null; cause = cause.getCause()) {
            if (cause instanceof CertificateException) {
                return new ConfigException(cause.getMessage());
            }
        }
        String hint = failure instanceof ConnectException ? "cannot connect; "
                : failure instanceof SSLException ? "check that this is a node's client port, such as 7411; " : "";
        return new UnavailableException(hint + failure, "");
    }

    private HttpClient httpClient(boolean isLongPoll) {
        reloadCertificatesIfDue();
        return clientsByIsLongPoll.computeIfAbsent(isLongPoll, unused -> HttpClient.newBuilder()
                .sslContext(certificates.context()).executor(background.workers)
                .proxy(HttpClient.Builder.NO_PROXY).connectTimeout(REQUEST_TIMEOUT).build());
    }

    /** Reads the files without the monitor, so that a stalled disk cannot block requests. */
    private void reloadCertificates() {
        boolean hasChanged = certificates.reloadIfChanged();
        synchronized (this) {
            nextReload = Countdown.start(RELOAD_INTERVAL);
            if (hasChanged) {
                dropConnections();
            }
        }
    }

    /** The JDK keeps using an HTTP/2 connection that has stopped responding, and offers no way to close just one. */
    private synchronized void dropDeadConnection(Set<String> connected, String address) {
        if (connected == connectedAddresses && connected.contains(address)) {
            dropConnections();
        }
    }

    /** Requests that are in flight finish on their old connections. */
    private void dropConnections() {
        clientsByIsLongPoll.clear();
        connectedAddresses = ConcurrentHashMap.newKeySet();
    }
}
