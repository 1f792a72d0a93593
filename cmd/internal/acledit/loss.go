package acledit

import (
	"errors"
	"maps"
	"slices"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/engine/authz"
)

// Loss describes how an ACL change affects a principal.
type Loss struct {
	Principal string `json:"principal"`
	// HeldLocks lists held locks that the principal may no longer acquire. They remain held until they are
	// released or their sessions end, but their leases cannot be extended.
	HeldLocks []string `json:"held_locks,omitempty"`
	// HasMoreHeldLocks is set if Held was truncated to MaxHeld locks.
	HasMoreHeldLocks bool `json:"has_more_held_locks,omitempty"`
	// AwaitedLocks lists the locks whose pending requests will be canceled.
	AwaitedLocks []string `json:"awaited_locks,omitempty"`
	// LosesAllPermissions is set if the principal has open sessions and loses all of its permissions.
	LosesAllPermissions bool `json:"loses_all_permissions,omitempty"`
}

// MaxHeld is the maximum length of Loss.HeldLocks.
const MaxHeld = 100

// Restricts reports whether the change could remove a principal's permission to acquire a lock, or all
// of its permissions.
func Restricts(before, after admin.ACL) bool {
	if len(before.Rules) == 0 {
		return len(after.Rules) > 0
	}
	old, next := List(before), List(after)
	return slices.ContainsFunc(old.Rules, func(r authz.Rule) bool {
		// If r.Principal is a wildcard pattern, Of returns only the rules that apply to every matching principal.
		a := affected{old: old.PermissionsOf(r.Principal), next: next.PermissionsOf(r.Principal)}
		return !a.next.HasAnyPermission() || a.loses(r.Path)
	})
}

// Preview collects the losses caused by an ACL change, and determines which paths the caller must scan.
type Preview struct {
	// Holders lists the principals that are using locks and lose the acquire permission on some path.
	Holders []string
	// HasWaiters is set if any principal in Holders has pending requests.
	HasWaiters bool
	principals map[string]*affected
}

type affected struct {
	Loss
	old, next *authz.PrincipalAccess
}

func (a *affected) loses(path string) bool {
	return a.old.Allows(authz.Acquire, path) && !a.next.Allows(authz.Acquire, path)
}

// NewPreview starts a preview. usage must include every principal that has a session or lease.
func NewPreview(before, after admin.ACL, usage []admin.Usage) *Preview {
	old, next := List(before), List(after)
	p := &Preview{principals: map[string]*affected{}}
	for _, u := range usage {
		if u.Sessions+u.Leases == 0 {
			continue
		}
		a := &affected{old: old.PermissionsOf(u.Principal), next: next.PermissionsOf(u.Principal)}
		a.Loss = Loss{Principal: u.Principal, LosesAllPermissions: a.old.HasAnyPermission() && !a.next.HasAnyPermission()}
		p.principals[u.Principal] = a
		if u.Locks+u.Waiters > 0 && len(p.Prefixes(u.Principal)) > 0 {
			p.Holders = append(p.Holders, u.Principal)
			p.HasWaiters = p.HasWaiters || u.Waiters > 0
		}
	}
	return p
}

// Prefixes returns disjoint subtrees covering every path that the given holders lose access to.
func (p *Preview) Prefixes(holders ...string) (prefixes []string) {
	lost := map[string]bool{}
	for _, principal := range holders {
		a := p.principals[principal]
		for _, r := range append(a.old.Rules(), authz.Rule{Path: lockpath.Root}) { // an empty ACL allows everything
			if a.loses(r.Path) {
				lost[r.Path] = true
			}
		}
	}
	for _, path := range slices.Sorted(maps.Keys(lost)) {
		if !slices.ContainsFunc(prefixes, func(prefix string) bool { return lockpath.Contains(prefix, path) }) {
			prefixes = append(prefixes, path)
		}
	}
	return prefixes
}

// Needs reports whether scanning prefix could reveal more losses for the given holders.
func (p *Preview) Needs(prefix string, holders ...string) bool {
	return slices.ContainsFunc(holders, func(principal string) bool {
		a := p.principals[principal]
		return !a.HasMoreHeldLocks && !a.next.Allows(authz.Acquire, prefix)
	})
}

// Add records the locks and pending requests whose owners would lose the acquire permission. sessions
// is used to look up each owner's principal.
func (p *Preview) Add(sessions []client.SessionInfo, locks []client.LockInfo, waiters []client.WaiterInfo) {
	owners := map[client.SessionID]*affected{}
	for _, s := range sessions {
		owners[s.Session] = p.principals[s.Principal]
	}
	for _, l := range locks {
		for _, h := range l.Holders {
			switch a := owners[h.Session]; {
			case a == nil || a.HasMoreHeldLocks || !a.loses(l.Path) || slices.Contains(a.HeldLocks, l.Path):
			case len(a.HeldLocks) == MaxHeld:
				a.HasMoreHeldLocks = true
			default:
				a.HeldLocks = append(a.HeldLocks, l.Path)
			}
		}
	}
	for _, w := range waiters {
		a := owners[w.Session]
		if a != nil && (a.loses(w.Path) || slices.ContainsFunc(w.AdditionalLocks,
			func(more client.LockRequest) bool { return a.loses(more.Path) })) {
			a.AwaitedLocks = append(a.AwaitedLocks, w.Path)
		}
	}
}

// Losses returns the recorded losses, ordered by principal.
func (p *Preview) Losses() (all []Loss) {
	for _, principal := range slices.Sorted(maps.Keys(p.principals)) {
		if a := p.principals[principal]; a.LosesAllPermissions || len(a.HeldLocks)+len(a.AwaitedLocks) > 0 {
			slices.Sort(a.HeldLocks)
			a.AwaitedLocks = slices.Compact(a.AwaitedLocks)
			all = append(all, a.Loss)
		}
	}
	return all
}

// Rejection returns an error if the cluster would reject the change.
// author is the operator making the change, and confirmed is the value of --yes.
func Rejection(before, after admin.ACL, author string, confirmed bool) error {
	next := List(after)
	err := next.Validate(func(string) error { return nil })
	switch {
	case err != nil:
		return err
	case len(next.Rules) > 0 && !next.HasOperator():
		return errors.New("no principal would have the admin permission on /, so the ACL could never be changed again")
	case confirmed:
		return nil
	case len(next.Rules) == 0 && len(before.Rules) > 0:
		return errors.New("removing all rules disables access control; use --yes to confirm")
	case !next.PermissionsOf(author).IsOperator():
		return errors.New(author + " (you) would lose the admin permission on /; use --yes to confirm")
	default:
		return nil
	}
}
