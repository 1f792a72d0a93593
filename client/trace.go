package client

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"lockstep/internal/tracecontext"
)

// traceAcquire calls acquire in a span of its own if ctx has a span. It uses the provider of that span, so the client needs no option.
func traceAcquire(ctx context.Context, path string, acquire func(context.Context) error) error {
	parent := trace.SpanFromContext(ctx)
	if !parent.SpanContext().IsValid() {
		return acquire(ctx)
	}
	ctx, span := parent.TracerProvider().Tracer("lockstep/client").Start(ctx, "lockstep.acquire",
		trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attribute.String("lockstep.path", path)))
	defer span.End()
	err := acquire(ctx)
	if err != nil {
		span.SetStatus(codes.Error, errorKind(err))
	}
	return err
}

// errorKind leaves out the details of an error, which may quote labels and arguments.
func errorKind(err error) string {
	if e, is := errors.AsType[*Error](err); is && e.Err != nil {
		return e.Err.Error()
	}
	return "failed"
}

// propagate sends the span of ctx with a call that is not submitted yet.
func (c *call) propagate(ctx context.Context) {
	c.frame.TraceContext = tracecontext.Encode(trace.SpanContextFromContext(ctx))
}
