package describe

import "lockstep/internal/prose"

// ifRevoked says what a revocation does, or returns "" if it would not free the lock any sooner.
func (h *holder) ifRevoked() (s string) {
	if h.asked() {
		return ""
	}
	who := h.subject(h.grant.GetSession())
	switch h.kind() {
	case live:
		s = who + " is told to stop, and its work may end unfinished. The lock is freed when it has stopped or its session has expired, " +
			"so nobody else gets the lock while it may still act."
	case silent, disconnected:
		s = who + " is told to stop if it comes back. Otherwise the lock is freed " + h.expiry() + "."
	case timedLease:
		if h.Final {
			return ""
		}
		s = "The service will refuse to extend the " + h.noun() + ". " + who + " learns of that at its next extension, " +
			"and may act until the end. So the lock may stay held until the " + h.noun() + " ends " + h.end() + "." + h.otherLocks()
	case leftBehind:
		return "The lock is freed at once. Nobody uses it, but the next holder finds whatever the failed command has left behind."
	case ended, endlessLease:
		return ""
	}
	return s + h.delayUnlessReleased()
}

// ifForced says what an immediate revocation does, or returns "" if it would do no more than waiting or asking.
func (h *holder) ifForced() string {
	var risk string
	switch h.kind() {
	case live:
		risk = "It may go on working until it learns of that."
	case silent, disconnected:
		risk = "If it is still running, it may go on working until it reaches the service or its session runs out."
	case timedLease:
		risk = "It is not told, and may go on working until it tries to extend the " + h.noun() + ", which would have ended " + h.end() + "."
	case endlessLease:
		risk = "It is not told. If it is still running, it goes on working for any length of time."
	case ended, leftBehind:
		return ""
	}
	next := "Others can take the lock meanwhile."
	if h.LockDelay > 0 {
		next = "Others can take the lock after a lock delay of " + prose.Duration(h.LockDelay) + "."
	}
	protection := "Only resources that check fencing tokens are protected."
	if h.terraform() {
		protection = "Terraform checks no fencing token, so two runs could damage the state: make sure that this run has ended."
	} else if h.Key {
		protection = "Redis libraries check no fencing token, so two holders could work at once."
	}
	return h.subject(h.grant.GetSession()) + " loses the lock at once. " + risk + " " + next + " " + protection + h.otherLocks()
}

// otherLocks says what a revocation does to the other locks of a lease with an end.
func (h *holder) otherLocks() string {
	if h.kind() != timedLease || h.session.GetGrants() < 2 {
		return ""
	}
	return " The lease will also lose its " + prose.Count(h.session.GetGrants()-1, "other lock") + " " + h.end() +
		", because it can no longer be extended."
}
