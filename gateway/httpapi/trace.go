package httpapi

import (
	"context"
	"net/http"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"lockstep/internal/tracecontext"
)

// encodeTraceContext encodes the request's trace context. It returns nil unless there is exactly one valid
// traceparent header.
func encodeTraceContext(h http.Header) []byte {
	values := h["Traceparent"]
	if len(values) != 1 {
		return nil
	}
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{"traceparent": values[0]})
	return tracecontext.Encode(trace.SpanContextFromContext(ctx))
}
