package spans

import (
	"context"
	"maps"
	"strconv"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"lockstep/engine"
	"lockstep/internal/ratelimit"
	"lockstep/transport/clocks"
)

const (
	// MaxSpansPerSecond is the number of spans that each principal may produce per second. Requests over this
	// budget are not traced.
	MaxSpansPerSecond = 1000
	// clientTraceSpanReserve is the part of the budget set aside for traces started by clients.
	clientTraceSpanReserve  = MaxSpansPerSecond / 2
	spanBudgetSweepInterval = time.Minute
)

var spanRateLimit = ratelimit.Limit{PerSecond: MaxSpansPerSecond, Burst: MaxSpansPerSecond}

// Common span attributes. Attributes must never contain secrets, values, labels or links.
const (
	attrKeyPath      = attribute.Key("lockstep.path")
	attrKeyPrincipal = attribute.Key("lockstep.principal")
	attrKeyOutcome   = attribute.Key("lockstep.outcome")
)

// Tracer records the spans of one node. StartRequest may be called from any goroutine.
type Tracer struct {
	tracer   trace.Tracer
	clocks   clocks.Clocks
	isLeader func() bool

	mu                 sync.Mutex
	budgetsByPrincipal map[string]*ratelimit.TokenBucket
	lastSweepAt        time.Time

	// blockerSpanLinks maps each sampled waiter to the holders that blocked it when it was queued. It is only
	// used by the apply goroutine.
	blockerSpanLinks map[engine.WaiterID][]trace.Link
}

// New returns a Tracer, which the caller must subscribe to the replica. isLeader reports whether the node
// is serving as leader. The provider's spans must not block.
func New(provider trace.TracerProvider, c clocks.Clocks, isLeader func() bool) *Tracer {
	return &Tracer{
		tracer: provider.Tracer("lockstep/nodes"), clocks: c, isLeader: isLeader,
		budgetsByPrincipal: map[string]*ratelimit.TokenBucket{}, blockerSpanLinks: map[engine.WaiterID][]trace.Link{},
	}
}

func (t *Tracer) spanBudget(principal string, now time.Time) *ratelimit.TokenBucket {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.lastSweepAt) >= spanBudgetSweepInterval {
		maps.DeleteFunc(t.budgetsByPrincipal, func(_ string, b *ratelimit.TokenBucket) bool { return b.IsFull(spanRateLimit, now) })
		t.lastSweepAt = now
	}
	if t.budgetsByPrincipal[principal] == nil {
		t.budgetsByPrincipal[principal] = new(ratelimit.TokenBucket)
	}
	return t.budgetsByPrincipal[principal]
}

func (t *Tracer) startSpan(parent trace.SpanContext, name string, at time.Time, options ...trace.SpanStartOption) trace.Span {
	_, span := t.tracer.Start(trace.ContextWithSpanContext(context.Background(), parent), name, append(options, trace.WithTimestamp(at))...)
	return span
}

// tokenAttribute encodes a fencing token as a string attribute, because it may not fit in an int64.
func tokenAttribute(t engine.Token) attribute.KeyValue {
	return attribute.String("lockstep.token", strconv.FormatUint(uint64(t), 10))
}
