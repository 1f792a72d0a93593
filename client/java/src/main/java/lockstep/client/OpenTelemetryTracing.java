package lockstep.client;

import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import java.util.Base64;
import java.util.HexFormat;

/** Adds a client span to the caller's trace, and passes it to the server. It never starts a trace. */
final class OpenTelemetryTracing implements Tracing {
    private final Tracer tracer;

    OpenTelemetryTracing(OpenTelemetry openTelemetry) {
        tracer = openTelemetry.getTracer("lockstep-client");
    }

    @Override
    public <T> T trace(String path, Traced<T> request) throws InterruptedException {
        if (!Span.current().getSpanContext().isValid()) {
            return request.run("");
        }
        Span span = tracer.spanBuilder("lockstep.acquire").setSpanKind(SpanKind.CLIENT).setAttribute("lockstep.path", path).startSpan();
        try {
            SpanContext context = span.getSpanContext();
            String hex = context.getTraceId() + context.getSpanId() + context.getTraceFlags().asHex();
            return request.run(Base64.getEncoder().encodeToString(HexFormat.of().parseHex(hex)));
        } catch (InterruptedException | RuntimeException error) {
            span.setStatus(StatusCode.ERROR, error.getClass().getSimpleName()); // the message may contain other clients' labels
            throw error;
        } finally {
            span.end();
        }
    }
}
