package nemesis

import (
	"context"
	"errors"
	"sync"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
)

// errFaultTriggered interrupts a wait when an event triggers a fault.
var errFaultTriggered = errors.New("nemesis: fault triggered by an event")

// triggerTracker tracks event-triggered faults. It is safe for concurrent use.
type triggerTracker struct {
	mu sync.Mutex
	// Faults move from armedFaults to triggeredFaults when their event fires.
	armedFaults, triggeredFaults []armedFault
	lastEventByProcess           map[string]recentEvent
	cancelWait                   context.CancelCauseFunc
}

type armedFault struct {
	plan.Fault
	// priorEventFired is true if Fault.PriorEvent has fired under the current leader.
	priorEventFired bool
	// eventSource is the process that reported the event, if known.
	eventSource string
}

// ReportEvent notifies the nemesis of an event on the process source, which may be empty. It can be
// called from any goroutine, does not block, and only calls the target's Now method.
func (n *Nemesis) ReportEvent(event fault.Event, source string) {
	e, now := &n.triggers, n.target.Now()
	e.mu.Lock()
	defer e.mu.Unlock()
	e.lastEventByProcess[source] = recentEvent{event, now}
	var remaining []armedFault
	for _, f := range e.armedFaults {
		f.priorEventFired = f.priorEventFired && event != fault.EventElected
		if event == f.Trigger && (f.priorEventFired || f.PriorEvent == 0) {
			f.eventSource = source
			e.triggeredFaults = append(e.triggeredFaults, f)
			e.cancelWait(errFaultTriggered)
			continue
		}
		f.priorEventFired = f.priorEventFired || event == f.PriorEvent
		remaining = append(remaining, f)
	}
	e.armedFaults = remaining
}

func (t *triggerTracker) addArmedFault(f plan.Fault) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.armedFaults = append(t.armedFaults, armedFault{Fault: f})
}

// waitForTriggers blocks until the given true time or until faults are triggered, and returns the
// triggered faults.
func (t *triggerTracker) waitForTriggers(ctx context.Context, target fault.ReferenceClock, until time.Duration) ([]armedFault, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t.mu.Lock()
	t.cancelWait = cancel
	if len(t.triggeredFaults) > 0 {
		cancel(errFaultTriggered)
	}
	t.mu.Unlock()
	if err := target.WaitUntil(ctx, until); err != nil && !errors.Is(err, errFaultTriggered) {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	triggered := t.triggeredFaults
	t.triggeredFaults = nil
	return triggered, nil
}
