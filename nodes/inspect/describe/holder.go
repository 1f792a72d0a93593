package describe

import (
	"fmt"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/prose"
)

// holderKind classifies holders by how their lock can be released.
type holderKind uint8

const (
	// holderKindLive is a healthy session.
	holderKindLive holderKind = iota + 1
	holderKindUnresponsive
	// holderKindDisconnected is a session that has just lost its connection.
	holderKindDisconnected
	// holderKindSessionEnded is a session whose grants are being freed.
	holderKindSessionEnded
	// holderKindOrphaned is a persistent grant whose session is gone.
	holderKindOrphaned
	holderKindLeaseWithTTL
	holderKindLeaseNoTTL
)

type holderDescriber struct {
	*lockDescriber
	engine.GrantDetails
	grant   *lockstepv1.Grant
	session *lockstepv1.SessionInfo
}

func (d *lockDescriber) newHolderDescriber(g *lockstepv1.Grant) *holderDescriber {
	return &holderDescriber{d, d.LookupGrantDetails(g.GetPath(), engine.Token(g.GetToken())), g, d.sessionsByID[g.GetSession()]}
}

func (h *holderDescriber) kind() holderKind {
	s := h.session
	seesAddress := h.IsOperator || s.GetPrincipal() == h.Principal
	switch {
	case h.grant.GetSession() == 0:
		return holderKindOrphaned
	case s.GetIsLease() && h.hasExpiry():
		return holderKindLeaseWithTTL
	case s.GetIsLease():
		return holderKindLeaseNoTTL
	case s.GetState() == lockstepv1.SessionStateKind_SESSION_STATE_KIND_EXPIRED:
		return holderKindSessionEnded
	case s.GetState() == lockstepv1.SessionStateKind_SESSION_STATE_KIND_JEOPARDY, h.sinceLastHeartbeat() > time.Duration(s.GetTtlNs())/2:
		return holderKindUnresponsive
	case seesAddress && s.GetHeartbeatAgeNs() > 0 && s.GetAddress() == "":
		return holderKindDisconnected
	default:
		return holderKindLive
	}
}

func (h *holderDescriber) hasExpiry() bool { return h.grant.GetExpiresAtNs() != 0 }

func (h *holderDescriber) isBeingRevoked() bool { return h.grant.GetRevocationNumber() != 0 }

// outlivesSession reports whether the grant would outlive its session.
func (h *holderDescriber) outlivesSession() bool {
	return h.grant.GetPersistent() && !h.isBeingRevoked()
}

func (h *holderDescriber) isTerraformLock() bool {
	return h.kind() == holderKindLeaseNoTTL && h.session.GetClientKind() == lockstepv1.ClientKindTerraform
}

func (h *holderDescriber) sinceLastHeartbeat() time.Duration {
	return time.Duration(max(h.session.GetHeartbeatAgeNs(), h.session.GetUnresponsiveNs()))
}

// describeSessionExpiry describes when the session will expire if no heartbeat arrives. The exact time is only
// available on the leader.
func (h *holderDescriber) describeSessionExpiry() string {
	ttl := time.Duration(h.session.GetTtlNs())
	if h.session.GetHeartbeatAgeNs() == 0 {
		return "once the leader has seen no heartbeat for " + prose.FormatDuration(ttl)
	}
	return formatRemainingTime(ttl - h.sinceLastHeartbeat())
}

func (h *holderDescriber) describeGrantExpiry() string {
	return h.formatTimeUntil(h.grant.GetExpiresAtNs())
}

func (h *holderDescriber) leaseKindName() string {
	if h.IsKey {
		return "Redis key"
	}
	return "lease"
}

// heldByPhrase returns a phrase that completes "the lock is ...".
func (h *holderDescriber) heldByPhrase() string {
	mode, age := nonExclusiveModeSuffix(h.grant), h.formatAge(h.grant.GetGrantedAtNs())
	if h.kind() == holderKindOrphaned {
		return fmt.Sprintf("held%s by a persistent grant whose session has ended (acquired %s ago)", mode, age)
	}
	return fmt.Sprintf("held%s by %s (acquired %s ago)", mode, h.sessionLabel(h.grant.GetSession()), age)
}

func (h *holderDescriber) waitingForPhrase() string {
	return "is itself waiting for " + h.WaitsFor + prose.TextIf(h.NestedSessionWaits, ", in a nested session")
}

