package render

import (
	"cmp"
	"io"
	"slices"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/internal/prose"
)

// RevokedGrant describes a grant that `lockstep release` revoked.
type RevokedGrant struct {
	Grant client.GrantInfo `json:"grant"`
	// GrantedTime is the wall-clock time of the grant, if known.
	GrantedTime time.Time `json:"granted_time,omitzero"`
	// Holder identifies the process that held the grant, if known.
	Holder string `json:"holder,omitempty"`
	// HasEnded reports whether the grant has ended. If not, its holder has been asked to release it.
	HasEnded bool `json:"ended"`
	// IsForced reports whether the grant was ended without waiting for its holder, which may still be running.
	IsForced bool `json:"forced,omitempty"`
	// Now is the log time at which Grant was read.
	Now client.LogTime `json:"now_ns"`
}

// IsLeaseWithoutTTL reports whether the grant belongs to a lease without a TTL, whose holder may never notice a
// revocation.
func (r *RevokedGrant) IsLeaseWithoutTTL() bool { return r.Grant.IsLease && r.Grant.ExpiresAt == 0 }

// FormatProcess identifies the process that opened a session.
func FormatProcess(s *inspect.SessionInfo) string {
	name := cmp.Or(s.Label, "of session "+formatNumber(s.Session))
	return name + textIf(!strings.Contains(name, s.Host), " on "+s.Host) + textIf(s.Address != "", " (connected from "+s.Address+")")
}

// formatForcedWarning explains that a forced release leaves the holder running. process may be empty.
func formatForcedWarning(process string) string {
	return "Forcing does not stop the holder. If it is still running, it overlaps with the next one until its work ends or " +
		textIf(process == "", "its process") + textIf(process != "", "the process "+process) + " is stopped."
}

// FormatLeaseWaitMessage returns the message shown while `lockstep release` waits for a lease to expire.
func FormatLeaseWaitMessage(r *RevokedGrant) string {
	return "waiting for lease " + formatNumber(r.Grant.Session) + ", which expires " + formatTimeUntil(r.Grant.ExpiresAt, r.Now) +
		": the holder is only notified when it tries to extend the lease; use --now to skip the wait"
}

// WriteRevokedGrants prints the result of `lockstep release`.
func WriteRevokedGrants(w io.Writer, f Format, all []RevokedGrant, path string) error {
	if f != FormatTable {
		return EncodeDocument(w, f, map[string][]RevokedGrant{"released": emptyIfNil(all)})
	}
	if len(all) == 0 {
		return newEmptyResultError("%s is not held.\n", path)
	}
	var p textBuffer
	for _, r := range all {
		owner := "for " + formatSessionName(r.Grant.Session, r.Grant.IsLease, "")
		if r.Grant.Session == 0 {
			owner = "for an ended session"
		}
		var expiry string
		switch {
		case r.HasEnded:
			expiry = "was released"
		case r.IsLeaseWithoutTTL():
			expiry = "is still held: the lease has no TTL, and its holder cannot be notified"
		case r.Grant.IsLease:
			expiry = "is still held: the lease can no longer be extended and expires " + formatTimeUntil(r.Grant.ExpiresAt, r.Now)
		default:
			expiry = "is still held: the holder has been asked to release it, but keeps it until its work stops or its session expires"
		}
		p.printf("%s: the grant %s (%v, token %v) %s.\n", path, owner, r.Grant.Mode, r.Grant.Token, expiry)
		if r.IsForced {
			p.printf("%s\n", formatForcedWarning(r.Holder))
		}
		if !r.HasEnded && !r.Grant.IsLease && r.Holder != "" {
			p.printf("If its work is stuck, stop the process %s.\n", r.Holder)
		}
	}
	if slices.ContainsFunc(all, func(r RevokedGrant) bool { return !r.HasEnded }) {
		p.printf("To release the lock immediately: lockstep release %s --force --now --reason \"...\"\n", prose.SafeShellArg(path, "PATH"))
		p.printf("%s Only fencing tokens then protect your data.\n", formatForcedWarning(""))
	}
	return p.flushTo(w)
}
