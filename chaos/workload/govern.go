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

// Operator is the principal of the client that sets access control lists.
const Operator = "operator"

// Govern replaces the ACL as the operator. It writes even an unchanged ACL, so that a delayed earlier
// request cannot take effect afterward.
func Govern(ctx context.Context, c *client.Client, list fault.AccessList) error {
	var next admin.ACL
	for _, r := range list.Rules {
		permission, err := admin.ParsePermissions(r.Permission)
		if err != nil {
			return err
		}
		next.Rules = append(next.Rules, admin.AccessRule{Principal: r.Principal, Path: r.Path, Permissions: permission})
	}
	if len(next.Rules) > 0 {
		next.Rules = append(next.Rules, admin.AccessRule{Principal: Operator, Path: "/", Permissions: admin.PermissionAdmin})
	}
	slices.SortFunc(next.Rules, func(a, b admin.AccessRule) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Principal, b.Principal))
	})
	for _, q := range list.Quotas {
		next.Quotas = append(next.Quotas, admin.Quota{
			Principal: q.Principal, Namespace: q.Namespace, Sessions: q.MaxSessions, Locks: q.MaxLocks, Waiters: q.MaxWaiters,
		})
	}
	slices.SortFunc(next.Quotas, func(a, b admin.Quota) int { return cmp.Compare(a.Principal, b.Principal) })
	now, err := admin.New(c).Access(ctx)
	if err != nil {
		return err
	}
	if list.RevokedPrincipal != "" { // a revocation only has an effect if its time is later than the previous one
		next.Revoked = []admin.RevokedCertificate{{Principal: list.RevokedPrincipal, IssuedBefore: time.Unix(int64(now.Version)+1, 0)}}
	}
	return admin.New(c).SetACL(ctx, next, now.Version, true /* allowLockout */)
}
