package spans

import (
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/tracecontext"
	"lockstep/nodes/group/propose"
)

// Each request produces request, batch and Raft spans. Each lock can add queue and grant spans.
const (
	spansPerRequest = 3
	spansPerLock    = 2
)

// RequestSpan traces a command from its arrival at the leader until the response. Only the first outcome
// is recorded. All methods are no-ops on a nil RequestSpan.
type RequestSpan struct {
	tracer                       *Tracer
	span                         trace.Span
	startWallTime, startMonoTime time.Time
	batchInfo                    propose.BatchInfo
}

// Caller is the sender of a command.
type Caller struct {
	Principal string
	// RelayNode is the node that relayed the command, if any.
	RelayNode string
}

// StartRequest starts a span for a command, which need not be valid. It returns nil if the command is not traced.
//
// For acquires, it also stores the trace context in the command, so that a later leader can
// continue the trace. It does this even if t is nil.
func (t *Tracer) StartRequest(f *lockstepv1.ClientFrame, command engine.Command, from Caller) *RequestSpan {
	if t == nil && len(f.GetTraceContext()) == 0 {
		return nil
	}
	parent, requested := tracecontext.Decode(f.GetTraceContext()), findRequestedLocks(command)
	if t == nil || !parent.IsValid() && requested.count == 0 {
		requested.storeTraceContext(parent)
		return nil
	}
	r := t.maybeStartRequestSpan(parent, f, from.Principal, spansPerRequest+spansPerLock*requested.count)
	if r != nil {
		r.setCallerAndPathAttributes(from, requested.firstPath)
		if !parent.IsValid() {
			parent = r.span.SpanContext()
		}
	}
	requested.storeTraceContext(parent.WithTraceFlags(parent.TraceFlags().WithSampled(r != nil)))
	return r
}

// maybeStartRequestSpan starts a span and charges it to the principal's span budget. It returns nil
// if the budget is exhausted or the span is not sampled.
func (t *Tracer) maybeStartRequestSpan(parent trace.SpanContext, f *lockstepv1.ClientFrame, principal string, cost int) *RequestSpan {
	now := t.clocks.Mono.Now()
	budget, needed := t.spanBudget(principal, now), cost
	if !parent.IsValid() {
		needed += clientTraceSpanReserve
	}
	if budget.Tokens(spanRateLimit, now) < float64(needed) {
		return nil
	}
	began := t.clocks.Wall()
	span := t.startSpan(parent, "lockstepd."+string(f.BodyName()), began, trace.WithSpanKind(trace.SpanKindServer))
	if !span.IsRecording() {
		return nil
	}
	budget.Take(spanRateLimit, float64(cost), now)
	return &RequestSpan{tracer: t, span: span, startWallTime: began, startMonoTime: now}
}

func (r *RequestSpan) setCallerAndPathAttributes(from Caller, path string) {
	r.span.SetAttributes(attrKeyPrincipal.String(from.Principal))
	if from.RelayNode != "" {
		r.span.SetAttributes(attribute.String("lockstep.relay", from.RelayNode))
	}
	if lockpath.Validate(path) == nil {
		r.span.SetAttributes(attrKeyPath.String(path))
	}
}

// requestedLocks describes the locks requested by an acquire. It is zero for other commands.
type requestedLocks struct {
	firstPath   string
	count       int
	sourceField **engine.Source
}

func findRequestedLocks(command engine.Command) requestedLocks {
	switch c := command.(type) {
	case *engine.Acquire:
		return requestedLocks{c.Path, 1 + len(c.AdditionalLocks), &c.Source}
	case *engine.AcquireLease:
		return requestedLocks{c.Path, 1 + len(c.AdditionalLocks), &c.Source}
	}
	return requestedLocks{}
}

// storeTraceContext stores the span's trace context in the acquire command. It does nothing for other commands.
func (l requestedLocks) storeTraceContext(span trace.SpanContext) {
	if l.count == 0 || !span.IsValid() {
		return
	}
	if *l.sourceField == nil {
		*l.sourceField = new(engine.Source)
	}
	(*l.sourceField).TraceContext = string(tracecontext.Encode(span))
}

// BatchInfo returns the struct that the proposer fills in with batch details.
func (r *RequestSpan) BatchInfo() *propose.BatchInfo {
	if r == nil {
		return nil
	}
	return &r.batchInfo
}

// EndWithResult ends the span and records the result. A rejection does not mark the span as failed.
func (r *RequestSpan) EndWithResult(result engine.Result) {
	if r != nil {
		r.end(formatOutcome(result))
	}
}

// EndWithError ends the span of a command that was not executed, or whose outcome is unknown.
func (r *RequestSpan) EndWithError(code lockstepv1.Code) {
	if r != nil {
		r.span.SetStatus(codes.Error, code.String())
		r.end("failed")
	}
}

func (r *RequestSpan) end(outcome string) {
	if !r.span.IsRecording() {
		return
	}
	t, own := r.tracer, r.span.SpanContext()
	now := trace.WithTimestamp(r.startWallTime.Add(t.clocks.Mono.Since(r.startMonoTime)))
	if r.batchInfo.CommandCount > 0 {
		closed := r.startWallTime.Add(r.batchInfo.ProposedAt.Sub(r.startMonoTime))
		size := attribute.Int("lockstep.batch.commands", r.batchInfo.CommandCount)
		t.startSpan(own, "lockstepd.batch", r.startWallTime, trace.WithAttributes(size)).End(trace.WithTimestamp(closed))
		t.startSpan(own, "lockstepd.raft", closed).End(now)
	}
	r.span.SetAttributes(attrKeyOutcome.String(outcome))
	r.span.End(now)
}

func formatOutcome(result engine.Result) string {
	switch r := result.(type) {
	case *engine.Rejected:
		return "rejected: " + r.Reason.String()
	case *engine.Queued:
		return "queued"
	case *engine.Granted:
		return "granted"
	case *engine.Leased:
		if r.Waiter != 0 {
			return "queued"
		}
		return "granted"
	}
	return "done"
}
