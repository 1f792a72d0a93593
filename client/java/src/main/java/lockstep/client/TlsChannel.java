package lockstep.client;

import java.io.EOFException;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.SocketChannel;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult;
import javax.net.ssl.SSLException;

/** A TLS connection that never blocks. It runs in the event loop. */
final class TlsChannel {
    interface Listener {
        /** The handshake is complete, and {@link #write} may be called. */
        void onSecured() throws IOException;

        /** The node has sent something, or has accepted the connection. */
        void onActivity();

        /** Must consume all of the data. */
        void onData(ByteBuffer data) throws IOException;

        void onFailure(Exception error);
    }

    private static final ByteBuffer NO_DATA = ByteBuffer.allocate(0);

    private final SSLEngine engine;
    private final Listener listener;
    private final SocketChannel channel;
    private final SelectionKey key;
    /** Encrypted bytes. Both buffers are positioned for appending. */
    private final ByteBuffer received;
    private ByteBuffer unsent;
    private final ByteBuffer decrypted;
    private boolean isSecured;

    /** Starts connecting. */
    TlsChannel(EventLoop loop, InetSocketAddress address, SSLEngine engine, Listener listener) throws IOException {
        this.engine = engine;
        this.listener = listener;
        received = ByteBuffer.allocate(2 * engine.getSession().getPacketBufferSize());
        unsent = ByteBuffer.allocate(2 * engine.getSession().getPacketBufferSize());
        decrypted = ByteBuffer.allocate(engine.getSession().getApplicationBufferSize());
        channel = SocketChannel.open();
        try {
            channel.setOption(StandardSocketOptions.TCP_NODELAY, true).configureBlocking(false);
            key = loop.register(channel, channel.connect(address) ? SelectionKey.OP_WRITE : SelectionKey.OP_CONNECT, this::handleReady);
        } catch (IOException | RuntimeException error) {
            close();
            throw error;
        }
    }

    void write(ByteBuffer data) throws IOException {
        while (data.hasRemaining()) {
            encrypt(data);
        }
        send();
    }

    void close() {
        try {
            channel.close();
        } catch (IOException ignored) {
            // The descriptor is released anyway.
        }
    }

    private void handleReady() {
        try {
            if (!key.isValid() || !channel.finishConnect()) {
                return;
            }
            int count = channel.read(received);
            if (count < 0) {
                throw new EOFException("connection closed");
            }
            if (count > 0 || !isSecured) {
                advance();
                listener.onActivity(); // afterward, because a new JVM needs a long time for its first handshake
            }
            send();
        } catch (IOException | RuntimeException error) {
            listener.onFailure(error);
        }
    }

    /** Continues the handshake and delivers data, until more bytes are needed. */
    private void advance() throws IOException {
        while (channel.isOpen()) {
            switch (engine.getHandshakeStatus()) {
                case NEED_TASK -> engine.getDelegatedTask().run();
                case NEED_WRAP -> encrypt(NO_DATA);
                case NOT_HANDSHAKING, FINISHED, NEED_UNWRAP, NEED_UNWRAP_AGAIN -> {
                    if (!isSecured && engine.getHandshakeStatus() == SSLEngineResult.HandshakeStatus.NOT_HANDSHAKING) {
                        isSecured = true;
                        listener.onSecured();
                    }
                    if (!decryptRecord()) {
                        return;
                    }
                }
            }
        }
    }

    /** Returns false if the record is incomplete. */
    private boolean decryptRecord() throws IOException {
        if (received.position() == 0) {
            return false;
        }
        SSLEngineResult.Status status = engine.unwrap(received.flip(), decrypted.clear()).getStatus();
        received.compact();
        if (status == SSLEngineResult.Status.CLOSED) {
            throw new EOFException("connection closed");
        }
        if (status == SSLEngineResult.Status.BUFFER_OVERFLOW) {
            throw new SSLException("a TLS record is too large");
        }
        if (decrypted.position() > 0) {
            listener.onData(decrypted.flip());
        }
        return status == SSLEngineResult.Status.OK;
    }

    private void encrypt(ByteBuffer data) throws IOException {
        SSLEngineResult.Status status = engine.wrap(data, unsent).getStatus();
        if (status == SSLEngineResult.Status.CLOSED) {
            throw new EOFException("connection closed");
        }
        if (status == SSLEngineResult.Status.BUFFER_OVERFLOW) { // the limits on requests in flight bound its size
            unsent = ByteBuffer.allocate(2 * unsent.capacity()).put(unsent.flip());
        }
    }

    private void send() throws IOException {
        if (!key.isValid()) {
            return;
        }
        if (unsent.position() > 0) {
            channel.write(unsent.flip());
            unsent.compact();
        }
        key.interestOps(unsent.position() > 0 ? SelectionKey.OP_READ | SelectionKey.OP_WRITE : SelectionKey.OP_READ);
    }
}
