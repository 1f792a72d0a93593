package fault

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"lockstep/chaos/planfield"
)

// Faults that change the ACL.
var permissionsKinds = []Kind{{
	Name: "permissions", Family: clientFamily, Needs: CanGovern, MinDuration: 200 * time.Millisecond,
	Tests: withinPermissions,
	Does: "an operator sets an access control list: " +
		"some clients lose permissions or have their older credentials revoked, and quotas apply to principals and namespaces",
	Heals: "the operator removes the list",
	takes: []parameter{
		func(v *values) planfield.Field { return planfield.OneOf("who", &v.permissions.who, whoHas, 0) },
		func(v *values) planfield.Field {
			return planfield.OneOf("may", &v.permissions.may, permissionsGiven, 2)
		},
		permissionsAt,
		func(v *values) planfield.Field {
			return planfield.OneOf("all", &v.permissions.all, permissionsGiven, 1)
		},
		func(v *values) planfield.Field {
			return planfield.OneOf("beside", &v.permissions.beside, permissionsGiven, 0)
		},
		func(v *values) planfield.Field { return bound("sessions", &v.permissions.sessions) },
		func(v *values) planfield.Field { return bound("locks", &v.permissions.locks) },
		func(v *values) planfield.Field { return bound("waiters", &v.permissions.waiters) },
		func(v *values) planfield.Field { return bound("namespace", &v.permissions.namespace) },
		func(v *values) planfield.Field {
			return planfield.OneOf("revoke", &v.permissions.revoke, revokedPrincipals, 0)
		},
	},
	begin: givePermissions,
}}

// Governance manages the cluster's ACL.
type Governance interface {
	// Govern replaces the ACL and blocks until the cluster responds or ctx is done. After an error, the
	// outcome is unknown. Needs CanGovern.
	Govern(ctx context.Context, list AccessList) error
}

// AccessList is an ACL. A list without rules allows everything. The operator always keeps its permissions.
type AccessList struct {
	Rules  []AccessRule
	Quotas []AccessQuota
	// Revoke, if set, is a principal or pattern to revoke, which ends its queued requests. The revocation
	// predates the certificates that clients are using, so they can continue.
	Revoke string
}

// AccessRule gives a permission, such as "acquire", to a principal at a path and everywhere below it.
type AccessRule struct{ Principal, Path, Permission string }

// AccessQuota limits the resources per matching principal, or the locks per namespace. Zero means unlimited.
type AccessQuota struct {
	Principal, Namespace     string
	Sessions, Locks, Waiters uint32
}

// PrincipalOf returns a client's principal. Clients are assigned to principals round-robin.
func PrincipalOf(client string, principals int) string {
	number, _ := strconv.Atoi(client[1:]) // client names are always "c" followed by a number
	if n := (number - 1) % principals; n > 0 {
		return "client" + strconv.Itoa(n)
	}
	return "client"
}

// allClients is a pattern that matches the principals of all client processes.
const allClients = "client*"

// permissions describes an ACL with up to three rules: one for selected clients under a path, one for
// all clients on all paths, and one for the selected clients on a similarly named path.
type permissions struct {
	who, may, all, beside, revoke       uint8
	at                                  string
	sessions, locks, waiters, namespace int
}

var (
	whoHas            = []string{"client", "client1", allClients}
	revokedPrincipals = []string{"none", "client", allClients}
	permissionsGiven  = []string{"nothing", "read", "acquire", "value", "force", "admin"}
	// neighbours pairs workload paths that share a string prefix but are not ancestor and descendant.
	neighbours = map[string]string{"/a": "/ab", "/ab": "/a", "/a/b": "/a/bc", "/b": "/b-1", "/z/0": "/z/00", "/a-b": "/a/b"}
)

func permissionsAt(v *values) planfield.Field {
	return planfield.Word{
		At: &v.permissions.at, Fallback: "/a", Valid: checkLock, Samples: []string{"/", "/a", "/b"},
		Probable: []string{"/", "/a/b", "/ab", "/b", "/z/0", "/hot", "/a-b"},
	}.Named("at")
}

// bound returns a quota field. Zero means unlimited.
func bound(name string, at *int) planfield.Field { return planfield.Few(name, at, 1000, 12) }

func checkLock(path string) error {
	if path != "/" && (!strings.HasPrefix(path, "/") || strings.HasSuffix(path, "/") || strings.ContainsAny(path, " #")) {
		return fmt.Errorf("%q is not a lock path", path)
	}
	return nil
}

func (f *permissions) list() AccessList {
	var l AccessList
	give := func(principal, path string, permission uint8) {
		if permission != 0 {
			l.Rules = append(l.Rules, AccessRule{principal, path, permissionsGiven[permission]})
		}
	}
	if f.at != "/" || whoHas[f.who] != allClients { // otherwise both rules would be the same
		give(whoHas[f.who], f.at, f.may)
	}
	if next, has := neighbours[f.at]; has {
		give(whoHas[f.who], next, f.beside)
	}
	give(allClients, "/", f.all)
	if f.sessions+f.locks+f.waiters > 0 {
		l.Quotas = append(l.Quotas, AccessQuota{
			Principal: allClients, Sessions: uint32(f.sessions), Locks: uint32(f.locks), Waiters: uint32(f.waiters),
		})
	}
	if f.namespace > 0 {
		l.Quotas = append(l.Quotas, AccessQuota{Namespace: "/", Locks: uint32(f.namespace)})
	}
	if f.revoke != 0 {
		l.Revoke = revokedPrincipals[f.revoke]
	}
	return l
}

func givePermissions(in *Injection, v values) error {
	in.ongoing.governed = true
	in.applyACL(v.permissions.list())
	in.healing = append(in.healing, func() { in.applyACL(AccessList{}) })
	return nil
}

// applyACL sets the ACL after any previously requested changes.
func (in *Injection) applyACL(list AccessList) {
	in.spawnSerial(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, membershipTimeout)
		defer cancel()
		in.retry(ctx, func(ctx context.Context) error { return in.target.Govern(ctx, list) })
	})
}

// Ungovern removes any ACL set by a fault, retrying until it succeeds or times out.
func (o *Ongoing) Ungovern(ctx context.Context) {
	if o.governed {
		o.retryUntilDone(ctx, func(ctx context.Context) error { return o.target.Govern(ctx, AccessList{}) })
	}
}

// retryUntilDone retries an operator request until it succeeds or times out.
func (o *Ongoing) retryUntilDone(ctx context.Context, request func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, 3*membershipTimeout)
	defer cancel()
	for request(ctx) != nil {
		if o.target.Wait(ctx, o.target.Now()+membershipTimeout/20) != nil {
			return
		}
	}
}
