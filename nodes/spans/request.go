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

// Request traces a command from its arrival at the leader until the response. Only the first outcome
// is recorded. All methods are no-ops on a nil Request.
type Request struct {
	tracer *Tracer
	span   trace.Span
	// began and arrived are the start time on the wall clock and the monotonic clock.
	began, arrived time.Time
	batch          propose.BatchInfo
}

// Caller is the sender of a command.
type Caller struct {
	Principal string
	// Relay is the node that relayed the command, if any.
	Relay string
}

// Start starts a span for a command, which need not be valid. It returns nil if the command is not traced.
//
// For acquires, Start also stores the trace context in the command, so that a later leader can
// continue the trace. It does this even if t is nil.
func (t *Tracer) Start(f *lockstepv1.ClientFrame, command engine.Command, from Caller) *Request {
	if t == nil && len(f.GetTraceContext()) == 0 {
		return nil
	}
	parent, asked := tracecontext.Decode(f.GetTraceContext()), locksOf(command)
	if t == nil || !parent.IsValid() && asked.count == 0 {
		asked.keep(parent)
		return nil
	}
	r := t.sample(parent, f, from.Principal, spansPerRequest+spansPerLock*asked.count)
	if r != nil {
		r.describe(from, asked.path)
		if !parent.IsValid() {
			parent = r.span.SpanContext()
		}
	}
	asked.keep(parent.WithTraceFlags(parent.TraceFlags().WithSampled(r != nil)))
	return r
}

// sample starts a span and charges it to the principal's span budget. It returns nil if the budget is
// exhausted or the span is not sampled.
func (t *Tracer) sample(parent trace.SpanContext, f *lockstepv1.ClientFrame, principal string, cost int) *Request {
	now := t.clocks.Mono.Now()
	budget, needed := t.budgetOf(principal, now), cost
	if !parent.IsValid() {
		needed += reserve
	}
	if budget.Tokens(limit, now) < float64(needed) {
		return nil
	}
	began := t.clocks.Wall()
	span := t.start(parent, "lockstepd."+string(f.BodyName()), began, trace.WithSpanKind(trace.SpanKindServer))
	if !span.IsRecording() {
		return nil
	}
	budget.Take(limit, float64(cost), now)
	return &Request{tracer: t, span: span, began: began, arrived: now}
}

func (r *Request) describe(from Caller, path string) {
	r.span.SetAttributes(keyPrincipal.String(from.Principal))
	if from.Relay != "" {
		r.span.SetAttributes(attribute.String("lockstep.relay", from.Relay))
	}
	if lockpath.Validate(path) == nil {
		r.span.SetAttributes(keyPath.String(path))
	}
}

// locks describes the locks requested by an acquire. It is zero for other commands.
type locks struct {
	path   string
	count  int
	source **engine.Source
}

func locksOf(command engine.Command) locks {
	switch c := command.(type) {
	case *engine.Acquire:
		return locks{c.Path, 1 + len(c.AdditionalLocks), &c.Source}
	case *engine.AcquireLease:
		return locks{c.Path, 1 + len(c.AdditionalLocks), &c.Source}
	}
	return locks{}
}

// keep stores the span's trace context in the acquire command. It does nothing for other commands.
func (l locks) keep(span trace.SpanContext) {
	if l.count == 0 || !span.IsValid() {
		return
	}
	if *l.source == nil {
		*l.source = new(engine.Source)
	}
	(*l.source).TraceContext = string(tracecontext.Encode(span))
}

// Batch returns the struct that the proposer fills in with batch details.
func (r *Request) Batch() *propose.BatchInfo {
	if r == nil {
		return nil
	}
	return &r.batch
}

// Decided ends the span and records the result. A rejection does not mark the span as failed.
func (r *Request) Decided(result engine.Result) {
	if r != nil {
		r.end(outcomeOf(result))
	}
}

// Failed ends the span of a command that was not executed, or whose outcome is unknown.
func (r *Request) Failed(code lockstepv1.Code) {
	if r != nil {
		r.span.SetStatus(codes.Error, code.String())
		r.end("failed")
	}
}

func (r *Request) end(outcome string) {
	if !r.span.IsRecording() {
		return
	}
	t, own := r.tracer, r.span.SpanContext()
	now := trace.WithTimestamp(r.began.Add(t.clocks.Mono.Since(r.arrived)))
	if r.batch.CommandCount > 0 {
		closed := r.began.Add(r.batch.ProposedAt.Sub(r.arrived))
		size := attribute.Int("lockstep.batch.commands", r.batch.CommandCount)
		t.start(own, "lockstepd.batch", r.began, trace.WithAttributes(size)).End(trace.WithTimestamp(closed))
		t.start(own, "lockstepd.raft", closed).End(now)
	}
	r.span.SetAttributes(keyOutcome.String(outcome))
	r.span.End(now)
}

func outcomeOf(result engine.Result) string {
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
