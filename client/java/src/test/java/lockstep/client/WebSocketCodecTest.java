package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.junit.jupiter.api.Test;

class WebSocketCodecTest {
    private static final int LIMIT = 100;

    private final List<String> messages = new ArrayList<>();
    private final List<Byte> responseOpcodes = new ArrayList<>();

    private WebSocketCodec newCodec() {
        return new WebSocketCodec(LIMIT, new WebSocketCodec.Listener() {
            @Override
            public void onMessage(String text) throws IOException {
                Json.parse(text).forEach(frame -> messages.add(frame.toString()));
            }

            @Override
            public void respond(ByteBuffer bytes) {
                responseOpcodes.add(bytes.get());
            }
        });
    }

    /** Returns what a server sends to accept the codec's upgrade (RFC 6455, section 4.2.2). */
    private static String accept(WebSocketCodec codec) throws NoSuchAlgorithmException {
        String request = StandardCharsets.US_ASCII.decode(codec.encodeUpgrade("host", "/", "")).toString();
        String key = request.replaceAll("(?s).*Sec-WebSocket-Key: (\\S+).*", "$1") + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
        byte[] hash = MessageDigest.getInstance("SHA-1").digest(key.getBytes(StandardCharsets.US_ASCII));
        return "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: "
                + Base64.getEncoder().encodeToString(hash) + "\r\n\r\n";
    }

    /** Each character of the payload is one byte. */
    private static String frame(int firstByte, String payload) {
        return "" + (char) firstByte + (char) payload.length() + payload;
    }

    private static void feed(WebSocketCodec codec, String bytes, int chunkSize) throws IOException {
        for (int i = 0; i < bytes.length(); i += chunkSize) {
            codec.decode(ByteBuffer.wrap(bytes.substring(i, Math.min(i + chunkSize, bytes.length()))
                    .getBytes(StandardCharsets.ISO_8859_1)));
        }
    }

    private static String conversation() {
        return frame(0x01, "[{\"a\":\"\u00c3") + frame(0x89, "ping") + frame(0x80, "\u00bc\"}]") + frame(0x81, "[{\"b\":[{\"c\":true}]}]");
    }

    @Test
    void reassemblesMessagesHoweverTheyAreSplit() throws Exception {
        for (int chunkSize : List.of(1, 2, 7, 1000)) {
            messages.clear();
            responseOpcodes.clear();
            WebSocketCodec codec = newCodec();
            feed(codec, accept(codec) + conversation(), chunkSize);
            assertEquals(List.of("{\"a\":\"\u00fc\"}", "{\"b\":[{\"c\":true}]}"), messages);
            assertEquals(List.of((byte) 0x8a), responseOpcodes);
        }
    }

    @Test
    void rejectsOversizedResponsesBeforeTheyEnd() throws Exception {
        String half = "x".repeat(LIMIT / 2 + 1);
        for (String oversized : List.of("\u0081~\u007f\u007f", frame(0x01, half) + frame(0x00, half))) {
            WebSocketCodec codec = newCodec();
            String bytes = accept(codec) + oversized;
            assertThrows(IOException.class, () -> feed(codec, bytes, 1000));
        }
        assertThrows(IOException.class, () -> feed(newCodec(), "x".repeat(100_000), 10_000));
    }

    @Test
    void explainsARejectedUpgrade() {
        Map<String, String> expectedByResponse = Map.of(
                "401 Unauthorized\r\nlockstep-reason: unauthenticated\r\n\r\n{\"message\":\"wrong password\"}",
                        "DeniedException: wrong password",
                "404 Not Found\r\nLockstep-Reason: unknown_method\r\n\r\n", "the node is too old",
                "426 Upgrade Required\r\nLockstep-Reason: upgrade_required\r\n\r\n", "ConfigException: a proxy has blocked",
                "403 Forbidden\r\n\r\n", "ConfigException: proxy returned HTTP status 403",
                "502 Bad Gateway\r\n\r\n", "UnavailableException: proxy returned HTTP status 502");
        expectedByResponse.forEach((response, expected) -> {
            String error = assertThrows(Exception.class, () -> feed(newCodec(), "HTTP/1.1 " + response, 5)).toString();
            assertTrue(error.contains(expected), error);
        });
    }

    /** Any exception closes the socket, but an Error would stop the event loop. */
    @Test
    void fuzzNeverThrowsAnError() throws Exception {
        var random = new Random(1);
        int rejectedCount = 0;
        for (int i = 0; i < 5000; i++) {
            WebSocketCodec codec = newCodec();
            var bytes = new StringBuilder(accept(codec) + conversation());
            for (int edits = 1 + random.nextInt(3); edits > 0; edits--) {
                bytes.setCharAt(bytes.length() - 1 - random.nextInt(random.nextBoolean() ? 50 : bytes.length()),
                        (char) random.nextInt(256));
            }
            try {
                feed(codec, bytes.toString(), 1 + random.nextInt(200));
            } catch (IOException | RuntimeException rejected) {
                rejectedCount++;
            }
        }
        assertTrue(rejectedCount > 1000 && !messages.isEmpty(), rejectedCount + " inputs were rejected");
        assertThrows(IOException.class, () -> Json.parse("[".repeat(1_000_000)));
    }
}
