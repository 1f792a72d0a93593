package describe

import "lockstep/internal/prose"

// describeRevokeEffect describes the effect of a graceful revocation. It returns "" if that would not release the
// lock any sooner.
func (h *holderDescriber) describeRevokeEffect() (s string) {
	if h.isBeingRevoked() {
		return ""
	}
	who := h.capitalizedSessionLabel(h.grant.GetSession())
	switch h.kind() {
	case holderKindLive:
		s = who + " will be told to stop, which may interrupt its work. It keeps the lock until its application releases it, " +
			"or the session or a hold limit expires. Work that outlives its grant may overlap with the next holder."
	case holderKindUnresponsive, holderKindDisconnected:
		s = who + " will be told to stop if it reconnects. Otherwise the lock will be released " + h.describeSessionExpiry() + "."
	case holderKindLeaseWithTTL:
		if h.CannotExtend {
			return ""
		}
		s = "The server will no longer extend the " + h.leaseKindName() + ". " + who + " will find out when it next tries to extend it, " +
			"and can keep the lock until the " + h.leaseKindName() + " expires " + h.describeGrantExpiry() + "." + h.otherLocksWarning()
	case holderKindOrphaned:
		return "The lock will be released immediately. It is not in use, but the failed command may have left work unfinished."
	case holderKindSessionEnded, holderKindLeaseNoTTL:
		return ""
	}
	return s + h.lockDelayNotice()
}

// describeForceRevokeEffect describes the effect of an immediate revocation. It returns "" if there is no
// reason to force one.
func (h *holderDescriber) describeForceRevokeEffect() string {
	// A notification does not stop an application, which may be blocked or may ignore it.
	until := " until its work ends or " + h.processName() + " is stopped."
	var risk string
	switch h.kind() {
	case holderKindLive:
		risk = "It is told to stop, but unless it complies, it runs" + until
		if h.isBeingRevoked() {
			risk = "It was already told to stop and has not done so. Forcing does not stop it: it runs" + until
		}
	case holderKindUnresponsive, holderKindDisconnected:
		risk = "It may only be disconnected or paused, and then it runs" + until
	case holderKindLeaseWithTTL:
		risk = "It only finds out when it tries to extend the " + h.leaseKindName() + ", which is due to expire " +
			h.describeGrantExpiry() + ". Unless it stops then, it runs" + until
	case holderKindLeaseNoTTL:
		risk = "It is not notified. If it is still running, it runs" + until
	case holderKindSessionEnded, holderKindOrphaned:
		return ""
	}
	next := "Other clients can acquire the lock in the meantime."
	if h.LockDelay > 0 {
		next = "Other clients can acquire the lock after a lock delay of " + prose.FormatDuration(h.LockDelay) + "."
	}
	protection := "Only resources that check fencing tokens are protected."
	if h.isTerraformLock() {
		protection = "Terraform does not check fencing tokens, so concurrent runs could corrupt the state. Make sure this run has stopped."
	} else if h.IsKey {
		protection = "Redis libraries do not check fencing tokens, so two holders could run at the same time."
	}
	return h.capitalizedSessionLabel(h.grant.GetSession()) + " will lose the lock immediately. " +
		risk + " " + next + " " + protection + h.otherLocksWarning()
}

// otherLocksWarning describes how revoking a lease with a TTL affects its other locks.
func (h *holderDescriber) otherLocksWarning() string {
	if h.kind() != holderKindLeaseWithTTL || h.session.GetGrants() < 2 {
		return ""
	}
	return " The lease will also lose its " + prose.Pluralize(h.session.GetGrants()-1, "other lock") + " " + h.describeGrantExpiry() +
		", because it can no longer be extended."
}
