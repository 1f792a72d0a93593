package describe

import (
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/prose"
)

// kind classifies holders by how their lock can be released.
type kind uint8

const (
	// live is a healthy session.
	live kind = iota + 1
	// silent is a session that has missed heartbeats.
	silent
	// disconnected is a session that has just lost its connection.
	disconnected
	// ended is a session whose grants are being freed.
	ended
	// leftBehind is a persistent grant whose session is gone.
	leftBehind
	// timedLease is a lease or key with a TTL.
	timedLease
	// endlessLease is a lease or key without a TTL.
	endlessLease
)

// holder describes one grant.
type holder struct {
	*describer
	engine.GrantDetails
	grant   *lockstepv1.Grant
	session *lockstepv1.SessionInfo
}

func (d *describer) holder(g *lockstepv1.Grant) *holder {
	return &holder{d, d.Details(g.GetPath(), engine.Token(g.GetToken())), g, d.sessions[g.GetSession()]}
}

func (h *holder) kind() kind {
	s := h.session
	seesAddress := h.Operator || s.GetPrincipal() == h.Principal
	switch {
	case h.grant.GetSession() == 0:
		return leftBehind
	case s.GetIsLease() && h.timed():
		return timedLease
	case s.GetIsLease():
		return endlessLease
	case s.GetState() == lockstepv1.SessionStateKind_SESSION_STATE_KIND_EXPIRED:
		return ended
	case s.GetState() == lockstepv1.SessionStateKind_SESSION_STATE_KIND_JEOPARDY, h.silence() > time.Duration(s.GetTtlNs())/2:
		return silent
	case seesAddress && s.GetHeartbeatAgeNs() > 0 && s.GetAddress() == "":
		return disconnected
	default:
		return live
	}
}

func (h *holder) timed() bool { return h.grant.GetExpiresAtNs() != 0 }

func (h *holder) asked() bool { return h.grant.GetRevocationNumber() != 0 }

// outlivesSession reports whether the grant would outlive its session.
func (h *holder) outlivesSession() bool { return h.grant.GetPersistent() && !h.asked() }

// terraform reports whether this is a Terraform state lock.
func (h *holder) terraform() bool {
	return h.kind() == endlessLease && h.session.GetClientKind() == lockstepv1.ClientKindTerraform
}

func (h *holder) silence() time.Duration {
	return time.Duration(max(h.session.GetHeartbeatAgeNs(), h.session.GetUnresponsiveNs()))
}

// expiry describes when the session will expire if no heartbeat arrives. The exact time is only
// available on the leader.
func (h *holder) expiry() string {
	ttl := time.Duration(h.session.GetTtlNs())
	if h.session.GetHeartbeatAgeNs() == 0 {
		return "once the leader has seen no heartbeat for " + prose.Duration(ttl)
	}
	return in(ttl - h.silence())
}

// end describes when a lease or timed hold expires.
func (h *holder) end() string { return h.until(h.grant.GetExpiresAtNs()) }

func (h *holder) noun() string {
	if h.IsKey {
		return "Redis key"
	}
	return "lease"
}

// held returns a phrase that completes "the lock is ...".
func (h *holder) held() string {
	mode, age := unusualMode(h.grant), h.ago(h.grant.GetGrantedAtNs())
	if h.kind() == leftBehind {
		return fmt.Sprintf("held%s by a persistent grant whose session has ended (acquired %s ago)", mode, age)
	}
	return fmt.Sprintf("held%s by %s (acquired %s ago)", mode, h.sessionLabel(h.grant.GetSession()), age)
}

// waits returns a phrase that describes what the holder is waiting for.
func (h *holder) waits() string {
	return "is itself waiting for " + h.WaitsFor + prose.If(h.NestedSessionWaits, ", in a nested session")
}

func (h *holder) description() string {
	g, s := h.grant, h.session
	who, facts := "A persistent grant", fmt.Sprintf("%s, token %d", modeOf(g), g.GetToken())
	if h.kind() != leftBehind {
		who = h.subject(g.GetSession())
		facts += prose.If(who == s.GetLabel(), ", "+h.numbered(g.GetSession()))
	}
	facts += prose.If(s.GetPrincipal() != "", ", principal "+s.GetPrincipal()) + prose.If(s.GetAddress() != "", ", from "+s.GetAddress())
	return fmt.Sprintf("%s has held %s for %s (%s).", who, g.GetPath(), h.ago(g.GetGrantedAtNs()), facts)
}

// leaseEnds returns a phrase such as "lease expires in 5s".
func (h *holder) leaseEnds() string {
	switch {
	case !h.timed():
		return h.noun() + " has no TTL and must be released explicitly"
	case h.CannotExtend:
		return h.noun() + " expires " + h.end() + " and can no longer be extended"
	default:
		return h.noun() + " expires " + h.end() + " unless it is extended"
	}
}

func (h *holder) outlook() string {
	leased := h.session.GetIsLease()
	endsByItself := h.timed() || !leased && !h.outlivesSession()
	unextended := leased && h.timed() && h.grant.GetExpiresAtNs()-h.grant.GetGrantedAtNs() == uint64(h.session.GetTtlNs())
	return prose.If(unextended, "It has never extended the "+h.noun()+". ") +
		prose.If(h.asked() && !leased, "It has been asked to release the lock but has not done so yet. ") +
		prose.If(h.WaitsFor != "", "It "+h.waits()+". ") +
		h.describeLiveness() +
		prose.If(h.timed() && !leased, " Its hold expires "+h.end()+".") +
		prose.If(endsByItself && !h.session.GetEnded(), h.delayUnlessReleased())
}

func (h *holder) delayUnlessReleased() string {
	return prose.If(h.LockDelay > 0, " If the lock expires, a lock delay of "+prose.Duration(h.LockDelay)+" applies.")
}

func (h *holder) describeLiveness() (s string) {
	heard := "Its last heartbeat was " + prose.If(h.session.GetHeartbeatAgeNs() == 0, "at least ") + prose.Duration(h.silence()) + " ago"
	then := "the lock will be released automatically " + h.expiry() + "."
	if h.outlivesSession() {
		then = "the lock will remain held because it is persistent."
	}
	switch h.kind() {
	case live:
		s = heard + ". If it has crashed since then, " + then
		if h.session.GetHeartbeatAgeNs() == 0 {
			s = "Its last heartbeat time is not available on this node. If it has crashed, " + then
		}
	case silent:
		s = heard + ", so it may be down, hung or disconnected. Unless it recovers, " + then
	case disconnected:
		s = heard + " and its connection has closed, so it has probably crashed. Unless it recovers, " + then
	case ended:
		s = "Its session has ended, and the lock is being released."
		if h.outlivesSession() {
			s = "Its session has ended, but " + then
		}
	case leftBehind:
		s = "Its command failed or was killed" + prose.If(!h.timed(), ", and the lock will not be released automatically") +
			". Check for unfinished work, then release the lock."
	case timedLease:
		s = "The " + h.leaseEnds() + "." + prose.If(h.CannotExtend, " The holder can use the lock until then.")
	case endlessLease:
		s = "The " + h.leaseEnds() + ". The server cannot tell whether the holder is still running."
	}
	return s
}
