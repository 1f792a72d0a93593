package render

import (
	"cmp"
	"time"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/internal/prose"
)

func sessionKindName(lease bool) string { return cmp.Or(textIf(lease, "lease"), "session") }

// formatSessionName formats a session or lease, such as "lease 12 (curl/8.5)".
func formatSessionName(id client.SessionID, lease bool, label string) string {
	return sessionKindName(lease) + " " + formatNumber(id) + textIf(label != "", " ("+prose.EscapeControl(label)+")")
}

// FormatClientLabel returns a session's client label, which may be empty. For a lease, it includes the lease ID.
func FormatClientLabel(s *inspect.SessionInfo) string {
	if s.IsLease {
		return formatSessionName(s.Session, s.IsLease, s.Label)
	}
	return prose.EscapeControl(s.Label)
}

// formatLeaseCountSuffix returns the separator and the lease count, or "" if n is 0.
func formatLeaseCountSuffix(separator string, n uint64) string {
	return textIf(n > 0, separator+formatCount(n, "lease"))
}

const noTTLExpiryText = "when released"

// formatGrantExpiry formats a grant's expiry. It returns "" if the grant lasts as long as its session.
func formatGrantExpiry(g *client.GrantInfo, now client.LogTime) string {
	return cmp.Or(formatTimeUntil(g.ExpiresAt, now), textIf(g.IsLease, noTTLExpiryText))
}

// describeLeaseExpiry describes a lease's expiry. The result follows the words "the lease".
func describeLeaseExpiry(g *client.GrantInfo, now client.LogTime) string {
	switch {
	case g.ExpiresAt == 0:
		return "has no TTL and is held until released"
	case g.RevocationNumber != 0:
		return "expires " + formatTimeUntil(g.ExpiresAt, now) + " and can no longer be extended"
	default:
		return "expires " + formatTimeUntil(g.ExpiresAt, now) + " unless it is extended"
	}
}

// formatLeaseExpiryClause returns a clause describing the grant's expiry, or "" if it does not belong to a lease.
func formatLeaseExpiryClause(x *inspect.Explanation, g *client.GrantInfo) string {
	for i := range x.Sessions {
		if s := &x.Sessions[i]; s.Session == g.Session && s.IsLease {
			return "; the lease " + describeLeaseExpiry(g, x.Lock.Now)
		}
	}
	return ""
}

func formatTTL(ttl time.Duration) string { return cmp.Or(textIf(ttl > 0, formatDuration(ttl)), "none") }

// newLeaseTable builds a table of leases, skipping regular sessions.
func newLeaseTable(sessions []inspect.SessionInfo) *table {
	t := newTable("LEASE>", "STATE", "LABEL", "PRINCIPAL", "TTL>", "LOCKS>", "EXPIRES")
	for i := range sessions {
		s := &sessions[i]
		if !s.IsLease {
			continue
		}
		state, expiry := "HOLDING", noTTLExpiryText
		if s.Waiters > 0 {
			state, expiry = "WAITING", ""
		} else if s.TTL > 0 {
			expiry = "in " + formatDuration(s.Remaining)
		}
		t.addRow(formatNumber(s.Session), state, s.Label, s.Principal, formatTTL(s.TTL), formatNumber(s.Grants), expiry)
	}
	return t
}

// FormatRestoredLeasesNote explains how a restore affects the n leases in a backup. It returns "" if n is 0.
func FormatRestoredLeasesNote(n uint64) string {
	return textIf(n > 0, "The backup has "+formatCount(n, "lease")+". Restored leases can be released but not extended.\nTo "+
		"clear a lease without a TTL, run: lockstep release PATH --force --now\n")
}
