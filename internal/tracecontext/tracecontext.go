// Package tracecontext encodes and decodes the span context carried in ClientFrame.trace_context.
package tracecontext

import (
	"slices"

	"go.opentelemetry.io/otel/trace"
)

// The offsets of the fields that follow the trace ID.
const (
	spanIDOffset = len(trace.TraceID{})
	flagsOffset  = spanIDOffset + len(trace.SpanID{})
)

// Encode returns the trace ID, the span ID and the flags of a span, or nil if it is not valid.
func Encode(span trace.SpanContext) []byte {
	if !span.IsValid() {
		return nil
	}
	traceID, spanID := span.TraceID(), span.SpanID()
	return slices.Concat(traceID[:], spanID[:], []byte{byte(span.TraceFlags())})
}

// Decode is the inverse of Encode. It returns an invalid span context for malformed input.
func Decode(data []byte) trace.SpanContext {
	if len(data) != flagsOffset+1 {
		return trace.SpanContext{}
	}
	span := trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID(data), SpanID: trace.SpanID(data[spanIDOffset:]), TraceFlags: trace.TraceFlags(data[flagsOffset]), Remote: true,
	})
	if !span.IsValid() {
		return trace.SpanContext{} // otherwise the SDK would reuse the trace ID of an invalid span
	}
	return span
}
