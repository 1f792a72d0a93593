package describe

import "lockstep/internal/prose"

// ifRevoked describes the effect of a graceful revocation. It returns "" if that would not release the
// lock any sooner.
func (h *holder) ifRevoked() (s string) {
	if h.asked() {
		return ""
	}
	who := h.subject(h.grant.GetSession())
	switch h.kind() {
	case live:
		s = who + " will be told to stop, which may interrupt its work. The lock is released once it stops or its session expires, " +
			"so it cannot overlap with the next holder."
	case silent, disconnected:
		s = who + " will be told to stop if it reconnects. Otherwise the lock will be released " + h.expiry() + "."
	case timedLease:
		if h.CannotExtend {
			return ""
		}
		s = "The server will no longer extend the " + h.noun() + ". " + who + " will find out when it next tries to extend it, " +
			"and can keep the lock until the " + h.noun() + " expires " + h.end() + "." + h.otherLocks()
	case leftBehind:
		return "The lock will be released immediately. It is not in use, but the failed command may have left work unfinished."
	case ended, endlessLease:
		return ""
	}
	return s + h.delayUnlessReleased()
}

// ifForced describes the effect of an immediate revocation. It returns "" if there is no reason to force one.
func (h *holder) ifForced() string {
	var risk string
	switch h.kind() {
	case live:
		risk = "It may keep working until it is notified."
	case silent, disconnected:
		risk = "If it is still running, it may keep working until it reconnects or its session expires."
	case timedLease:
		risk = "It is not notified and may keep working until it tries to extend the " + h.noun() + ", which is due to expire " + h.end() + "."
	case endlessLease:
		risk = "It is not notified. If it is still running, it may keep working indefinitely."
	case ended, leftBehind:
		return ""
	}
	next := "Other clients can acquire the lock in the meantime."
	if h.LockDelay > 0 {
		next = "Other clients can acquire the lock after a lock delay of " + prose.Duration(h.LockDelay) + "."
	}
	protection := "Only resources that check fencing tokens are protected."
	if h.terraform() {
		protection = "Terraform does not check fencing tokens, so concurrent runs could corrupt the state. Make sure this run has stopped."
	} else if h.IsKey {
		protection = "Redis libraries do not check fencing tokens, so two holders could run at the same time."
	}
	return h.subject(h.grant.GetSession()) + " will lose the lock immediately. " + risk + " " + next + " " + protection + h.otherLocks()
}

// otherLocks describes how revoking a lease with a TTL affects its other locks.
func (h *holder) otherLocks() string {
	if h.kind() != timedLease || h.session.GetGrants() < 2 {
		return ""
	}
	return " The lease will also lose its " + prose.Count(h.session.GetGrants()-1, "other lock") + " " + h.end() +
		", because it can no longer be extended."
}
