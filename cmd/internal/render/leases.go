package render

import (
	"cmp"
	"time"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/internal/prose"
)

// kindOf returns "lease" or "session".
func kindOf(lease bool) string { return cmp.Or(onlyIf(lease, "lease"), "session") }

// numbered formats a session or lease, such as "lease 12 (curl/8.5)".
func numbered(id client.SessionID, lease bool, label string) string {
	return kindOf(lease) + " " + number(id) + onlyIf(label != "", " ("+prose.EscapeControl(label)+")")
}

// Client returns a session's client label, which may be empty. For a lease, it includes the lease ID.
func Client(s *client.SessionInfo) string {
	if s.IsLease {
		return numbered(s.Session, s.IsLease, s.Label)
	}
	return prose.EscapeControl(s.Label)
}

// andLeases returns the separator and the lease count, or "" if n is 0.
func andLeases(separator string, n uint64) string {
	return onlyIf(n > 0, separator+counted(n, "lease"))
}

// whenReleased is shown as the expiry of a lease without a TTL.
const whenReleased = "when released"

// endOf formats a grant's expiry. It returns "" if the grant lasts as long as its session.
func endOf(g *client.GrantInfo, now client.LogTime) string {
	return cmp.Or(until(g.ExpiresAt, now), onlyIf(g.IsLease, whenReleased))
}

// leaseEnds describes a lease's expiry. The result follows the words "the lease".
func leaseEnds(g *client.GrantInfo, now client.LogTime) string {
	switch {
	case g.ExpiresAt == 0:
		return "has no TTL and is held until released"
	case g.RevocationNumber != 0:
		return "expires " + until(g.ExpiresAt, now) + " and can no longer be extended"
	default:
		return "expires " + until(g.ExpiresAt, now) + " unless it is extended"
	}
}

// ifLeased returns a clause describing the grant's expiry, or "" if it does not belong to a lease.
func ifLeased(x *inspect.Explanation, g *client.GrantInfo) string {
	for i := range x.Sessions {
		if s := &x.Sessions[i]; s.Session == g.Session && s.IsLease {
			return "; the lease " + leaseEnds(g, x.Lock.Now)
		}
	}
	return ""
}

// ttlOf formats the TTL of a session or a lease.
func ttlOf(ttl time.Duration) string { return cmp.Or(onlyIf(ttl > 0, span(ttl)), "none") }

// leaseTable builds a table of leases, skipping regular sessions.
func leaseTable(sessions []client.SessionInfo) *table {
	t := newTable("LEASE>", "STATE", "LABEL", "PRINCIPAL", "TTL>", "LOCKS>", "EXPIRES")
	for i := range sessions {
		s := &sessions[i]
		if !s.IsLease {
			continue
		}
		state, ends := "HOLDING", whenReleased
		if s.Waiters > 0 {
			state, ends = "WAITING", ""
		} else if s.TTL > 0 {
			ends = "in " + span(s.Remaining)
		}
		t.add(number(s.Session), state, s.Label, s.Principal, ttlOf(s.TTL), number(s.Grants), ends)
	}
	return t
}

// RestoredLeases explains how a restore affects the n leases in a backup. It returns "" if n is 0.
func RestoredLeases(n uint64) string {
	return onlyIf(n > 0, "The backup has "+counted(n, "lease")+". Restored leases can be released but not extended.\nTo "+
		"clear a lease without a TTL, run: lockstep release PATH --force --now\n")
}
