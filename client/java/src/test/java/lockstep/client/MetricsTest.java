package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.metrics.InstrumentSelector;
import io.opentelemetry.sdk.metrics.SdkMeterProvider;
import io.opentelemetry.sdk.metrics.View;
import io.opentelemetry.sdk.metrics.data.HistogramPointData;
import io.opentelemetry.sdk.metrics.data.LongPointData;
import io.opentelemetry.sdk.metrics.data.PointData;
import io.opentelemetry.sdk.testing.exporter.InMemoryMetricReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class MetricsTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    private final InMemoryMetricReader reader = InMemoryMetricReader.create();
    private final OpenTelemetry sdk =
            OpenTelemetrySdk.builder().setMeterProvider(SdkMeterProvider.builder().registerMetricReader(reader).build()).build();

    @Test
    void lockCallsAreCountedByNamespace() throws Exception {
        LockstepClient client = CLUSTER.connect(CLUSTER.builder().openTelemetry(sdk));
        try (Grant grant = client.acquire(LockRequest.exclusive("/orders/1").and(LockRequest.shared("/a")))) {
            client.acquire(LockRequest.exclusive("/orders/1").within(grant).reentrant()).close();
            assertThrows(NotAcquiredException.class, () -> client.acquire("/orders/1", Duration.ZERO));
            assertThrows(NotAcquiredException.class, () -> client.acquire("/orders/1", Duration.ofMillis(10)));
        }
        assertThrows(InvalidRequestException.class, () -> client.acquire("/orders//"));
        client.adopt(client.acquireLease(LockRequest.exclusive("/lease"), Duration.ofMinutes(1), Duration.ZERO).secret()).close();
        try (Membership _ = client.group("/group").join("a", "1", JoinOptions.strict())) {
            CLUSTER.cluster.forceRelease("/group/a");
        }
        Grant closed = client.acquire("/jobs/closed");
        Grant lost = client.acquire("/jobs/lost");
        CLUSTER.cluster.forceRelease("/jobs/lost");
        assertThrows(LockLostException.class, lost::close);
        client.close();
        assertThrows(LockLostException.class, closed::close);

        DevCluster.eventually("the loss", () -> !collect("losses").isEmpty());
        assertEquals(Map.of("/jobs", 1L), collect("losses"));
        assertEquals(Map.of("/orders acquired", 1L, "/orders failed", 2L, "other failed", 1L, "/jobs acquired", 2L),
                collect("wait.duration"));
        assertEquals(Map.of("/orders", 1L, "/jobs", 2L), collect("hold.duration"));
        assertEquals(Map.of("/orders held", 1L, "/orders timed_out", 1L, "other other", 1L), collect("acquire.failures"));
    }

    @Test
    void unvalidatedPathIsNotANamespace() throws Exception {
        LockstepClient client = CLUSTER.connect(CLUSTER.builder().openTelemetry(sdk));
        List<String> invalid = List.of("", "user-1", "/", "//a", "/a/", "/a/..", "/a\n", "/" + "é".repeat(256), "/a".repeat(33));
        for (String path : Stream.concat(invalid.stream(), Stream.of("/valid/.é")).toList()) {
            Thread.currentThread().interrupt();
            assertThrows(InterruptedException.class, () -> client.acquire(path));
        }
        assertEquals(Map.of("other canceled", (long) invalid.size(), "/valid canceled", 1L), collect("acquire.failures"));
    }

    @Test
    void namespacesAreLimited() throws Exception {
        LockstepClient client = CLUSTER.connect(CLUSTER.builder().openTelemetry(sdk));
        for (int i = 0; i < 53; i++) {
            client.acquire("/n" + i).close();
        }
        assertEquals(51, collect("hold.duration").size());
        assertEquals(3, collect("hold.duration").get("other"));
    }

    @Test
    void stateCountsOpenClients() throws Exception {
        LockstepClient client = CLUSTER.connect(CLUSTER.builder().openTelemetry(sdk));
        CLUSTER.connect(CLUSTER.builder().openTelemetry(sdk));
        assertEquals(Map.of("connecting", 0L, "connected", 2L, "disconnected", 0L), collect("connection.state"));
        client.close();
        assertEquals(1, collect("connection.state").get("connected"));
    }

    @Test
    void failingMeterProviderDoesNotAffectLocks() throws Exception {
        View broken = View.builder().setAttributeFilter(_ -> {
            throw new IllegalStateException("expected by the test");
        }).build();
        SdkMeterProvider provider = SdkMeterProvider.builder().registerMetricReader(InMemoryMetricReader.create())
                .registerView(InstrumentSelector.builder().setName("*").build(), broken).build();
        OpenTelemetry failing = OpenTelemetrySdk.builder().setMeterProvider(provider).build();
        LockstepClient client = CLUSTER.connect(CLUSTER.builder().openTelemetry(failing));
        try (Grant _ = client.acquire("/failing")) {
            assertThrows(NotAcquiredException.class, () -> client.acquire("/failing", Duration.ZERO));
        }
        assertFalse(DevCluster.isHeld(client, "/failing"));
    }

    @Test
    void nothingIsRecordedWithoutAMeterProvider() {
        assertNull(OpenTelemetryMetrics.factory(OpenTelemetry.noop()).get());
        assertNull(OpenTelemetryMetrics.factory(OpenTelemetrySdk.builder().build()).get());
    }

    /** Returns a metric's sums or sample counts by attribute values. */
    private Map<String, Long> collect(String name) {
        return reader.collectAllMetrics().stream().filter(metric -> metric.getName().equals("lockstep.client." + name))
                .<PointData>flatMap(metric -> metric.getData().getPoints().stream()).collect(Collectors.toMap(
                        point -> point.getAttributes().asMap().values().stream().map(Object::toString).collect(Collectors.joining(" ")),
                        point -> point instanceof HistogramPointData samples ? samples.getCount() : ((LongPointData) point).getValue()));
    }
}
