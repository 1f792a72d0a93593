package acledit

import (
	"slices"
	"strings"
	"time"

	"lockstep/client/admin"
	"lockstep/engine/authz"
)

// ToAuthzList converts an ACL to the engine's type, so that predictions use the same code as the cluster.
func ToAuthzList(acl admin.ACL) *authz.ACL {
	l := new(authz.ACL)
	for _, r := range acl.Rules {
		l.Rules = append(l.Rules, authz.Rule{Principal: r.Principal, Path: r.Path, Permissions: authz.Permissions(r.Permissions)})
	}
	for _, q := range acl.Quotas {
		l.Quotas = append(l.Quotas, authz.Quota(q))
	}
	for _, r := range acl.Revoked {
		l.Revoked = append(l.Revoked, ToAuthzRevocation(r))
	}
	l.Sort()
	return l
}

// FromAuthzList is the inverse of ToAuthzList.
func FromAuthzList(l authz.ACL) admin.ACL {
	acl := admin.ACL{Rules: []admin.AccessRule{}, Quotas: []admin.Quota{}, Revoked: []admin.RevokedCertificate{}}
	for _, r := range l.Rules {
		acl.Rules = append(acl.Rules, admin.AccessRule{Principal: r.Principal, Path: r.Path, Permissions: admin.Permissions(r.Permissions)})
	}
	for _, q := range l.Quotas {
		acl.Quotas = append(acl.Quotas, admin.Quota(q))
	}
	for _, r := range l.Revoked {
		revoked := admin.RevokedCertificate{Principal: r.Principal, Serial: r.Serial, Password: r.Password}
		if r.IssuedBefore != 0 {
			revoked.IssuedBefore = time.Unix(r.IssuedBefore, 0).UTC()
		}
		acl.Revoked = append(acl.Revoked, revoked)
	}
	return acl
}

// AddPermissions returns a copy of acl with the rule's permissions added.
func AddPermissions(acl admin.ACL, rule admin.AccessRule) admin.ACL {
	acl.Rules = slices.Clone(acl.Rules)
	for i := range acl.Rules {
		if r := &acl.Rules[i]; r.Principal == rule.Principal && r.Path == rule.Path {
			r.Permissions = dropImpliedPermissions(r.Permissions | rule.Permissions)
			return acl
		}
	}
	acl.Rules = append(acl.Rules, rule)
	return acl
}

func dropImpliedPermissions(permissions admin.Permissions) admin.Permissions {
	switch {
	case permissions&admin.PermissionAdmin != 0:
		return admin.PermissionAdmin
	case permissions != admin.PermissionRead:
		return permissions &^ admin.PermissionRead
	default:
		return permissions
	}
}

// RemoveRules returns a copy of acl without the principal's rules for path. An empty path removes all of
// the principal's rules.
func RemoveRules(acl admin.ACL, principal, path string) admin.ACL {
	acl.Rules = slices.DeleteFunc(slices.Clone(acl.Rules), func(r admin.AccessRule) bool {
		return r.Principal == principal && (path == "" || r.Path == path)
	})
	return acl
}

// SetQuota returns a copy of acl with change applied to the named quota. The name refers to a namespace if it
// starts with a slash, and to a principal otherwise. A quota left without limits is removed.
func SetQuota(acl admin.ACL, name string, change func(*admin.Quota)) admin.ACL {
	empty := admin.Quota{Principal: name}
	if strings.HasPrefix(name, "/") {
		empty = admin.Quota{Namespace: name}
	}
	acl.Quotas = slices.Clone(acl.Quotas)
	i := slices.IndexFunc(acl.Quotas, func(q admin.Quota) bool { return q.Principal == empty.Principal && q.Namespace == empty.Namespace })
	if i < 0 {
		acl.Quotas = append(acl.Quotas, empty)
		i = len(acl.Quotas) - 1
	}
	change(&acl.Quotas[i])
	if acl.Quotas[i] == empty {
		acl.Quotas = slices.Delete(acl.Quotas, i, i+1)
	}
	return acl
}

// CheckPermission reports whether a principal has a permission on a path, and returns the rule that grants it. The
// rule is empty if the ACL has no rules.
func CheckPermission(acl admin.ACL, principal string, permission admin.Permissions, path string) (grantingRule admin.AccessRule,
	allowed bool,
) {
	rule, allowed := ToAuthzList(acl).PermissionsOf(principal).GrantingRule(authz.Permissions(permission), path)
	return admin.AccessRule{Principal: rule.Principal, Path: rule.Path, Permissions: admin.Permissions(rule.Permissions)}, allowed
}
