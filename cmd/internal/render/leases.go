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

// numbered names a session or a lease, such as "lease 12 (curl/8.5)".
func numbered(id client.SessionID, lease bool, label string) string {
	return kindOf(lease) + " " + number(id) + onlyIf(label != "", " ("+prose.Escape(label)+")")
}

// Client names the client of a session by its label, which may be empty. A lease also has its number.
func Client(s *client.SessionInfo) string {
	if s.Lease {
		return numbered(s.Session, s.Lease, s.Label)
	}
	return prose.Escape(s.Label)
}

// andLeases continues a list of counts, if there are leases.
func andLeases(separator string, n uint64) string {
	return onlyIf(n > 0, separator+counted(n, "lease"))
}

// whenReleased is the end of a lease without a TTL.
const whenReleased = "when released"

// endOf says when a grant ends, or returns "" if it lasts as long as its session.
func endOf(g *client.GrantInfo, now client.LogTime) string {
	return cmp.Or(until(g.Until, now), onlyIf(g.Lease, whenReleased))
}

// leaseEnds says when the grant of a lease ends, as the predicate of a sentence.
func leaseEnds(g *client.GrantInfo, now client.LogTime) string {
	switch {
	case g.Until == 0:
		return "has no TTL, and ends only when it is released"
	case g.Revocation != 0:
		return "ends " + until(g.Until, now) + ", and cannot be extended any more"
	default:
		return "ends " + until(g.Until, now) + " unless it is extended"
	}
}

// ifLeased continues a sentence about a grant with its end, if it belongs to a lease.
func ifLeased(x *inspect.Explanation, g *client.GrantInfo) string {
	for i := range x.Sessions {
		if s := &x.Sessions[i]; s.Session == g.Session && s.Lease {
			return "; the lease " + leaseEnds(g, x.Lock.Now)
		}
	}
	return ""
}

// ttlOf formats the TTL of a session or a lease.
func ttlOf(ttl time.Duration) string { return cmp.Or(onlyIf(ttl > 0, span(ttl)), "none") }

// leaseTable lists the leases among sessions.
func leaseTable(sessions []client.SessionInfo) *table {
	t := newTable("LEASE>", "STATE", "LABEL", "PRINCIPAL", "TTL>", "LOCKS>", "ENDS")
	for i := range sessions {
		s := &sessions[i]
		if !s.Lease {
			continue
		}
		state, ends := "HOLDS", whenReleased
		if s.Waiters > 0 {
			state, ends = "WAITS", ""
		} else if s.TTL > 0 {
			ends = "in " + span(s.Remaining)
		}
		t.add(number(s.Session), state, s.Label, s.Principal, ttlOf(s.TTL), number(s.Grants), ends)
	}
	return t
}

// RestoredLeases says what a restore does to the leases of a backup, or returns "" if it has none.
func RestoredLeases(n uint64) string {
	return onlyIf(n > 0, "The backup has "+counted(n, "lease")+". After a restore, a lease can be released, but not extended.\n"+
		"Without a TTL, it may need: lockstep release PATH --force --now\n")
}
