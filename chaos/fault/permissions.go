package fault

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/chaos/planfield"
	"lockstep/chaos/random"
)

// Faults that change the ACL.
var aclFaultKinds = []Kind{{
	Name: "permissions", Family: familyClient, RequiredCaps: CanSetACL, MinDuration: 200 * time.Millisecond,
	Guarantee: guaranteeACLEnforced,
	Description: "an operator sets an access control list: " +
		"some clients lose permissions or have their older credentials revoked, and quotas apply to principals and namespaces",
	HealDescription: "the operator removes the list",
	params: []paramDef{
		func(v *paramValues) planfield.Field {
			return planfield.Enum("who", &v.acl.principal, principalNames, 0)
		},
		func(v *paramValues) planfield.Field {
			return planfield.Enum("may", &v.acl.pathPermission, permissionNames, 2)
		},
		aclPathParam,
		func(v *paramValues) planfield.Field {
			return planfield.Enum("all", &v.acl.globalPermission, permissionNames, 1)
		},
		func(v *paramValues) planfield.Field {
			return planfield.Enum("beside", &v.acl.lookalikePathPermission, permissionNames, 0)
		},
		func(v *paramValues) planfield.Field { return quotaField("sessions", &v.acl.maxSessions) },
		func(v *paramValues) planfield.Field { return quotaField("locks", &v.acl.maxLocks) },
		func(v *paramValues) planfield.Field { return quotaField("waiters", &v.acl.maxWaiters) },
		func(v *paramValues) planfield.Field { return quotaField("namespace", &v.acl.maxNamespaceLocks) },
		func(v *paramValues) planfield.Field {
			return planfield.Enum("revoke", &v.acl.revokedPrincipal, revokedPrincipalNames, 0)
		},
		func(v *paramValues) planfield.Field {
			return planfield.OptionalInt("limiters", &v.acl.maxLimiters, 1000, 3)
		},
		func(v *paramValues) planfield.Field { return quotaField("runs", &v.acl.maxRuns) },
		func(v *paramValues) planfield.Field {
			return planfield.OptionalInt("priority", &v.acl.priorityBelow, 1000, 9)
		},
	},
	inject: injectACL,
}, {
	Name: "revoked-certificate", Family: familyClient, RequiredCaps: CanSetACL | CanCrashClients, MinDuration: 500 * time.Millisecond,
	Guarantee:       guaranteeRevocationEnforced,
	Description:     "an operator revokes the certificate that a client process is using, usually while it sends requests",
	HealDescription: "the process is killed, and restarts with a new certificate",
	params:          []paramDef{clientParam},
	inject: func(inj *Injection, v paramValues) error {
		return inj.applyToVictim(v.clientSelector, inj.liveClients(), inj.revokeCertificate)
	},
}}

// ACLControl manages the cluster's ACL.
type ACLControl interface {
	// SetACL replaces the ACL and blocks until the cluster responds or ctx is done. After an error, the
	// outcome is unknown. Needs CanSetACL.
	SetACL(ctx context.Context, list AccessList) error
	// RevokeCertificate is like SetACL, but only revokes the certificate with this ClientState.CertSerial.
	RevokeCertificate(ctx context.Context, serial string) error
	// ReplaceCertificate issues a new certificate to a client that is not running. Needs CanSetACL.
	ReplaceCertificate(client string) error
}

// AccessList is an ACL. A list without rules allows everything. The operator always keeps its permissions.
type AccessList struct {
	Rules  []AccessRule
	Quotas []AccessQuota
	// RevokedPrincipal, if set, is a principal or pattern to revoke, which ends its queued
	// requests. The revocation predates the certificates that clients are using, so they can
	// continue.
	RevokedPrincipal string
}

// AccessRule gives a permission, such as "acquire", to a principal at a path and everywhere below it.
type AccessRule struct{ Principal, Path, Permission string }

// AccessQuota limits the resources per matching principal, or the locks per namespace. Zero means unlimited.
type AccessQuota struct {
	Principal, Namespace                string
	MaxSessions, MaxLocks, MaxWaiters   uint32
	MaxLimiters, MaxRuns, PriorityBelow uint32
}

// PrincipalOf returns a client's principal. Clients are assigned to principals round-robin.
func PrincipalOf(client string, principals int) string {
	number, _ := strconv.Atoi(client[1:]) // client names are always "c" followed by a number
	if n := (number - 1) % principals; n > 0 {
		return "client" + strconv.Itoa(n)
	}
	return "client"
}

const allClientsPattern = "client*"

// aclParams describes an ACL with up to three rules: one for selected clients under a path, one for
// all clients on all paths, and one for the selected clients on a similarly named path.
type aclParams struct {
	principal, pathPermission, globalPermission, lookalikePathPermission, revokedPrincipal uint8
	path                                                                                   string
	maxSessions, maxLocks, maxWaiters, maxNamespaceLocks                                   int
	maxLimiters, maxRuns, priorityBelow                                                    int
}

var (
	principalNames        = []string{"client", "client1", allClientsPattern}
	revokedPrincipalNames = []string{"none", "client", allClientsPattern}
	permissionNames       = []string{"nothing", "read", "acquire", "value", "force", "admin"}
	// lookalikePaths pairs workload paths that share a string prefix but are not ancestor and descendant.
	lookalikePaths = map[string]string{"/a": "/ab", "/ab": "/a", "/a/b": "/a/bc", "/b": "/b-1", "/z/0": "/z/00", "/a-b": "/a/b"}
)

