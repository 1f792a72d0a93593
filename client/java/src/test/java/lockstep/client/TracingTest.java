package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.opentelemetry.api.trace.Span;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class TracingTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    @Test
    void requestJoinsTheCallersTraceAndStartsNone() throws Exception {
        var exporter = InMemorySpanExporter.create();
        SdkTracerProvider provider = SdkTracerProvider.builder().addSpanProcessor(SimpleSpanProcessor.create(exporter)).build();
        LockstepClient client =
                CLUSTER.connect(CLUSTER.builder().openTelemetry(OpenTelemetrySdk.builder().setTracerProvider(provider).build()));
        client.acquire("/untraced").close();
        assertEquals(List.of(), exporter.getFinishedSpanItems());

        Span parent = provider.get("test").spanBuilder("job").startSpan();
        try (var _ = parent.makeCurrent(); Grant grant = client.acquire("/traced")) {
            assertThrows(NotAcquiredException.class, () -> client.acquire("/traced", Duration.ZERO));
            Json holder = DevCluster.getLock(client, "/traced").children("holders").getFirst();
            assertEquals(parent.getSpanContext().getTraceId(), holder.text("traceId"));
        }
        List<String> spans = exporter.getFinishedSpanItems().stream()
                .filter(span -> span.getParentSpanId().equals(parent.getSpanContext().getSpanId()))
                .map(span -> span.getName() + " " + span.getStatus().getStatusCode()).toList();
        assertEquals(List.of("lockstep.acquire UNSET", "lockstep.acquire ERROR"), spans);
    }
}