func (h *holderDescriber) summarySentence() string {
	g, s := h.grant, h.session
	who, facts := "A persistent grant", fmt.Sprintf("%s, token %d", formatMode(g), g.GetToken())
	if h.kind() != holderKindOrphaned {
		who = h.capitalizedSessionLabel(g.GetSession())
		facts += prose.TextIf(who == s.GetLabel(), ", "+h.formatSessionID(g.GetSession()))
	}
	facts += prose.TextIf(s.GetPrincipal() != "", ", principal "+s.GetPrincipal()) +
		prose.TextIf(s.GetAddress() != "", ", from "+s.GetAddress())
	return fmt.Sprintf("%s has held %s for %s (%s).", who, g.GetPath(), h.formatAge(g.GetGrantedAtNs()), facts)
}

// leaseExpiryPhrase returns a phrase such as "lease expires in 5s".
func (h *holderDescriber) leaseExpiryPhrase() string {
	switch {
	case !h.hasExpiry():
		return h.leaseKindName() + " has no TTL and must be released explicitly"
	case h.CannotExtend:
		return h.leaseKindName() + " expires " + h.describeGrantExpiry() + " and can no longer be extended"
	default:
		return h.leaseKindName() + " expires " + h.describeGrantExpiry() + " unless it is extended"
	}
}

func (h *holderDescriber) describeReleaseLikelihood() string {
	leased := h.session.GetIsLease()
	canExpire := h.hasExpiry() || !leased && !h.outlivesSession()
	unextended := leased && h.hasExpiry() && h.grant.GetExpiresAtNs()-h.grant.GetGrantedAtNs() == uint64(h.session.GetTtlNs())
	return prose.TextIf(unextended, "It has never extended the "+h.leaseKindName()+". ") +
		h.describePendingRevocation() +
		prose.TextIf(h.WaitsFor != "", "It "+h.waitingForPhrase()+". ") +
		h.describeLiveness() +
		prose.TextIf(h.hasExpiry() && !leased, " Its hold expires "+h.describeGrantExpiry()+".") +
		prose.TextIf(canExpire && !h.session.GetEnded(), h.lockDelayNotice())
}

// describePendingRevocation returns sentences for a session that has not acknowledged a revocation, or "".
func (h *holderDescriber) describePendingRevocation() string {
	if !h.isBeingRevoked() || h.session.GetIsLease() {
		return ""
	}
	s := "It has been asked to release the lock but has not done so yet. "
	if h.kind() != holderKindLive {
		return s
	}
	return s + "It keeps the lock for as long as its work is running. If that work is stuck, stop " + h.processName() + ". "
}

// processName returns a phrase such as "the process ci-7 on build-3".
func (h *holderDescriber) processName() string {
	label, host := h.sessionLabel(h.grant.GetSession()), h.session.GetHost()
	return "the process " + prose.TextIf(h.session.GetLabel() == "", "of ") + label + prose.TextIf(!strings.Contains(label, host), " on "+host)
}

func (h *holderDescriber) lockDelayNotice() string {
	return prose.TextIf(h.LockDelay > 0, " If the lock expires, a lock delay of "+prose.FormatDuration(h.LockDelay)+" applies.")
}

func (h *holderDescriber) describeLiveness() (s string) {
	lastHeartbeat := "Its last heartbeat was " + prose.TextIf(h.session.GetHeartbeatAgeNs() == 0, "at least ") +
		prose.FormatDuration(h.sinceLastHeartbeat()) + " ago"
	then := "the lock will be released automatically " + h.describeSessionExpiry() + "."
	if h.outlivesSession() {
		then = "the lock will remain held because it is persistent."
	}
	switch h.kind() {
	case holderKindLive:
		s = lastHeartbeat + ". If it has crashed since then, " + then
		if h.session.GetHeartbeatAgeNs() == 0 {
			s = "Its last heartbeat time is not available on this node. If it has crashed, " + then
		}
	case holderKindUnresponsive:
		s = lastHeartbeat + ", so it may be down, hung or disconnected. Unless it recovers, " + then
	case holderKindDisconnected:
		s = lastHeartbeat + " and its connection has closed, so it has probably crashed. Unless it recovers, " + then
	case holderKindSessionEnded:
		s = "Its session has ended, and the lock is being released."
		if h.outlivesSession() {
			s = "Its session has ended, but " + then
		}
	case holderKindOrphaned:
		s = "Its command failed or was killed" + prose.TextIf(!h.hasExpiry(), ", and the lock will not be released automatically") +
			". Check for unfinished work, then release the lock."
	case holderKindLeaseWithTTL:
		s = "The " + h.leaseExpiryPhrase() + "." + prose.TextIf(h.CannotExtend, " The holder can use the lock until then.")
	case holderKindLeaseNoTTL:
		s = "The " + h.leaseExpiryPhrase() + ". The server cannot tell whether the holder is still running."
	}
	return s
}
