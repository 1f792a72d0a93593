package workload

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lockstep/chaos/fault"
	"lockstep/client"
	"lockstep/client/admin"
)

// OperatorPrincipal is the principal of the client that sets access control lists.
const OperatorPrincipal = "operator"

// SetACL replaces the ACL as the operator. It writes even an unchanged ACL, so that a delayed earlier
// request cannot take effect afterward.
func SetACL(ctx context.Context, c *client.Client, list fault.AccessList) error {
	var acl admin.ACL
	for _, r := range list.Rules {
		permission, err := admin.ParsePermissions(r.Permission)
		if err != nil {
			return err
		}
		acl.Rules = append(acl.Rules, admin.AccessRule{Principal: r.Principal, Path: r.Path, Permissions: permission})
	}
	if len(acl.Rules) > 0 {
		acl.Rules = append(acl.Rules, admin.AccessRule{Principal: OperatorPrincipal, Path: "/", Permissions: admin.PermissionAdmin})
	}
	slices.SortFunc(acl.Rules, func(a, b admin.AccessRule) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Principal, b.Principal))
	})
	for _, q := range list.Quotas {
		acl.Quotas = append(acl.Quotas, admin.Quota{
			Principal: q.Principal, Namespace: q.Namespace, Sessions: q.MaxSessions, Locks: q.MaxLocks, Waiters: q.MaxWaiters,
			Limiters: q.MaxLimiters, Runs: q.MaxRuns, PriorityBelow: q.PriorityBelow,
		})
	}
	slices.SortFunc(acl.Quotas, func(a, b admin.Quota) int { return cmp.Compare(a.Principal, b.Principal) })
	current, err := admin.New(c).Access(ctx)
	if err != nil {
		return err
	}
	if list.RevokedPrincipal != "" { // a revocation only has an effect if its time is later than the previous one
		acl.Revoked = []admin.RevokedCertificate{{Principal: list.RevokedPrincipal, IssuedBefore: time.Unix(int64(current.Version)+1, 0)}}
	}
	return admin.New(c).SetACL(ctx, acl, current.Version, true /* allowLockout */)
}
