import io.nats.client.Connection;
import io.nats.client.JetStream;
import io.nats.client.JetStreamApiException;
import io.nats.client.KeyValue;
import io.nats.client.Nats;
import io.nats.client.Options;
import io.nats.client.PublishOptions;
import io.nats.client.impl.Headers;
import java.io.IOException;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** The lock from ../../nats.go, except that it fails instead of waiting. */
final class NatsLocks implements AutoCloseable {
    private static final int WRONG_LAST_SEQUENCE = 10071;
    private static final int KEY_BUSY = 10164;
    private static final byte[] VALUE = {};

    private final Connection connection;
    private final JetStream stream;
    private final KeyValue bucket;
    private final Map<String, Long> deletions = new ConcurrentHashMap<>();

    NatsLocks(String address) throws IOException, InterruptedException {
        connection = Nats.connect(Options.builder().server(address).noReconnect().build());
        stream = connection.jetStream();
        bucket = connection.keyValue("locks");
    }

    AutoCloseable acquire(String path) throws IOException, JetStreamApiException {
        PublishOptions expected = PublishOptions.builder().expectedLastSubjectSequence(createKey(path)).build();
        return () -> deletions.put(path, deleteKey(path, expected));
    }

    private long deleteKey(String key, PublishOptions expected) throws IOException, JetStreamApiException {
        try {
            return stream.publish("$KV.locks." + key, new Headers().put("KV-Operation", "DEL"), VALUE, expected).getSeqno();
        } catch (JetStreamApiException e) {
            if (e.getApiErrorCode() != KEY_BUSY) {
                throw e;
            }
            return deleteKey(key, expected);
        }
    }

    private long createKey(String key) throws IOException, JetStreamApiException {
        try {
            return bucket.update(key, VALUE, deletions.getOrDefault(key, 0L));
        } catch (JetStreamApiException e) {
            if (e.getApiErrorCode() == KEY_BUSY) {
                return createKey(key);
            }
            if (e.getApiErrorCode() != WRONG_LAST_SEQUENCE) {
                throw e;
            }
            return bucket.create(key, VALUE); // the deletion has expired
        }
    }

    @Override
    public void close() throws InterruptedException {
        connection.close();
    }
}