func aclPathParam(v *paramValues) planfield.Field {
	return planfield.WordSpec{
		Ptr: &v.acl.path, Default: "/a", Validate: checkLockPath, SampleWords: []string{"/", "/a", "/b"},
		RandomChoices: []string{"/", "/a/b", "/ab", "/b", "/z/0", "/hot", "/a-b"},
	}.ToField("at")
}

// quotaField returns a quota field. Zero means unlimited.
func quotaField(name string, ptr *int) planfield.Field {
	return planfield.OptionalInt(name, ptr, 1000, 12)
}

func checkLockPath(path string) error {
	if path != "/" && (!strings.HasPrefix(path, "/") || strings.HasSuffix(path, "/") || strings.ContainsAny(path, " #")) {
		return fmt.Errorf("%q is not a lock path", path)
	}
	return nil
}

func (p *aclParams) accessList() AccessList {
	var l AccessList
	addRule := func(principal, path string, permission uint8) {
		if permission != 0 {
			l.Rules = append(l.Rules, AccessRule{principal, path, permissionNames[permission]})
		}
	}
	if p.path != "/" || principalNames[p.principal] != allClientsPattern { // otherwise both rules would be the same
		addRule(principalNames[p.principal], p.path, p.pathPermission)
	}
	if sibling, ok := lookalikePaths[p.path]; ok {
		addRule(principalNames[p.principal], sibling, p.lookalikePathPermission)
	}
	addRule(allClientsPattern, "/", p.globalPermission)
	if p.maxSessions+p.maxLocks+p.maxWaiters+p.maxLimiters+p.maxRuns+p.priorityBelow > 0 {
		l.Quotas = append(l.Quotas, AccessQuota{
			Principal: allClientsPattern, MaxSessions: uint32(p.maxSessions), MaxLocks: uint32(p.maxLocks), MaxWaiters: uint32(p.maxWaiters),
			MaxLimiters: uint32(p.maxLimiters), MaxRuns: uint32(p.maxRuns), PriorityBelow: uint32(p.priorityBelow),
		})
	}
	if p.maxNamespaceLocks > 0 {
		l.Quotas = append(l.Quotas, AccessQuota{Namespace: "/", MaxLocks: uint32(p.maxNamespaceLocks)})
	}
	if p.revokedPrincipal != 0 {
		l.RevokedPrincipal = revokedPrincipalNames[p.revokedPrincipal]
	}
	return l
}

func injectACL(inj *Injection, v paramValues) error {
	inj.injector.aclWasSet = true
	inj.applyACL(v.acl.accessList())
	inj.healActions = append(inj.healActions, func() { inj.applyACL(AccessList{}) })
	return nil
}

// applyACL sets the ACL after any previously requested changes.
func (inj *Injection) applyACL(list AccessList) {
	inj.spawnSerial(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, membershipTimeout)
		defer cancel()
		inj.retryMembershipTask(ctx, func(ctx context.Context) error { return inj.target.SetACL(ctx, list) })
	})
}

// revokeCertificate revokes a client's current certificate, and replaces it when the fault heals. The
// revocation names the serial number, so it cannot affect the replacement even if it is delayed.
func (inj *Injection) revokeCertificate(client string) {
	// Most clients are idle or queued at any given time, so few requests would race with the revocation.
	if inj.injector.capabilities.Has(CanCommandClients) && !random.OneIn(inj.rng, 4) {
		inj.sendCommand(client, ClientCommand{Kind: CommandSendProbes})
	}
	clients := inj.target.Clients()
	serial := clients[slices.IndexFunc(clients, func(c ClientState) bool { return c.Name == client })].CertSerial
	inj.spawn(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, membershipTimeout)
		defer cancel()
		inj.retryMembershipTask(ctx, func(ctx context.Context) error { return inj.target.RevokeCertificate(ctx, serial) })
	})
	o := inj.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	o.revokedClients[client] = true
	o.revokedSerials = append(o.revokedSerials, serial)
	inj.undoActions = append(inj.undoActions, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.replaceCertificateLocked(client)
	})
}

// replaceCertificateLocked restarts a client with a new certificate, if its current one is being revoked.
func (i *Injector) replaceCertificateLocked(client string) {
	if !i.revokedClients[client] {
		return
	}
	delete(i.revokedClients, client)
	if i.isRunning(client) {
		i.recordErrLocked(i.target.Crash(client, UnsyncedWritesKept))
		delete(i.pausedProcesses, client)
	}
	i.recordErrLocked(i.target.ReplaceCertificate(client))
	if !i.keptDownProcesses.hasKey(client) {
		i.startProcessLocked(client)
	}
}

// ClearACL removes any ACL set by a fault, retrying until it succeeds or times out.
func (i *Injector) ClearACL(ctx context.Context) {
	if i.aclWasSet {
		i.retryAdminRequest(ctx, func(ctx context.Context) error { return i.target.SetACL(ctx, AccessList{}) })
	}
}

// FinishRevocations repeats all certificate revocations in a federation, because one that has reached
// only some clusters can prevent an activation.
func (i *Injector) FinishRevocations(ctx context.Context) {
	if !i.clusterSpec.Federated {
		return
	}
	for _, serial := range i.revokedSerials {
		i.retryAdminRequest(ctx, func(ctx context.Context) error { return i.target.RevokeCertificate(ctx, serial) })
	}
}

// retryAdminRequest retries an operator request until it succeeds or times out.
func (i *Injector) retryAdminRequest(ctx context.Context, request func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, 3*membershipTimeout)
	defer cancel()
	for request(ctx) != nil {
		if i.target.WaitUntil(ctx, i.target.Now()+membershipTimeout/20) != nil {
			return
		}
	}
}
