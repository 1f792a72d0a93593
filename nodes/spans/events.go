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

const maxTrackedWaiters = 10_000

var _ replica.ApplySink = (*Tracer)(nil)

// OnApply implements replica.ApplySink. It emits the span for a wait or grant when it ends. The end event
// includes the start time, so spans survive leader changes.
func (t *Tracer) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	if !t.isLeader() {
		clear(t.blockerSpanLinks)
		return
	}
	var released *engine.Event  // waiters are granted immediately after a release
	var granted engine.WaiterID // a request has one event for each of its locks
	for i := range a.Outcome.Events {
		ev := &a.Outcome.Events[i]
		if ev.Kind == engine.EventGrantEnded {
			released = ev
		}
		if ev.IsAdditionalLock || !decodeSpanContext(ev.Source).IsSampled() {
			continue
		}
		switch {
		case ev.Kind == engine.EventQueued && len(t.blockerSpanLinks) < maxTrackedWaiters:
			for _, holder := range e.BlockersWithSources(ev.Waiter) {
				t.addBlockerSpanLink(e, ev, holder)
			}
		case ev.Kind == engine.EventWaitEnded:
			t.emitWaitSpan(ev, ev.Reason.String())
		case ev.Kind == engine.EventGranted && ev.Waiter != 0 && ev.Waiter != granted:
			granted = ev.Waiter
			if released != nil && requestOverlapsPath(a.Outcome.Events[i:], released.Path) {
				t.addBlockerSpanLink(e, ev, engine.Grant{Path: released.Path, Token: released.Token, Source: released.Source})
			}
			t.emitWaitSpan(ev, "granted")
		case ev.Kind == engine.EventGrantEnded:
			t.emitSpan("lockstepd.grant", ev, ev.Reason.String(), trace.WithAttributes(tokenAttribute(ev.Token)))
		}
	}
}

// OnRestore implements replica.ApplySink.
func (t *Tracer) OnRestore(*engine.Engine) { clear(t.blockerSpanLinks) }

func decodeSpanContext(s *engine.Source) trace.SpanContext {
	if s == nil {
		return trace.SpanContext{}
	}
	return tracecontext.Decode([]byte(s.TraceContext))
}

// requestOverlapsPath reports whether the request at the start of events includes a lock that overlaps path.
func requestOverlapsPath(events []engine.Event, path string) bool {
	for i := 0; i < len(events) && events[i].Waiter == events[0].Waiter; i++ {
		if lockpath.Overlaps(events[i].Path, path) {
			return true
		}
	}
	return false
}

// addBlockerSpanLink links a wait span to a holder's span, if the waiter has permission to read that lock.
func (t *Tracer) addBlockerSpanLink(e *engine.Engine, wait *engine.Event, holder engine.Grant) {
	span, links := decodeSpanContext(holder.Source), t.blockerSpanLinks[wait.Waiter]
	known := slices.ContainsFunc(links, func(l trace.Link) bool { return l.SpanContext.Equal(span) })
	if known || !span.IsValid() || !e.PermissionsOf(wait.Client.Principal).Allows(authz.Read, holder.Path) {
		return
	}
	attributes := []attribute.KeyValue{attrKeyPath.String(holder.Path), tokenAttribute(holder.Token)}
	t.blockerSpanLinks[wait.Waiter] = append(links, trace.Link{SpanContext: span, Attributes: attributes})
}

func (t *Tracer) emitWaitSpan(ev *engine.Event, outcome string) {
	t.emitSpan("lockstepd.queue", ev, outcome, trace.WithLinks(t.blockerSpanLinks[ev.Waiter]...))
	delete(t.blockerSpanLinks, ev.Waiter)
}

func (t *Tracer) emitSpan(name string, ev *engine.Event, outcome string, more trace.SpanStartOption) {
	now := t.clocks.Wall()
	attributes := trace.WithAttributes(attrKeyPath.String(ev.Path), attribute.Stringer("lockstep.mode", ev.Mode),
		attrKeyOutcome.String(outcome))
	t.startSpan(decodeSpanContext(ev.Source), name, now.Add(-ev.Time.Sub(ev.StartedAt)), attributes, more).End(trace.WithTimestamp(now))
}
