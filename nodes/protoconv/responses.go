package protoconv

import (
	"fmt"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// Response converts an engine result to a frame, leaving the ID unset. It panics if the result is not
// a client response.
func Response(result engine.Result) *lockstepv1.NodeFrame {
	frame := response(result)
	if frame == nil {
		panic(fmt.Sprintf("protoconv: %T is not a response to a client request", result))
	}
	return frame
}

// By default, a result is converted to the message with the same name and fields. The directives below
// list the exceptions.
//
//lockstep:copy toOpened(*engine.Opened) *lockstepv1.SessionOpened
//lockstep:copy toCancelled(*engine.Cancelled) *lockstepv1.Cancelled Grant=-
//lockstep:copy toLeased(*engine.Leased) *lockstepv1.Leased Grant=-
//lockstep:copy toRejection(*engine.Rejected) *lockstepv1.Rejection Addresses=- Federated=- Permission=-

func postProcessToCancelled(m *lockstepv1.Cancelled, r *engine.Cancelled) {
	if r.Outcome == engine.WasGranted {
		m.Grant = Grant(&r.Grant)
	}
}

func postProcessToLeased(m *lockstepv1.Leased, r *engine.Leased) {
	if r.Waiter == 0 {
		m.Grant = Grant(&r.Grant)
	}
}

func postProcessToRejection(m *lockstepv1.Rejection, r *engine.Rejected) {
	m.Permission = r.Permission.String()
	if r.NeedsAction() {
		m.RetryAfterNs = 0
	}
	// The engine cannot name the lock, because the caller may not be allowed to read its path. Other reasons
	// keep their text, which says how to recover.
	if r.Reason == engine.ReasonHeld && r.Holder != nil {
		m.Detail = "blocked by the lock on " + r.Holder.Path
	}
	if len(r.Links) > 0 {
		m.Detail += ": " + formatDeadlockCycle(r.Links)
	}
}

func formatDeadlockCycle(links []engine.DeadlockLink) string {
	var b strings.Builder
	for i := range links {
		l, next := &links[i], &links[(i+1)%len(links)]
		if i > 0 {
			b.WriteString("; ")
		}
		fmt.Fprintf(&b, "session %d is waiting for %s, ", l.Session, l.Path)
		if l.Token != 0 {
			// The next owner either holds the lock or is nested inside its holder.
			fmt.Fprintf(&b, "whose holder (token %d) cannot finish while session %d is blocked", l.Token, next.Session)
		} else {
			fmt.Fprintf(&b, "queued behind session %d", next.Session)
		}
	}
	return b.String()
}
