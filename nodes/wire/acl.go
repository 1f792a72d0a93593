package wire

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/rights"
)

// ACL translates an access control list.
func ACL(l rights.List, version uint64) *lockstepv1.ACL {
	out := &lockstepv1.ACL{Version: version}
	for _, r := range l.Rules {
		out.Rules = append(out.Rules, &lockstepv1.AccessRule{Principal: r.Principal, Path: r.Path, Rights: uint32(r.Verbs)})
	}
	for _, q := range l.Quotas {
		out.Quotas = append(out.Quotas, &lockstepv1.Quota{
			Principal: q.Principal, Sessions: q.Sessions, Locks: q.Locks, Waiters: q.Waiters, Watches: q.Watches, Requests: q.Requests,
			Namespace: q.Namespace, PriorityBelow: q.PriorityBelow,
		})
	}
	for _, r := range l.Revoked {
		out.Revoked = append(out.Revoked, &lockstepv1.RevokedCertificate{Principal: r.Principal, Serial: r.Serial, Before: r.Before})
	}
	return out
}

// FromACL translates a new access control list, and brings it into the order that the engine requires.
func FromACL(acl *lockstepv1.ACL) (l rights.List) {
	for _, r := range acl.GetRules() {
		// Numbers out of range must not turn into existing rights.
		verbs := rights.Verbs(Small(int32(min(r.GetRights(), 1<<8))))
		l.Rules = append(l.Rules, rights.Rule{Principal: r.GetPrincipal(), Path: r.GetPath(), Verbs: verbs})
	}
	for _, q := range acl.GetQuotas() {
		l.Quotas = append(l.Quotas, rights.Quota{
			Principal: q.GetPrincipal(), Namespace: q.GetNamespace(), Sessions: q.GetSessions(), Locks: q.GetLocks(), Waiters: q.GetWaiters(),
			Watches: q.GetWatches(), Requests: q.GetRequests(), PriorityBelow: q.GetPriorityBelow(),
		})
	}
	for _, r := range acl.GetRevoked() {
		l.Revoked = append(l.Revoked, rights.Revoked{Principal: r.GetPrincipal(), Serial: r.GetSerial(), Before: r.GetBefore()})
	}
	l.Sort()
	return l
}
