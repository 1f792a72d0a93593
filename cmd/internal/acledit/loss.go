package acledit

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/engine/authz"
)

// Loss is what a principal loses through a change of the list.
type Loss struct {
	Principal string `json:"principal"`
	// Held lists the locks that it holds and can acquire no longer. It keeps them until it releases them
	// or their sessions end. It cannot extend their leases.
	Held []string `json:"held,omitempty"`
	// Waiting lists the locks for which its requests wait. These requests end.
	Waiting []string `json:"waiting,omitempty"`
	// Everything is set if the principal has open sessions and no permission any more.
	Everything bool `json:"everything,omitempty"`
}

// Losses predicts who loses the permission to something that it uses now, by principal.
func Losses(before, after admin.ACL, sessions []client.SessionInfo, locks []client.LockInfo, waiters []client.WaiterInfo) []Loss {
	old, next := List(before), List(after)
	principals := map[client.SessionID]string{}
	losses := map[string]*Loss{}
	of := func(principal string) *Loss {
		if losses[principal] == nil {
			losses[principal] = &Loss{Principal: principal}
		}
		return losses[principal]
	}
	for _, s := range sessions {
		principals[s.Session] = s.Principal
		if old.Of(s.Principal).Some() && !next.Of(s.Principal).Some() {
			of(s.Principal).Everything = true
		}
	}
	loses := func(principal, path string) bool {
		return old.Of(principal).May(authz.Acquire, path) && !next.Of(principal).May(authz.Acquire, path)
	}
	for _, l := range locks {
		for _, h := range l.Holders {
			if p := principals[h.Session]; p != "" && loses(p, l.Path) {
				of(p).Held = append(of(p).Held, l.Path)
			}
		}
	}
	for _, w := range waiters {
		p := principals[w.Session]
		if p != "" && (loses(p, w.Path) || slices.ContainsFunc(w.And, func(more client.LockRequest) bool { return loses(p, more.Path) })) {
			of(p).Waiting = append(of(p).Waiting, w.Path)
		}
	}
	var all []Loss
	for _, l := range slices.SortedFunc(maps.Values(losses), func(a, b *Loss) int { return cmp.Compare(a.Principal, b.Principal) }) {
		l.Held, l.Waiting = slices.Compact(l.Held), slices.Compact(l.Waiting)
		all = append(all, *l)
	}
	return all
}

// Rejection predicts why the cluster would refuse to change before to after, and returns "" if it would not.
// The author is the operator who makes the change, and confirmed is the value of --yes.
func Rejection(before, after admin.ACL, author string, confirmed bool) string {
	next := List(after)
	wrong := next.Check(func(string) string { return "" })
	switch {
	case wrong != "":
		return wrong
	case len(next.Rules) > 0 && !next.Governed():
		return "nobody would have the admin permission at /, and so nobody could change permissions"
	case confirmed:
		return ""
	case len(next.Rules) == 0 && len(before.Rules) > 0:
		return "without any rule, everybody may do everything; --yes confirms it"
	case !next.Of(author).Operator():
		return author + ", who makes this change, would lose the admin permission at /; --yes confirms it"
	default:
		return ""
	}
}
