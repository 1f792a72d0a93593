package render

import (
	"io"
	"slices"
	"time"

	"lockstep/client"
	"lockstep/internal/prose"
)

// Released describes a grant that `lockstep release` revoked.
type Released struct {
	Grant client.GrantInfo `json:"grant"`
	// GrantedTime is the wall-clock time of the grant, if known.
	GrantedTime time.Time `json:"granted_time,omitzero"`
	// Ended reports whether the grant has ended. If not, its holder has been asked to release it.
	Ended bool `json:"ended"`
	// Now is the log time at which Grant was read.
	Now client.LogTime `json:"now_ns"`
}

// Endless reports whether the grant belongs to a lease without a TTL, whose holder may never notice a
// revocation.
func (r *Released) Endless() bool { return r.Grant.IsLease && r.Grant.ExpiresAt == 0 }

// AwaitsLease returns the message shown while `lockstep release` waits for a lease to expire.
func AwaitsLease(r *Released) string {
	return "waiting for lease " + number(r.Grant.Session) + ", which expires " + until(r.Grant.ExpiresAt, r.Now) +
		": the holder is only notified when it tries to extend the lease; use --now to skip the wait"
}

// WriteReleased prints the result of `lockstep release`.
func WriteReleased(w io.Writer, f Format, all []Released, path string) error {
	if f != Table {
		return Document(w, f, map[string][]Released{"released": nonNil(all)})
	}
	if len(all) == 0 {
		return emptyResult("%s is not held.\n", path)
	}
	var p page
	for _, r := range all {
		whose := "for " + numbered(r.Grant.Session, r.Grant.IsLease, "")
		if r.Grant.Session == 0 {
			whose = "for an ended session"
		}
		var ends string
		switch {
		case r.Ended:
			ends = "was released"
		case r.Endless():
			ends = "is still held: the lease has no TTL, and its holder cannot be notified"
		case r.Grant.IsLease:
			ends = "is still held: the lease can no longer be extended and expires " + until(r.Grant.ExpiresAt, r.Now)
		default:
			ends = "is still held: the holder has been asked to release it, and will otherwise lose it when its session expires"
		}
		p.printf("%s: the grant %s (%v, token %v) %s.\n", path, whose, r.Grant.Mode, r.Grant.Token, ends)
	}
	if slices.ContainsFunc(all, func(r Released) bool { return !r.Ended }) {
		p.printf("If the holder is no longer running, release the lock immediately: "+
			"lockstep release %s --force --now --reason \"...\"\n", prose.SafeShellArg(path, "PATH"))
	}
	return p.print(w)
}
