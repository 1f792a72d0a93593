package access

import (
	"slices"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/engine/rights"
)

// List translates a list for the package that decides on rights, so that predictions and decisions
// agree.
func List(acl client.ACL) *rights.List {
	l := new(rights.List)
	for _, r := range acl.Rules {
		l.Rules = append(l.Rules, rights.Rule{Principal: r.Principal, Path: r.Path, Verbs: rights.Verbs(r.Rights)})
	}
	for _, q := range acl.Quotas {
		l.Quotas = append(l.Quotas, rights.Quota(q))
	}
	for _, r := range acl.Revoked {
		l.Revoked = append(l.Revoked, rights.Revoked{Principal: r.Principal, Serial: r.Serial, Before: r.Before.Unix()})
	}
	l.Sort()
	return l
}

// ACL translates the list of a cluster into what clients see of it.
func ACL(l rights.List) client.ACL {
	acl := client.ACL{Rules: []client.AccessRule{}, Quotas: []client.Quota{}, Revoked: []client.RevokedCertificate{}}
	for _, r := range l.Rules {
		acl.Rules = append(acl.Rules, client.AccessRule{Principal: r.Principal, Path: r.Path, Rights: client.Rights(r.Verbs)})
	}
	for _, q := range l.Quotas {
		acl.Quotas = append(acl.Quotas, client.Quota(q))
	}
	for _, r := range l.Revoked {
		revoked := client.RevokedCertificate{Principal: r.Principal, Serial: r.Serial}
		if r.Before != 0 {
			revoked.Before = time.Unix(r.Before, 0).UTC()
		}
		acl.Revoked = append(acl.Revoked, revoked)
	}
	return acl
}

// Allow returns the list with further rights for a principal at a path.
func Allow(acl client.ACL, rule client.AccessRule) client.ACL {
	acl.Rules = slices.Clone(acl.Rules)
	for i := range acl.Rules {
		if r := &acl.Rules[i]; r.Principal == rule.Principal && r.Path == rule.Path {
			r.Rights = least(r.Rights | rule.Rights)
			return acl
		}
	}
	acl.Rules = append(acl.Rules, rule)
	return acl
}

// least leaves out rights that others include.
func least(r client.Rights) client.Rights {
	switch {
	case r&client.RightAdmin != 0:
		return client.RightAdmin
	case r != client.RightRead:
		return r &^ client.RightRead
	default:
		return r
	}
}

// Remove returns the list without the rules of a principal: those at a path, or all if path is empty.
func Remove(acl client.ACL, principal, path string) client.ACL {
	acl.Rules = slices.DeleteFunc(slices.Clone(acl.Rules), func(r client.AccessRule) bool {
		return r.Principal == principal && (path == "" || r.Path == path)
	})
	return acl
}

// SetQuota returns the list with the changed quota of a principal, or of a namespace if the name begins
// with a slash. A quota without bounds is removed.
func SetQuota(acl client.ACL, name string, change func(*client.Quota)) client.ACL {
	none := client.Quota{Principal: name}
	if strings.HasPrefix(name, "/") {
		none = client.Quota{Namespace: name}
	}
	acl.Quotas = slices.Clone(acl.Quotas)
	i := slices.IndexFunc(acl.Quotas, func(q client.Quota) bool { return q.Principal == none.Principal && q.Namespace == none.Namespace })
	if i < 0 {
		acl.Quotas = append(acl.Quotas, none)
		i = len(acl.Quotas) - 1
	}
	change(&acl.Quotas[i])
	if acl.Quotas[i] == none {
		acl.Quotas = slices.Delete(acl.Quotas, i, i+1)
	}
	return acl
}

// Revoke returns the list with another revocation. It replaces an earlier one of the same certificates.
func Revoke(acl client.ACL, r client.RevokedCertificate) client.ACL {
	acl = Accept(acl, r)
	acl.Revoked = append(acl.Revoked, r)
	return acl
}

// Accept returns the list without a revocation.
func Accept(acl client.ACL, r client.RevokedCertificate) client.ACL {
	acl.Revoked = slices.DeleteFunc(slices.Clone(acl.Revoked), func(other client.RevokedCertificate) bool {
		return other.Principal == r.Principal && other.Serial == r.Serial
	})
	return acl
}

// Readmitted returns the revocations of a list that another one would end. A later revocation of the same
// certificates replaces an earlier one, and ends nothing.
func Readmitted(before, after client.ACL) (ended []client.RevokedCertificate) {
	for _, r := range before.Revoked {
		if !slices.ContainsFunc(after.Revoked, func(other client.RevokedCertificate) bool {
			return other.Principal == r.Principal && other.Serial == r.Serial && !other.Before.Before(r.Before)
		}) {
			ended = append(ended, r)
		}
	}
	return ended
}

// Equal reports whether two lists have the same entries in the same order.
func Equal(a, b client.ACL) bool {
	return slices.Equal(a.Rules, b.Rules) && slices.Equal(a.Quotas, b.Quotas) && slices.Equal(a.Revoked, b.Revoked)
}

// May reports whether a principal has a right at a path, and by which rule. The rule is empty if there
// are no rules at all.
func May(acl client.ACL, principal string, right client.Rights, path string) (by client.AccessRule, may bool) {
	rule, may := List(acl).Of(principal).By(rights.Verbs(right), path)
	return client.AccessRule{Principal: rule.Principal, Path: rule.Path, Rights: client.Rights(rule.Verbs)}, may
}

// RevokesPassword reports whether a list revokes a password together with the certificates of its principal.
func RevokesPassword(acl client.ACL, p client.Password) bool {
	_, revoked := List(client.ACL{Revoked: acl.Revoked}).Revokes(p.Principal, "", p.Issued.Unix())
	return revoked
}
