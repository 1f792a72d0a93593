package describe

import (
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/prose"
)

// kind classifies holders by what can free their lock.
type kind uint8

const (
	// live is a session that shows no sign of trouble.
	live kind = iota + 1
	// silent is a session that has missed heartbeats.
	silent
	// disconnected is a session that has just lost its connection.
	disconnected
	// ended is a session whose grants are being freed.
	ended
	// leftBehind is a persistent grant whose session is gone.
	leftBehind
	// timedLease is a lease or a key with an end.
	timedLease
	// endlessLease is one without an end.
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
	case s.GetLease() && h.timed():
		return timedLease
	case s.GetLease():
		return endlessLease
	case s.GetState() == lockstepv1.SessionStateKind_SESSION_STATE_KIND_EXPIRED:
		return ended
	case s.GetState() == lockstepv1.SessionStateKind_SESSION_STATE_KIND_JEOPARDY, h.silence() > time.Duration(s.GetTtlNs())/2:
		return silent
	case seesAddress && s.GetHeardNs() > 0 && s.GetAddress() == "":
		return disconnected
	default:
		return live
	}
}

func (h *holder) timed() bool { return h.grant.GetUntilNs() != 0 }

func (h *holder) asked() bool { return h.grant.GetRevocation() != 0 }

// stays reports whether the grant would outlive its session.
func (h *holder) stays() bool { return h.grant.GetPersistent() && !h.asked() }

// terraform reports whether this is the lock that the HTTP API takes for a state of Terraform.
func (h *holder) terraform() bool {
	return h.kind() == endlessLease && h.session.GetClientKind() == lockstepv1.ClientKindTerraform
}

func (h *holder) silence() time.Duration {
	return time.Duration(max(h.session.GetHeardNs(), h.session.GetUnresponsiveNs()))
}

// expiry says when the session expires without a heartbeat. Only the leader knows that.
func (h *holder) expiry() string {
	ttl := time.Duration(h.session.GetTtlNs())
	if h.session.GetHeardNs() == 0 {
		return "once a leader has not heard from it for " + prose.Duration(ttl)
	}
	return in(ttl - h.silence())
}

// end says when a lease or a timed hold ends.
func (h *holder) end() string { return h.until(h.grant.GetUntilNs()) }

func (h *holder) noun() string {
	if h.Key {
		return "Redis key"
	}
	return "lease"
}

// held continues "the lock is".
func (h *holder) held() string {
	mode, age := unusualMode(h.grant), h.ago(h.grant.GetSinceNs())
	if h.kind() == leftBehind {
		return fmt.Sprintf("held%s for %s by a persistent grant whose session has ended", mode, age)
	}
	return fmt.Sprintf("held%s by %s for %s", mode, h.who(h.grant.GetSession()), age)
}

// waits is a predicate for a holder that waits.
func (h *holder) waits() string {
	return "is itself waiting for " + h.WaitsFor + prose.If(h.Nested, ", in a nested session")
}

func (h *holder) says() string {
	g, s := h.grant, h.session
	who, facts := "A persistent grant", fmt.Sprintf("%s, token %d", modeOf(g), g.GetToken())
	if h.kind() != leftBehind {
		who = h.subject(g.GetSession())
		facts += prose.If(who == s.GetLabel(), ", "+h.numbered(g.GetSession()))
	}
	facts += prose.If(s.GetPrincipal() != "", ", principal "+s.GetPrincipal()) + prose.If(s.GetAddress() != "", ", from "+s.GetAddress())
	return fmt.Sprintf("%s has held %s for %s (%s).", who, g.GetPath(), h.ago(g.GetSinceNs()), facts)
}

// leaseEnds says when a lease ends. It continues the word "the".
func (h *holder) leaseEnds() string {
	switch {
	case !h.timed():
		return h.noun() + " has no TTL, and ends only when it is released"
	case h.Final:
		return h.noun() + " ends " + h.end() + ", and cannot be extended any more"
	default:
		return h.noun() + " ends " + h.end() + " unless it is extended"
	}
}

func (h *holder) outlook() string {
	leased := h.session.GetLease()
	endsByItself := h.timed() || !leased && !h.stays()
	unextended := leased && h.timed() && h.grant.GetUntilNs()-h.grant.GetSinceNs() == uint64(h.session.GetTtlNs())
	return prose.If(unextended, "It has never extended the "+h.noun()+". ") +
		prose.If(h.asked() && !leased, "It has been asked to release the lock, and has not done so yet. ") +
		prose.If(h.WaitsFor != "", "It "+h.waits()+". ") +
		h.signsOfLife() +
		prose.If(h.timed() && !leased, " Its hold ends "+h.end()+".") +
		prose.If(endsByItself && !h.session.GetEnded(), h.delayUnlessReleased())
}

func (h *holder) delayUnlessReleased() string {
	return prose.If(h.LockDelay > 0, " Unless the lock is released, a lock delay of "+prose.Duration(h.LockDelay)+" follows.")
}

func (h *holder) signsOfLife() (s string) {
	heard := "Its last heartbeat came " + prose.If(h.session.GetHeardNs() == 0, "at least ") + prose.Duration(h.silence()) + " ago"
	then := "the lock is freed automatically " + h.expiry() + "."
	if h.stays() {
		then = "the lock stays held, because it is persistent."
	}
	switch h.kind() {
	case live:
		s = heard + ". If it has died since, " + then
		if h.session.GetHeardNs() == 0 {
			s = "The node that answers does not know when its last heartbeat came. If it has died, " + then
		}
	case silent:
		s = heard + ": it has died, hangs, or has lost the network. Unless it comes back, " + then
	case disconnected:
		s = heard + ", and it has no connection now: it has probably died. Unless it comes back, " + then
	case ended:
		s = "Its session has ended, and the lock is being freed."
		if h.stays() {
			s = "Its session has ended, but " + then
		}
	case leftBehind:
		s = "Its command has failed or was killed" + prose.If(!h.timed(), ", and nothing frees the lock automatically") +
			". Check what the command has left behind, then free the lock."
	case timedLease:
		s = "The " + h.leaseEnds() + "." + prose.If(h.Final, " Its holder may act until then.")
	case endlessLease:
		s = "The " + h.leaseEnds() + ". The service cannot tell whether its holder is still running."
	}
	return s
}
