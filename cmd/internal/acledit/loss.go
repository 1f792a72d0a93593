package acledit

import (
	"errors"
	"maps"
	"slices"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
	"lockstep/engine/authz"
)

// PermissionLoss describes how an ACL change affects a principal.
type PermissionLoss struct {
	Principal string `json:"principal"`
	// HeldLocks lists held locks that the principal may no longer acquire. They remain held until they are
	// released or their sessions end, but their leases cannot be extended.
	HeldLocks []string `json:"held_locks,omitempty"`
	// HasMoreHeldLocks is set if HeldLocks was truncated to MaxListedHeldLocks locks.
	HasMoreHeldLocks bool `json:"has_more_held_locks,omitempty"`
	// AwaitedLocks lists the locks whose pending requests will be canceled.
	AwaitedLocks []string `json:"awaited_locks,omitempty"`
	// LosesAllPermissions is set if the principal has open sessions and loses all of its permissions.
	LosesAllPermissions bool `json:"loses_all_permissions,omitempty"`
}

// MaxListedHeldLocks is the maximum length of PermissionLoss.HeldLocks.
const MaxListedHeldLocks = 100

// MayRemovePermissions reports whether the change could remove a principal's permission to acquire a lock, or all
// of its permissions.
func MayRemovePermissions(before, after admin.ACL) bool {
	if len(before.Rules) == 0 {
		return len(after.Rules) > 0
	}
	old, next := ToAuthzList(before), ToAuthzList(after)
	return slices.ContainsFunc(old.Rules, func(r authz.Rule) bool {
		// If r.Principal is a wildcard pattern, PermissionsOf returns only the rules that apply to
		// every matching principal.
		a := principalRulesChange{rulesBefore: old.PermissionsOf(r.Principal), rulesAfter: next.PermissionsOf(r.Principal)}
		return !a.rulesAfter.HasAnyPermission() || a.losesAcquirePermission(r.Path)
	})
}

// LossPreview collects the losses caused by an ACL change, and determines which paths the caller must scan.
type LossPreview struct {
	// AffectedPrincipals lists the principals that are using locks and lose the acquire permission on some path.
	AffectedPrincipals []string
	// HasWaiters is set if any of AffectedPrincipals has pending requests.
	HasWaiters         bool
	changesByPrincipal map[string]*principalRulesChange
}

type principalRulesChange struct {
	PermissionLoss
	rulesBefore, rulesAfter *authz.PrincipalAccess
}

func (c *principalRulesChange) losesAcquirePermission(path string) bool {
	return c.rulesBefore.Allows(authz.Acquire, path) && !c.rulesAfter.Allows(authz.Acquire, path)
}

// NewLossPreview starts a preview. usage must include every principal that has a session or lease.
func NewLossPreview(before, after admin.ACL, usage []admin.Usage) *LossPreview {
	old, next := ToAuthzList(before), ToAuthzList(after)
	p := &LossPreview{changesByPrincipal: map[string]*principalRulesChange{}}
	for _, u := range usage {
		if u.Sessions+u.Leases == 0 {
			continue
		}
		a := &principalRulesChange{rulesBefore: old.PermissionsOf(u.Principal), rulesAfter: next.PermissionsOf(u.Principal)}
		a.PermissionLoss = PermissionLoss{
			Principal: u.Principal, LosesAllPermissions: a.rulesBefore.HasAnyPermission() && !a.rulesAfter.HasAnyPermission(),
		}
		p.changesByPrincipal[u.Principal] = a
		if u.Locks+u.Waiters > 0 && len(p.LostPrefixes(u.Principal)) > 0 {
			p.AffectedPrincipals = append(p.AffectedPrincipals, u.Principal)
			p.HasWaiters = p.HasWaiters || u.Waiters > 0
		}
	}
	return p
}

// LostPrefixes returns disjoint subtrees covering every path that the given holders lose access to.
func (p *LossPreview) LostPrefixes(holders ...string) (prefixes []string) {
	lost := map[string]bool{}
	for _, principal := range holders {
		a := p.changesByPrincipal[principal]
		for _, r := range append(a.rulesBefore.Rules(), authz.Rule{Path: lockpath.Root}) { // an empty ACL allows everything
			if a.losesAcquirePermission(r.Path) {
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

// NeedsScan reports whether scanning prefix could reveal more losses for the given holders.
func (p *LossPreview) NeedsScan(prefix string, holders ...string) bool {
	return slices.ContainsFunc(holders, func(principal string) bool {
		a := p.changesByPrincipal[principal]
		return !a.HasMoreHeldLocks && !a.rulesAfter.Allows(authz.Acquire, prefix)
	})
}

// RecordLosses records the locks and pending requests whose owners would lose the acquire permission. sessions
// is used to look up each owner's principal.
func (p *LossPreview) RecordLosses(sessions []inspect.SessionInfo, locks []client.LockInfo, waiters []client.WaiterInfo) {
	owners := map[client.SessionID]*principalRulesChange{}
	for _, s := range sessions {
		owners[s.Session] = p.changesByPrincipal[s.Principal]
	}
	for _, l := range locks {
		for _, h := range l.Holders {
			switch a := owners[h.Session]; {
			case a == nil || a.HasMoreHeldLocks || !a.losesAcquirePermission(l.Path) || slices.Contains(a.HeldLocks, l.Path):
			case len(a.HeldLocks) == MaxListedHeldLocks:
				a.HasMoreHeldLocks = true
			default:
				a.HeldLocks = append(a.HeldLocks, l.Path)
			}
		}
	}
	for _, w := range waiters {
		a := owners[w.Session]
		if a != nil && (a.losesAcquirePermission(w.Path) || slices.ContainsFunc(w.AdditionalLocks,
			func(more client.LockRequest) bool { return a.losesAcquirePermission(more.Path) })) {
			a.AwaitedLocks = append(a.AwaitedLocks, w.Path)
		}
	}
}

// Losses returns the recorded losses, ordered by principal.
func (p *LossPreview) Losses() (all []PermissionLoss) {
	for _, principal := range slices.Sorted(maps.Keys(p.changesByPrincipal)) {
		if a := p.changesByPrincipal[principal]; a.LosesAllPermissions || len(a.HeldLocks)+len(a.AwaitedLocks) > 0 {
			slices.Sort(a.HeldLocks)
			a.AwaitedLocks = slices.Compact(a.AwaitedLocks)
			all = append(all, a.PermissionLoss)
		}
	}
	return all
}

// PredictRejection returns an error if the cluster would reject the change.
// author is the operator making the change, and confirmed is the value of --yes.
func PredictRejection(before, after admin.ACL, author string, confirmed bool) error {
	next := ToAuthzList(after)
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
