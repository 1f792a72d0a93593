package engine

import "lockstep/engine/authz"

// Usage is a principal's resource usage, including leftovers from past sessions.
type Usage struct {
	Principal        string
	Sessions, Leases uint32
	// Grants is the number of held locks. Wanted is the total number of locks requested by Waiters.
	Grants, Wanted, Waiters uint32
	// OrphanedLocks counts lock delays and ownerless persistent grants. Values, ValueBytes and Rules count
	// the data that the principal has written.
	OrphanedLocks, Values, Rules uint32
	ValueBytes                   int
	// Limiters and Runs count the rate limiters and run records that the principal has created.
	Limiters, Runs uint32
	// MemoryBytes is the number of bytes charged against Limits.Memory.
	MemoryBytes int
}

// user tracks a principal that is currently using resources. It is derived from the state and is not
// used by views.
type user struct {
	Usage
	// share is the principal's usage for the fair-share lock limit. See shareOf.
	share int
	// unclaimed is the number of leases whose callers have not received their grants yet.
	unclaimed, receipts       uint32
	rateWaiters, rateReceipts int
	// The next three fields are cached from the ACL. version is the ACL version that they were computed from.
	permissions  *authz.Of
	quota        authz.Quota
	waiterCutoff WaiterID
	version      uint64
}

// usageTracker tracks the resources that are charged to each principal. Restore rebuilds it.
type usageTracker struct {
	users map[string]*user
	// memory is the total usage charged against Limits.Memory.
	memory int
}

// Usages returns every principal's resource usage, in unspecified order.
func (e *Engine) Usages() []Usage {
	all := make([]Usage, 0, len(e.users))
	for _, u := range e.users {
		all = append(all, u.Usage)
	}
	return all
}

// UsageOf returns a principal's resource usage.
func (e *Engine) UsageOf(principal string) Usage {
	if u := e.users[principal]; u != nil {
		return u.Usage
	}
	return Usage{Principal: principal}
}

// userOf returns the user for principal, creating it if necessary. The caller must either charge a
// resource to it or call forgetUser.
func (ut *usageTracker) userOf(principal string) *user {
	u := ut.users[principal]
	if u == nil {
		u = &user{Usage: Usage{Principal: principal}}
		ut.users[principal] = u
	}
	return u
}

// forgetUser deletes u if it no longer owns any resources.
func (ut *usageTracker) forgetUser(u *user) {
	if u.Sessions+u.Leases+u.receipts+u.OrphanedLocks+u.Values+u.Rules+u.Limiters+u.Runs == 0 && u.rateWaiters+u.rateReceipts == 0 {
		delete(ut.users, u.Principal)
	}
}

// refreshPermissions reloads u's cached permissions and quota if the ACL has changed.
func (st *state) refreshPermissions(u *user) {
	if st.acl != nil && u.version != st.acl.version {
		u.permissions = st.acl.Of(u.Principal)
		u.quota = st.acl.QuotaOf(u.Principal)
		u.waiterCutoff = st.acl.cutoffOf(u.Principal)
		u.version = st.acl.version
	}
}

// permissionsOf returns the permissions of a session's principal.
func (st *state) permissionsOf(s *session) *authz.Of {
	if st.acl == nil {
		return nil
	}
	st.refreshPermissions(s.user)
	return s.user.permissions
}
