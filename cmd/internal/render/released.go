package render

import (
	"io"
	"slices"
	"time"

	"lockstep/client"
	"lockstep/internal/prose"
)

// Released is a grant that `lockstep release` revoked.
type Released struct {
	Grant client.GrantInfo `json:"grant"`
	// Since is when it was granted, if the service knows the time of day.
	Since time.Time `json:"since,omitzero"`
	// Ended reports whether the grant has ended. If not, its holder has been asked to release it.
	Ended bool `json:"ended"`
	// Now is the log time at which Grant was read.
	Now client.LogTime `json:"now_ns"`
}

// Endless reports whether the grant belongs to a lease without a TTL. Nothing makes its holder notice a revocation.
func (r *Released) Endless() bool { return r.Grant.Lease && r.Grant.Until == 0 }

// AwaitsLease says why `lockstep release` waits for a lease.
func AwaitsLease(r *Released) string {
	return "waiting for lease " + number(r.Grant.Session) + ", which ends " + until(r.Grant.Until, r.Now) +
		": its holder learns of this only when it tries to extend the lease; --now does not wait"
}

// WriteReleased prints the result of `lockstep release`.
func WriteReleased(w io.Writer, f Format, all []Released, path string) error {
	if f != Table {
		return Document(w, f, map[string][]Released{"released": nonNil(all)})
	}
	if len(all) == 0 {
		return emptyResult("Nobody holds %s.\n", path)
	}
	var p page
	for _, r := range all {
		whose := "of " + numbered(r.Grant.Session, r.Grant.Lease, "")
		if r.Grant.Session == 0 {
			whose = "of an ended session"
		}
		var ends string
		switch {
		case r.Ended:
			ends = "has ended"
		case r.Endless():
			ends = "has not ended: the lease has no TTL, and nothing tells its holder to release it"
		case r.Grant.Lease:
			ends = "has not ended yet: the lease cannot be extended any more, and ends " + until(r.Grant.Until, r.Now)
		default:
			ends = "has not ended yet: its holder has been asked to release it, and loses it when its session expires at the latest"
		}
		p.printf("%s: the grant %s (%v, token %v) %s.\n", path, whose, r.Grant.Mode, r.Grant.Token, ends)
	}
	if slices.ContainsFunc(all, func(r Released) bool { return !r.Ended }) {
		p.printf("If the holder is gone, as after a pipeline that did not release its lock, do not ask it: "+
			"lockstep release %s --force --now --reason \"...\"\n", prose.ShellArg(path, "PATH"))
	}
	return p.print(w)
}
