package lockstep.client;

import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.java_websocket.drafts.Draft_6455;
import org.java_websocket.enums.HandshakeState;
import org.java_websocket.enums.Role;
import org.java_websocket.exceptions.InvalidDataException;
import org.java_websocket.framing.Framedata;
import org.java_websocket.framing.PingFrame;
import org.java_websocket.framing.PongFrame;
import org.java_websocket.framing.TextFrame;
import org.java_websocket.handshake.HandshakeImpl1Client;
import org.java_websocket.handshake.ServerHandshake;

/** Converts between bytes and WebSocket messages, starting with the HTTP upgrade. It does no I/O. */
final class WebSocketCodec {
    /** The session state of a client with 100,000 locks that have the longest paths and links fits in this. */
    static final int MAX_MESSAGE_BYTES = 256 << 20;
    private static final int MAX_HTTP_RESPONSE_BYTES = 64 << 10;
    /** How proxies respond to an upgrade that they do not allow. */
    private static final Set<String> UPGRADE_REJECTED_STATUSES = Set.of("400", "403", "405", "426", "501");

    interface Listener {
        void onMessage(String text) throws IOException;

        /** Sends a control frame. */
        void respond(ByteBuffer bytes) throws IOException;
    }

    private final int maxMessageBytes;
    private final Listener listener;
    private final Draft_6455 protocol;
    private final HandshakeImpl1Client request = new HandshakeImpl1Client();
    /** The HTTP response or fragmented message that is incomplete. */
    private ByteArrayOutputStream partial = new ByteArrayOutputStream();
    private boolean isUpgraded;

    WebSocketCodec(int maxMessageBytes, Listener listener) {
        this.maxMessageBytes = maxMessageBytes;
        this.listener = listener;
        protocol = new Draft_6455(List.of(), maxMessageBytes);
        protocol.setParseMode(Role.CLIENT);
    }

    ByteBuffer encodeUpgrade(String host, String path, String password) {
        request.setResourceDescriptor(path);
        request.put("Host", host);
        request.put("User-Agent", "lockstep-java");
        if (!password.isEmpty()) {
            request.put("Authorization", "Bearer " + password);
        }
        return protocol.createHandshake(protocol.postProcessHandshakeRequestAsClient(request)).getFirst();
    }

    ByteBuffer encodeMessage(String text) {
        var frame = new TextFrame();
        frame.setPayload(ByteBuffer.wrap(text.getBytes(StandardCharsets.UTF_8)));
        return protocol.createBinaryFrame(frame);
    }

    /** Consumes received bytes. A rejected upgrade throws a {@link LockstepException}. */
    void decode(ByteBuffer data) throws IOException {
        try {
            ByteBuffer frames = isUpgraded ? data : decodeUpgrade(data);
            for (Framedata frame : protocol.translateFrame(frames)) {
                handleFrame(frame);
            }
        } catch (InvalidDataException invalid) {
            throw new IOException("invalid WebSocket data: " + invalid.getMessage(), invalid);
        }
    }

    private void handleFrame(Framedata frame) throws IOException {
        switch (frame.getOpcode()) {
            case TEXT, CONTINUOUS -> addFragment(frame.getPayloadData(), frame.isFin());
            case PING -> listener.respond(protocol.createBinaryFrame(new PongFrame((PingFrame) frame)));
            case PONG -> { }
            case CLOSING, BINARY -> throw new EOFException("connection closed");
        }
    }

    private void addFragment(ByteBuffer payload, boolean isLast) throws IOException {
        if (partial.size() + payload.remaining() > maxMessageBytes) {
            throw new IOException("a response is larger than " + maxMessageBytes + " bytes");
        }
        partial.write(payload.array(), payload.arrayOffset() + payload.position(), payload.remaining());
        if (isLast) {
            String text = partial.toString(StandardCharsets.UTF_8);
            partial = new ByteArrayOutputStream();
            listener.onMessage(text);
        }
    }

    /** Returns the bytes after the HTTP response, if it is complete. */
    private ByteBuffer decodeUpgrade(ByteBuffer data) throws IOException, InvalidDataException {
        partial.write(data.array(), data.arrayOffset() + data.position(), data.remaining());
        if (partial.size() > MAX_HTTP_RESPONSE_BYTES) {
            throw new IOException("the response is not from the Lockstep API");
        }
        String[] headAndBody = partial.toString(StandardCharsets.ISO_8859_1).split("\r\n\r\n", 2);
        if (headAndBody.length < 2) {
            return ByteBuffer.allocate(0);
        }
        if (!headAndBody[0].startsWith("HTTP/1.1 101 ")) {
            throwIfCompleteError(headAndBody[0], headAndBody[1]);
            return ByteBuffer.allocate(0);
        }
        ByteBuffer bytes = ByteBuffer.wrap(partial.toByteArray());
        if (protocol.acceptHandshakeAsClient(request, (ServerHandshake) protocol.translateHandshake(bytes)) != HandshakeState.MATCHED) {
            throw new IOException("invalid response to the WebSocket upgrade");
        }
        isUpgraded = true;
        partial = new ByteArrayOutputStream();
        return bytes;
    }

    /** The library only parses a successful upgrade. */
    private static void throwIfCompleteError(String head, String body) throws IOException {
        Matcher status = Pattern.compile("HTTP/1\\.[01] (\\d{3})").matcher(head);
        if (!status.lookingAt()) {
            throw new IOException("the response is not from the Lockstep API");
        }
        Matcher reason = Pattern.compile("(?im)^Lockstep-Reason: *(\\w*)").matcher(head);
        if (!reason.find()) {
            String problem = "proxy returned HTTP status " + status.group(1);
            throw UPGRADE_REJECTED_STATUSES.contains(status.group(1))
                    ? new ConfigException(problem + ": configure it to allow WebSockets and forward the Upgrade header")
                    : new UnavailableException(problem, "");
        }
        if (reason.group(1).equals("unknown_method")) {
            throw new NodeTooOldException();
        }
        if (reason.group(1).equals("upgrade_required")) {
            throw new ConfigException("a proxy has blocked the WebSocket: configure it to forward the Upgrade header");
        }
        int end = body.lastIndexOf('}'); // a proxy may have added chunk headers
        if (end >= 0) {
            byte[] json = body.substring(Math.clamp(body.indexOf('{'), 0, end), end + 1).getBytes(StandardCharsets.ISO_8859_1);
            throw Errors.fromReason(Json.parse(new String(json, StandardCharsets.UTF_8)).getFirst().text("message"), reason.group(1));
        }
    }

    /** The node has no WebSocket endpoint. */
    static final class NodeTooOldException extends IOException {
        NodeTooOldException() {
            super("the node is too old for this client: upgrade the nodes to 0.3.0 or later");
        }
    }
}
