package spans

import (
	"slices"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"lockstep/api/lockpath"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/internal/tracecontext"
	"lockstep/nodes/group/replica"
)

// maxBlocked is the maximum number of waiters whose initial blockers are tracked.
const maxBlocked = 10_000

var _ replica.Sink = (*Tracer)(nil)

// OnApply implements replica.Sink. It emits the span for a wait or grant when it ends. The end event
// includes the start time, so spans survive leader changes.
func (t *Tracer) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	if !t.leads() {
		clear(t.blockers)
		return
	}
	var freed *engine.Event     // waiters are granted immediately after a release
	var granted engine.WaiterID // a request has one event for each of its locks
	for i := range a.Outcome.Events {
		ev := &a.Outcome.Events[i]
		if ev.Kind == engine.EventGrantEnded {
			freed = ev
		}
		if ev.IsAdditionalLock || !spanOf(ev.Source).IsSampled() {
			continue
		}
		switch {
		case ev.Kind == engine.EventQueued && len(t.blockers) < maxBlocked:
			for _, holder := range e.BlockersWithSources(ev.Waiter) {
				t.link(e, ev, holder)
			}
		case ev.Kind == engine.EventWaitEnded:
			t.endWait(ev, ev.Reason.String())
		case ev.Kind == engine.EventGranted && ev.Waiter != 0 && ev.Waiter != granted:
			granted = ev.Waiter
			if freed != nil && requestsPath(a.Outcome.Events[i:], freed.Path) {
				t.link(e, ev, engine.Grant{Path: freed.Path, Token: freed.Token, Source: freed.Source})
			}
			t.endWait(ev, "granted")
		case ev.Kind == engine.EventGrantEnded:
			t.record("lockstepd.grant", ev, ev.Reason.String(), trace.WithAttributes(token(ev.Token)))
		}
	}
}

// OnRestore implements replica.Sink.
func (t *Tracer) OnRestore(*engine.Engine) { clear(t.blockers) }

func spanOf(s *engine.Source) trace.SpanContext {
	if s == nil {
		return trace.SpanContext{}
	}
	return tracecontext.Decode([]byte(s.TraceContext))
}

// requestsPath reports whether the request at the start of events includes a lock that overlaps path.
func requestsPath(events []engine.Event, path string) bool {
	for i := 0; i < len(events) && events[i].Waiter == events[0].Waiter; i++ {
		if lockpath.Overlaps(events[i].Path, path) {
			return true
		}
	}
	return false
}

// link links a wait span to a holder's span, if the waiter has permission to read that lock.
func (t *Tracer) link(e *engine.Engine, wait *engine.Event, holder engine.Grant) {
	span, links := spanOf(holder.Source), t.blockers[wait.Waiter]
	known := slices.ContainsFunc(links, func(l trace.Link) bool { return l.SpanContext.Equal(span) })
	if known || !span.IsValid() || !e.PermissionsOf(wait.Client.Principal).Allows(authz.Read, holder.Path) {
		return
	}
	attributes := []attribute.KeyValue{keyPath.String(holder.Path), token(holder.Token)}
	t.blockers[wait.Waiter] = append(links, trace.Link{SpanContext: span, Attributes: attributes})
}

func (t *Tracer) endWait(ev *engine.Event, outcome string) {
	t.record("lockstepd.queue", ev, outcome, trace.WithLinks(t.blockers[ev.Waiter]...))
	delete(t.blockers, ev.Waiter)
}

// record emits a span that ends at ev.
func (t *Tracer) record(name string, ev *engine.Event, outcome string, more trace.SpanStartOption) {
	now := t.clocks.Wall()
	attributes := trace.WithAttributes(keyPath.String(ev.Path), attribute.Stringer("lockstep.mode", ev.Mode), keyOutcome.String(outcome))
	t.start(spanOf(ev.Source), name, now.Add(-ev.Time.Sub(ev.StartedAt)), attributes, more).End(trace.WithTimestamp(now))
}
