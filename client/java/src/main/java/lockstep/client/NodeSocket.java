package lockstep.client;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.LongConsumer;
import javax.net.ssl.SSLEngine;

/**
 * A WebSocket to a node, which carries batches of frames. See docs/reference/websocket-api.md. It never
 * reconnects. Frames can be sent at once, and wait for the node's Welcome. It runs in the event loop.
 */
abstract class NodeSocket implements TlsChannel.Listener, WebSocketCodec.Listener {
    /** The client closed the socket itself, so the node is not at fault. */
    static final class ClosedByClient extends IOException {
        ClosedByClient(String reason) {
            super(reason);
        }
    }

    static final long RESPONSE_TIMEOUT = 3 * Clock.SECOND;
    static final long TICK_INTERVAL = 250 * Clock.MILLISECOND;
    /** A node only responds to whole messages, so a large one makes a slow link look dead. */
    private static final int MAX_BATCH_CHARS = 16 << 10;
    /** A node closes the socket after a message of 1 MiB, and a character takes up to three bytes. */
    private static final int MAX_FRAME_CHARS = 300_000;
    private static final long CERTIFICATE_PATIENCE = 500 * Clock.MILLISECOND;
    private static final long CERTIFICATE_RELOAD_INTERVAL = 5 * Clock.SECOND;

    long timeout = RESPONSE_TIMEOUT;
    /** Null until the node has sent it. */
    Json welcome;
    /** Why the socket was closed, or null while it is open. */
    Exception error;
    long receivedAt = Clock.now();
    long waitingSince = receivedAt;
    long roundTrip;
    /** It can reject the node by throwing a {@link LockstepException}. */
    Consumer<Json> onWelcome = _ -> { };
    /** Called on each tick while a response is due, with the time since the node last sent anything. */
    LongConsumer onSilence = _ -> { };
    Consumer<Exception> onClose = _ -> { };

    private final EventLoop loop;
    private final ClientConfig config;
    private final Refreshed<Certificates> certificates;
    private final String path;
    private final WebSocketCodec codec = new WebSocketCodec(WebSocketCodec.MAX_MESSAGE_BYTES, this);
    private final Runnable flush = this::flush;
    private List<Json> unsentFrames = new ArrayList<>();
    private Certificates usedCertificates;
    private SSLEngine engine;
    private TlsChannel channel;
    private long certificateExpiresAtMillis = Long.MAX_VALUE;

    NodeSocket(ClusterLink link, String path) {
        this.loop = link.loop;
        this.config = link.config;
        this.certificates = link.certificates;
        this.path = path;
    }

    abstract void handleFrame(Json frame);

    /** Fails a request that no node would accept. */
    abstract void handleOversized(Json frame, String detail);

    void handleWelcome() {}

    /** Called several times per second while no response is due. */
    void handleIdleTick() {}

    abstract boolean isResponseDue();

    /** Starts connecting. It reloads the certificates first, because they may have expired while the client was idle. */
    final void open(Node node) {
        scheduleTick();
        certificates.refreshThen(CERTIFICATE_PATIENCE, () -> node.resolve(this::dial, this::close));
    }

    /** Queues a frame. All the frames of one loop iteration share a message. */
    final void send(Json frame) {
        if (unsentFrames.isEmpty() && welcome != null) {
            loop.flushBeforePoll(flush);
        }
        unsentFrames.add(frame);
    }

    void close(Exception cause) {
        if (error == null) {
            error = cause;
            if (channel != null) {
                channel.close();
            }
            onClose.accept(cause);
        }
    }

    final long quietTime() {
        return Clock.since(Math.max(receivedAt, waitingSince));
    }

    @Override
    public final void onSecured() throws IOException {
        roundTrip = quietTime();
        var certificate = (X509Certificate) engine.getSession().getPeerCertificates()[0];
        certificateExpiresAtMillis = certificate.getNotAfter().toInstant().toEpochMilli();
        channel.write(codec.encodeUpgrade(config.expectedServerName(), path, config.password()));
    }

    @Override
    public final void onActivity() {
        receivedAt = Clock.now();
    }

    @Override
    public final void onData(ByteBuffer data) throws IOException {
        codec.decode(data);
    }

    @Override
    public final void onFailure(Exception cause) {
        close(cause);
    }

    @Override
    public final void respond(ByteBuffer bytes) throws IOException {
        channel.write(bytes);
    }

    @Override
    public final void onMessage(String text) throws IOException {
        for (Json frame : Json.parse(text)) {
            if (error != null) {
                return;
            }
            if (welcome != null) {
                handleFrame(frame);
            } else if (frame.has("problem")) {
                throw Errors.fromProblem(frame.child("problem"));
            } else {
                onWelcome.accept(frame);
                welcome = frame;
                loop.flushBeforePoll(flush);
                handleWelcome();
            }
        }
    }

    private void dial(InetSocketAddress address) {
        if (error != null) {
            return;
        }
        try {
            usedCertificates = certificates.value();
            engine = usedCertificates.newEngine(config.expectedServerName());
            channel = new TlsChannel(loop, address, engine, this);
            waitingSince = Clock.now();
        } catch (IOException | RuntimeException failure) {
            close(failure);
        }
    }

    private void scheduleTick() {
        loop.schedule(TICK_INTERVAL - quietTime() % TICK_INTERVAL, this::tick);
    }

    private void tick() {
        if (error != null) {
            return;
        }
        certificates.refreshIfOlderThan(CERTIFICATE_RELOAD_INTERVAL);
        boolean isTrusted = usedCertificates == null || certificates.value().trustsAllCasOf(usedCertificates);
        if (!isTrusted || System.currentTimeMillis() > certificateExpiresAtMillis) {
            close(new IOException("the node certificate must be verified again"));
        } else if (welcome != null && !isResponseDue()) {
            handleIdleTick();
        } else if (quietTime() >= timeout) {
            close(new IOException("request timed out"));
        } else {
            onSilence.accept(quietTime());
        }
        scheduleTick();
    }

    private void flush() {
        List<Json> frames = unsentFrames;
        unsentFrames = new ArrayList<>();
        var batch = new StringBuilder();
        for (Json frame : frames) {
            String text = frame.toString();
            if (text.length() > MAX_FRAME_CHARS) {
                handleOversized(frame, "the request is too large");
                continue;
            }
            if (batch.length() + text.length() > MAX_BATCH_CHARS) {
                writeBatch(batch);
            }
            batch.append(batch.isEmpty() ? '[' : ',').append(text);
        }
        writeBatch(batch);
    }

    private void writeBatch(StringBuilder batch) {
        try {
            if (error == null && !batch.isEmpty()) {
                channel.write(codec.encodeMessage(batch.append(']').toString()));
            }
        } catch (IOException failure) {
            close(failure);
        }
        batch.setLength(0);
    }
}
