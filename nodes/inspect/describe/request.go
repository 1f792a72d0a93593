package describe

import (
	"fmt"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

// request describes the waiter at a place in the queue, counted from 0.
func (d *describer) request(place int, x *lockstepv1.ExplainedWaiter) *lockstepv1.Description_Request {
	w, next := x.GetWaiter(), place == 0
	var because []string
	for _, b := range x.GetBlockers() {
		because = append(because, d.because(w, b))
		next = next && b.GetAhead() == nil
	}
	if x.GetMore() {
		because = append(because, "further holders or requests are in its way")
	}
	if x.GetHidden() {
		because = append(because, "a holder or a request that you may not see is in its way: ask an operator")
	}
	if x.GetMoving() {
		because = append(because, "the lock is moving to another cluster, where the request will continue")
	}
	if len(because) == 0 {
		because = append(because, "nothing blocks it any more: the next log entry grants it")
	}
	what := "for it" + unusualMode(w)
	if w.GetConverts() != 0 {
		what = fmt.Sprintf("to change the grant of token %d to %s", w.GetConverts(), modeOf(w))
	}
	ends := "with no deadline"
	if w.GetDeadlineNs() != 0 {
		ends = "and gives up " + d.until(w.GetDeadlineNs())
	}
	who := d.subject(w.GetSession()) + prose.If(next, ", the next to be served,")
	says := fmt.Sprintf("%s has waited %s %s, %s", who, d.ago(w.GetSinceNs()), what, ends)
	return &lockstepv1.Description_Request{Waiter: w.GetWaiter(), Summary: says, Reasons: because}
}

// because describes one thing that blocks a request.
func (d *describer) because(w *lockstepv1.Waiter, b *lockstepv1.Blockers) string {
	switch {
	case b.GetLockDelay() != nil:
		return d.where(b.GetPath()) + " is " + d.closed(b.GetLockDelay())
	case b.GetAhead() != nil:
		return d.behind(w, b.GetAhead())
	}
	h := d.holder(b.GetHolder())
	s := d.where(b.GetPath()) + " is " + h.held() + h.remarks()
	if h.grant.GetSession() == w.GetSession() && h.grant.GetOwner() == w.GetOwner() {
		return s + ": this is its own grant, which must end before it can get another"
	}
	return s + prose.If(h.WaitsFor != "", "; its holder "+h.waits())
}

// remarks continues held with the end of the grant, and with what delays that end.
func (h *holder) remarks() string {
	s := prose.If(h.timed(), ", until its hold ends "+h.end()) +
		prose.If(h.asked(), "; it has been asked to release the lock, and may still act on it until it answers")
	switch h.kind() {
	case timedLease, endlessLease:
		return "; the " + h.leaseEnds()
	case leftBehind:
		s += prose.If(!h.timed(), ": an operator must clear it")
	case silent:
		s += "; the session is silent, and expires " + h.expiry()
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
	case ahead.GetConverts() != 0:
		why = "it already has a grant, and conversions are served before new requests"
	case (policy == lockstepv1.Policy_POLICY_PRIORITY || policy == lockstepv1.Policy_POLICY_HYBRID) && ahead.GetPriority() > w.GetPriority():
		why = fmt.Sprintf("its priority is %d, and this request's is %d", ahead.GetPriority(), w.GetPriority())
	case policy == lockstepv1.Policy_POLICY_DEADLINE && earlier:
		why = "its deadline is earlier"
	case policy == lockstepv1.Policy_POLICY_RANDOM:
		why = "the order is random"
	}
	elsewhere := prose.If(ahead.GetPath() != d.lock.GetPath(), ", which waits for "+ahead.GetPath()+",")
	return fmt.Sprintf("%s%s is ahead of it%s: %s", d.who(ahead.GetSession()), elsewhere, unusualMode(ahead), why)
}
