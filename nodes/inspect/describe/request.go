package describe

import (
	"fmt"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

// request describes the waiter at a zero-based queue position.
func (d *describer) request(place int, x *lockstepv1.ExplainedWaiter) *lockstepv1.Description_Request {
	w, next := x.GetWaiter(), place == 0
	var because []string
	for _, b := range x.GetBlockers() {
		because = append(because, d.describeBlocker(w, b))
		next = next && b.GetWaiterAhead() == nil
	}
	if x.GetHasMoreBlockers() {
		because = append(because, "it is also blocked by other holders or requests")
	}
	if x.GetHasHiddenBlockers() {
		because = append(because, "it is blocked by a holder or request that you do not have permission to see; ask an operator")
	}
	if x.GetLockIsMoving() {
		because = append(because, "the lock is moving to another cluster, where the request will continue")
	}
	if len(because) == 0 {
		because = append(because, "it is no longer blocked and is about to be granted")
	}
	what := "for the lock" + unusualMode(w)
	if w.GetConvertingToken() != 0 {
		what = fmt.Sprintf("to convert token %d to %s", w.GetConvertingToken(), modeOf(w))
	}
	ends := "with no deadline"
	if w.GetDeadlineNs() != 0 {
		ends = "and will time out " + d.until(w.GetDeadlineNs())
	}
	who := d.subject(w.GetSession()) + prose.If(next, ", next in line,")
	says := fmt.Sprintf("%s has been waiting %s %s, %s", who, d.ago(w.GetQueuedAtNs()), what, ends)
	return &lockstepv1.Description_Request{Waiter: w.GetWaiter(), Summary: says, Reasons: because}
}

// describeBlocker describes a holder, earlier request or lock delay that is blocking w.
func (d *describer) describeBlocker(w *lockstepv1.Waiter, b *lockstepv1.Blocker) string {
	switch {
	case b.GetLockDelay() != nil:
		return d.where(b.GetPath()) + " is " + d.closed(b.GetLockDelay())
	case b.GetWaiterAhead() != nil:
		return d.behind(w, b.GetWaiterAhead())
	}
	h := d.holder(b.GetHolder())
	s := d.where(b.GetPath()) + " is " + h.held() + h.remarks()
	if h.grant.GetSession() == w.GetSession() && h.grant.GetOwner() == w.GetOwner() {
		return s + "; the waiter holds this lock itself and must release it first"
	}
	return s + prose.If(h.WaitsFor != "", "; its holder "+h.waits())
}

// remarks returns a clause that explains when the lock will be released. It is appended to the result
// of holder.held.
func (h *holder) remarks() string {
	s := prose.If(h.timed(), "; the hold expires "+h.end()) +
		prose.If(h.asked(), "; the holder has been asked to release it but may still be using it")
	switch h.kind() {
	case timedLease, endlessLease:
		return "; the " + h.leaseEnds()
	case leftBehind:
		s += prose.If(!h.timed(), "; an operator must release it")
	case silent:
		s += "; the session is unresponsive and expires " + h.expiry()
	case ended:
		s += "; the session has ended"
	case live, disconnected:
	}
	return s
}

// where names the lock that blocks a request, and its relation to the requested lock.
func (d *describer) where(path string) string {
	switch own := d.lock.GetPath(); {
	case path == own:
		return "it"
	case lockpath.IsAncestor(own, path):
		return path + ", which a lock on " + own + " would cover,"
	case lockpath.IsAncestor(path, own):
		return path + ", which covers it,"
	default:
		return path + ", which it also requests,"
	}
}

// behind explains why another request is served first.
func (d *describer) behind(w, ahead *lockstepv1.Waiter) string {
	why := "it arrived first"
	earlier := ahead.GetDeadlineNs() != 0 && (w.GetDeadlineNs() == 0 || ahead.GetDeadlineNs() < w.GetDeadlineNs())
	switch policy := d.Explanation.GetRules().GetPolicy(); {
	case ahead.GetConvertingToken() != 0:
		why = "it already has a grant, and conversions are served before new requests"
	case (policy == lockstepv1.Policy_POLICY_PRIORITY || policy == lockstepv1.Policy_POLICY_HYBRID) && ahead.GetPriority() > w.GetPriority():
		why = fmt.Sprintf("its priority is %d, and this request's is %d", ahead.GetPriority(), w.GetPriority())
	case policy == lockstepv1.Policy_POLICY_DEADLINE && earlier:
		why = "its deadline is earlier"
	case policy == lockstepv1.Policy_POLICY_RANDOM:
		why = "the order is random"
	}
	elsewhere := prose.If(ahead.GetPath() != d.lock.GetPath(), ", which is waiting for "+ahead.GetPath()+",")
	return fmt.Sprintf("%s%s is ahead of it%s: %s", d.sessionLabel(ahead.GetSession()), elsewhere, unusualMode(ahead), why)
}
