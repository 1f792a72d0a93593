package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class DnsTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    private static LockstepClient connect(String name, CountingProxy proxy) throws InterruptedException {
        return CLUSTER.connect(CLUSTER.builder().endpoints(name + ":" + proxy.port()).onlyEndpoints());
    }

    @Test
    void reconnectsWhileDnsHangsOrFails() throws Exception {
        var restored = new CompletableFuture<List<String>>();
        for (Supplier<List<String>> outage : List.<Supplier<List<String>>>of(List::of, restored::join)) {
            try (var proxy = new CountingProxy(CLUSTER)) {
                FakeDns.ADDRESSES_BY_NAME.put("outage.test", () -> List.of("127.0.0.1"));
                LockstepClient client = connect("outage.test", proxy);
                try (Grant grant = client.acquire("/dns")) {
                    FakeDns.ADDRESSES_BY_NAME.put("outage.test", outage);
                    proxy.resetConnections();
                    assertTrue(grant.setValue("written after reconnecting") > 0);
                }
            }
        }
        restored.complete(List.of());
    }

    @Test
    void startsWhileTheFirstAddressIsUnresponsive() throws Exception {
        try (var proxy = new CountingProxy(CLUSTER); var frozen = new ServerSocket(proxy.port(), 100, InetAddress.ofLiteral("127.0.0.2"))) {
            FakeDns.ADDRESSES_BY_NAME.put("several.test", () -> List.of("127.0.0.2", "127.0.0.1"));
            try (Grant grant = connect("several.test", proxy).acquire("/dns")) {
                assertTrue(grant.isValid());
            }
        }
    }
}
