package lockstep.client;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.IOException;
import java.net.ConnectException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpConnectTimeoutException;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandler;
import java.net.http.HttpResponse.BodySubscribers;
import java.net.http.HttpResponse.ResponseInfo;
import java.net.http.HttpTimeoutException;
import java.nio.charset.StandardCharsets;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Future;
import java.util.function.Consumer;
import javax.net.ssl.SSLException;

/** Sends single requests to nodes, over HTTP/2 where possible. It is thread-safe and never waits for the network. */
final class Transport {
    /** A successful response. {@code sentAt} was read before the request was sent. */
    record Response(JsonObject body, Countdown sentAt) {}

    private record ConnectionKey(String address, boolean isLongPoll) {}

    /** What is known about a connection that the JDK manages. */
    private static final class Connection {
        /** Completes at the first response. Until then, the JDK would open another connection for each request. */
        final CompletableFuture<Void> opened = new CompletableFuture<>();
        /** Restarts at each response. */
        volatile Countdown recentResponse = Countdown.start(Duration.ZERO);

        boolean mayHaveBeenClosed() {
            return opened.isDone() && recentResponse.withLength(MIN_IDLE_TIMEOUT).isExpired();
        }
    }

    static final Duration RELOAD_INTERVAL = Duration.ofSeconds(1);
    /** Exceeds the 2 seconds for which a node itself looks for a leader. */
    private static final Duration REQUEST_TIMEOUT = Duration.ofSeconds(3);
    private static final Duration LONG_POLL_ALLOWANCE = Duration.ofSeconds(1);
    /** If a request times out within this time of another's response, it was slow, but the connection works. */
    private static final Duration RECENT_RESPONSE_AGE = REQUEST_TIMEOUT.dividedBy(2);
    /** Nodes, proxies and the JDK all close idle connections, but not this soon. */
    private static final Duration MIN_IDLE_TIMEOUT = Duration.ofSeconds(20);

    private final String password;
    private final Background background;
    private final Certificates certificates;
    private Countdown nextReload = Countdown.start(RELOAD_INTERVAL);
    private CompletableFuture<?> latestReload = CompletableFuture.completedFuture(null);
    /** Long polls have their own connections, so that they cannot use up a proxy's streams and block renewals. */
    private final Map<Boolean, HttpClient> clientsByIsLongPoll = new HashMap<>();
    /** The connections of the current clients. It is cleared together with them. */
    private final Map<ConnectionKey, Connection> connections = new HashMap<>();

    Transport(ClientConfig config, Background background) {
        this.password = config.password();
        this.background = background;
        this.certificates = new Certificates(config);
    }

    /** Sends a request. The future fails with a {@link LockstepException}. */
    CompletableFuture<Response> post(String address, String method, JsonObject body) {
        return send(new ConnectionKey(address, false), newRequest(address, method, body), Wire.text(body, "path"), REQUEST_TIMEOUT);
    }

    /** Sends a request that the node abandons after {@code limit}, even if this process is paused. */
    CompletableFuture<Response> longPoll(String address, String method, JsonObject body, Duration limit) {
        HttpRequest.Builder request = newRequest(address, method, body).header("Connect-Timeout-Ms", "" + (limit.toMillis() + 1));
        return send(new ConnectionKey(address, true), request, Wire.text(body, "path"), limit.plus(LONG_POLL_ALLOWANCE));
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

    synchronized void close() {
        clientsByIsLongPoll.values().forEach(HttpClient::shutdownNow);
        dropConnections();
    }

    private HttpRequest.Builder newRequest(String address, String method, JsonObject body) {
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create("https://" + address + "/lockstep.v1." + method))
                .headers("Content-Type", "application/json", "User-Agent", "lockstep-java")
                .POST(BodyPublishers.ofString(body.toString()));
        return password.isEmpty() ? request : request.header("Authorization", "Bearer " + password);
    }

