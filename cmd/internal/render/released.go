package render

import (
	"io"
	"slices"
	"time"

	"lockstep/client"
	"lockstep/internal/prose"
)

// RevokedGrant describes a grant that `lockstep release` revoked.
type RevokedGrant struct {
	Grant client.GrantInfo `json:"grant"`
	// GrantedTime is the wall-clock time of the grant, if known.
	GrantedTime time.Time `json:"granted_time,omitzero"`
	// HasEnded reports whether the grant has ended. If not, its holder has been asked to release it.
	HasEnded bool `json:"ended"`
	// Now is the log time at which Grant was read.
	Now client.LogTime `json:"now_ns"`
}

// IsLeaseWithoutTTL reports whether the grant belongs to a lease without a TTL, whose holder may never notice a
// revocation.
func (r *RevokedGrant) IsLeaseWithoutTTL() bool { return r.Grant.IsLease && r.Grant.ExpiresAt == 0 }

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
			expiry = "is still held: the holder has been asked to release it, and will otherwise lose it when its session expires"
		}
		p.printf("%s: the grant %s (%v, token %v) %s.\n", path, owner, r.Grant.Mode, r.Grant.Token, expiry)
	}
	if slices.ContainsFunc(all, func(r RevokedGrant) bool { return !r.HasEnded }) {
		p.printf("If the holder is no longer running, release the lock immediately: "+
			"lockstep release %s --force --now --reason \"...\"\n", prose.SafeShellArg(path, "PATH"))
	}
	return p.flushTo(w)
}
