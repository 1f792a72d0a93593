package engine

import "lockstep/engine/authz"

// Usage is what a principal uses, with what it has left behind.
type Usage struct {
	Principal        string
	Sessions, Leases uint32
	// Grants counts the grants of its sessions and leases, and Wanted the locks that their Waiters ask for.
	Grants, Wanted, Waiters uint32
	// Leftovers counts the persistent grants and lock delays that outlived their sessions. Values, ValueBytes
	// and Rules are those that it has written.
	Leftovers, Values, Rules uint32
	ValueBytes               int
	// Limiters and Runs count the rate limiters and run records that it has created.
	Limiters, Runs uint32
	// Memory is the part of Limits.Memory that it uses.
	Memory int
}

// user is a principal that has open sessions or has left something behind. It follows from the state, and only the
// engine uses it.
type user struct {
	Usage
	// share is what counts towards its share of the locks; see shareOf.
	share int
	// unclaimed counts its leases that wait or are not claimed yet.
	unclaimed, receipts       uint32
	rateWaiters, rateReceipts int
	// permissions and quota are those of the access control list with this version.
	permissions *authz.Of
	quota       authz.Quota
	version     uint64
}

// Usages returns what each principal uses, in no order.
func (e *Engine) Usages() []Usage {
	all := make([]Usage, 0, len(e.users))
	for _, u := range e.users {
		all = append(all, u.Usage)
	}
	return all
}

// UsageOf returns what a principal uses.
func (e *Engine) UsageOf(principal string) Usage {
	if u := e.users[principal]; u != nil {
		return u.Usage
	}
	return Usage{Principal: principal}
}

// userOf returns the user of a principal. The caller must count what it has, or call forgetUser.
func (e *Engine) userOf(principal string) *user {
	u := e.users[principal]
	if u == nil {
		u = &user{Usage: Usage{Principal: principal}}
		e.users[principal] = u
	}
	return u
}

// forgetUser deletes a user that has neither sessions nor left anything behind.
func (e *Engine) forgetUser(u *user) {
	if u.Sessions+u.Leases+u.receipts+u.Leftovers+u.Values+u.Rules+u.Limiters+u.Runs == 0 && u.rateWaiters+u.rateReceipts == 0 {
		delete(e.users, u.Principal)
	}
}

// refreshPermissions looks up the permissions and the quota of a principal again if they may have changed.
func (st *state) refreshPermissions(u *user) {
	if st.acl != nil && u.version != st.acl.version {
		u.permissions = st.acl.Of(u.Principal)
		u.quota = st.acl.QuotaOf(u.Principal)
		u.version = st.acl.version
	}
}

// permissionsOf returns the permissions of a session's principal.
func (e *Engine) permissionsOf(s *session) *authz.Of {
	if e.acl == nil {
		return nil
	}
	e.refreshPermissions(s.user)
	return s.user.permissions
}