    private CompletableFuture<Response> send(ConnectionKey key, HttpRequest.Builder request, String path, Duration timeout) {
        HttpClient http;
        Connection connection;
        boolean isNewConnection;
        synchronized (this) {
            try {
                http = httpClient(key.isLongPoll());
            } catch (RuntimeException | InternalError creationError) { // for example, no file descriptors
                return CompletableFuture.failedFuture(toNetworkError(creationError));
            }
            Connection known = connections.get(key);
            isNewConnection = known == null || known.mayHaveBeenClosed();
            connection = isNewConnection ? new Connection() : known;
            connections.put(key, connection);
        }
        if (isNewConnection) {
            open(http, key, connection);
        }
        var result = new CompletableFuture<Response>();
        Countdown sentAt = Countdown.start(Duration.ZERO);
        BodyHandler<Boolean> handler = head -> BodySubscribers.mapping(BodySubscribers.ofString(StandardCharsets.UTF_8), text -> {
            connection.recentResponse = Countdown.start(RECENT_RESPONSE_AGE);
            try {
                return result.complete(new Response(parseResponse(head, text, path), sentAt));
            } catch (LockstepException error) {
                return result.completeExceptionally(error);
            }
        });
        Consumer<Throwable> onError = error -> {
            if (result.completeExceptionally(toNetworkError(error))) {
                forgetConnection(key, connection);
            }
        };
        CompletableFuture<Future<?>> exchange = connection.opened.thenApply(
                unused -> result.isDone() ? result : startExchange(http, key.isLongPoll(), request.build(), handler, onError));
        exchange.whenComplete((started, error) -> Optional.ofNullable(error).ifPresent(onError));
        // The JDK's request timeout does not cover the response body.
        background.whenTimedOut(timeout, result, () -> {
            dropIfDead(key, connection);
            result.completeExceptionally(newTimeoutError());
            exchange.thenAcceptAsync(started -> started.cancel(true), background.workers);
        });
        return result;
    }

    /** Opens a connection with a ping. Any response will do, including an error. */
    private void open(HttpClient http, ConnectionKey key, Connection connection) {
        BodyHandler<Void> handler = head -> {
            connection.recentResponse = Countdown.start(RECENT_RESPONSE_AGE);
            connection.opened.complete(null);
            return BodySubscribers.discarding();
        };
        HttpRequest ping = newRequest(key.address(), "ClusterService/Ping", Wire.message()).timeout(REQUEST_TIMEOUT).build();
        startExchange(http, /* isLongPoll= */ false, ping, handler, error -> {
            recordOpenFailure(key, connection, error);
            connection.opened.completeExceptionally(error);
        });
    }

    /**
     * Starts a request. The handler must deliver the response, because it runs on our own threads. The future
     * from sendAsync completes on the common pool, which the application may have exhausted.
     *
     * <p>Short requests block a worker instead, so that their errors do not depend on the common pool either.
     * They cannot block the caller, because interrupting it would close the shared connection.
     */
    private Future<?> startExchange(
            HttpClient http, boolean isLongPoll, HttpRequest request, BodyHandler<?> handler, Consumer<Throwable> onError) {
        if (isLongPoll) {
            var exchange = http.sendAsync(request, handler);
            exchange.whenComplete((response, error) -> Optional.ofNullable(error).ifPresent(onError));
            return exchange;
        }
        return background.workers.submit(() -> {
            try {
                http.send(request, handler);
            } catch (IOException | InterruptedException | RuntimeException | Error error) {
                onError.accept(error);
            }
        });
    }

    private static UnavailableException newTimeoutError() {
        return new UnavailableException("request timed out", "");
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
            if (cause instanceof LinkageError) {
                return ConfigException.unexpected(cause);
            }
        }
        if (failure instanceof HttpTimeoutException) {
            return newTimeoutError();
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
    private synchronized void dropIfDead(ConnectionKey key, Connection connection) {
        if (connections.get(key) == connection && connection.opened.isDone() && connection.recentResponse.isExpired()) {
            dropConnections();
        }
    }

    /** If the ping timed out after the handshake, the JDK has an unresponsive connection in its pool. */
    private synchronized void recordOpenFailure(ConnectionKey key, Connection connection, Throwable error) {
        boolean isUnresponsive = error instanceof HttpTimeoutException && !(error instanceof HttpConnectTimeoutException);
        if (connections.remove(key, connection) && isUnresponsive) {
            dropConnections();
        }
    }

    /** Makes the next requests wait for a ping, because the JDK has probably closed the connection. */
    private synchronized void forgetConnection(ConnectionKey key, Connection connection) {
        connections.remove(key, connection);
    }

    /** Requests that are in flight finish on their old connections. */
    private void dropConnections() {
        clientsByIsLongPoll.clear();
        connections.clear();
    }
}
