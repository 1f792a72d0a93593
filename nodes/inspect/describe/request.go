package describe

import (
	"fmt"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

// describeWaiter describes the waiter at a zero-based queue position.
func (d *lockDescriber) describeWaiter(position int, x *lockstepv1.ExplainedWaiter) *lockstepv1.Description_Request {
	w, isNext := x.GetWaiter(), position == 0
	var reasons []string
	for _, b := range x.GetBlockers() {
		reasons = append(reasons, d.describeBlocker(w, b))
		isNext = isNext && b.GetWaiterAhead() == nil
	}
	if x.GetHasMoreBlockers() {
		reasons = append(reasons, "it is also blocked by other holders or requests")
	}
	if x.GetHasHiddenBlockers() {
		reasons = append(reasons, "it is blocked by a holder or request that you do not have permission to see; ask an operator")
	}
	if x.GetLockIsMoving() {
		reasons = append(reasons, "the lock is moving to another cluster, where the request will continue")
	}
	if len(reasons) == 0 {
		reasons = append(reasons, "it is no longer blocked and is about to be granted")
	}
	what := "for the lock" + nonExclusiveModeSuffix(w)
	if w.GetConvertingToken() != 0 {
		what = fmt.Sprintf("to convert token %d to %s", w.GetConvertingToken(), formatMode(w))
	}
	deadline := "with no deadline"
	if w.GetDeadlineNs() != 0 {
		deadline = "and will time out " + d.formatTimeUntil(w.GetDeadlineNs())
	}
	who := d.capitalizedSessionLabel(w.GetSession()) + prose.TextIf(isNext, ", next in line,")
	summary := fmt.Sprintf("%s has been waiting %s %s, %s", who, d.formatAge(w.GetQueuedAtNs()), what, deadline)
	return &lockstepv1.Description_Request{Waiter: w.GetWaiter(), Summary: summary, Reasons: reasons}
}

// describeBlocker describes a holder, earlier request or lock delay that is blocking w.
func (d *lockDescriber) describeBlocker(w *lockstepv1.Waiter, b *lockstepv1.Blocker) string {
	switch {
	case b.GetLockDelay() != nil:
		return d.describeBlockingPath(b.GetPath()) + " is " + d.describeLockDelay(b.GetLockDelay())
	case b.GetWaiterAhead() != nil:
		return d.describeWaiterAhead(w, b.GetWaiterAhead())
	}
	h := d.newHolderDescriber(b.GetHolder())
	s := d.describeBlockingPath(b.GetPath()) + " is " + h.heldByPhrase() + h.releaseTimingClause()
	if h.grant.GetSession() == w.GetSession() && h.grant.GetOwner() == w.GetOwner() {
		return s + "; the waiter holds this lock itself and must release it first"
	}
	return s + prose.TextIf(h.WaitsFor != "", "; its holder "+h.waitingForPhrase())
}

// releaseTimingClause returns a clause that explains when the lock will be released. It is appended to the result
// of heldByPhrase.
func (h *holderDescriber) releaseTimingClause() string {
	s := prose.TextIf(h.hasExpiry(), "; the hold expires "+h.describeGrantExpiry()) +
		prose.TextIf(h.isBeingRevoked(), "; the holder has been asked to release it but may still be using it")
	switch h.kind() {
	case holderKindLeaseWithTTL, holderKindLeaseNoTTL:
		return "; the " + h.leaseExpiryPhrase()
	case holderKindOrphaned:
		s += prose.TextIf(!h.hasExpiry(), "; an operator must release it")
	case holderKindUnresponsive:
		s += "; the session is unresponsive and expires " + h.describeSessionExpiry()
	case holderKindSessionEnded:
		s += "; the session has ended"
	case holderKindLive, holderKindDisconnected:
	}
	return s
}

// describeBlockingPath names the lock that blocks a request, and its relation to the requested lock.
func (d *lockDescriber) describeBlockingPath(path string) string {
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

func (d *lockDescriber) describeWaiterAhead(w, ahead *lockstepv1.Waiter) string {
	reason := "it arrived first"
	earlier := ahead.GetDeadlineNs() != 0 && (w.GetDeadlineNs() == 0 || ahead.GetDeadlineNs() < w.GetDeadlineNs())
	switch policy := d.Explanation.GetRules().GetPolicy(); {
	case ahead.GetConvertingToken() != 0:
		reason = "it already has a grant, and conversions are served before new requests"
	case (policy == lockstepv1.Policy_POLICY_PRIORITY || policy == lockstepv1.Policy_POLICY_HYBRID) && ahead.GetPriority() > w.GetPriority():
		reason = fmt.Sprintf("its priority is %d, and this request's is %d", ahead.GetPriority(), w.GetPriority())
	case policy == lockstepv1.Policy_POLICY_DEADLINE && earlier:
		reason = "its deadline is earlier"
	case policy == lockstepv1.Policy_POLICY_RANDOM:
		reason = "the order is random"
	}
	elsewhere := prose.TextIf(ahead.GetPath() != d.lock.GetPath(), ", which is waiting for "+ahead.GetPath()+",")
	return fmt.Sprintf("%s%s is ahead of it%s: %s", d.sessionLabel(ahead.GetSession()), elsewhere, nonExclusiveModeSuffix(ahead), reason)
}
