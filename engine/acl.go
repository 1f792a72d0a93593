package engine

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/unicode15"
)

// SetACL replaces the access control list. Existing grants are unaffected. Waiters that lose the
// acquire permission are removed with EndForbidden.
//
// A new revocation by name also removes the principal's current waiters. It removes all of them, because
// a session is not tied to one credential. Revoking a single certificate or password removes none.
//
//lockstep:command 21
type SetACL struct {
	Request
	// ACL is the new ACL. Its Revoked and Passwords fields are applied incrementally, so submitting an
	// outdated list cannot reinstate a revoked credential. See authz.ACL.WithChange.
	ACL authz.ACL
	// Version is the ACL version that the change is based on.
	Version uint64
	// AllowLockout permits a change that removes the caller's operator permissions or turns off access
	// control by removing all rules.
	AllowLockout bool
}

// versionedACL is the access control list with its version. It is immutable.
type versionedACL struct {
	authz.ACL
	// version is incremented on every change.
	version uint64
	// permissionRecheckScan tracks the waiters whose permissions still need to be rechecked.
	permissionRecheckScan waiterScan
	// revokedWaiters identifies the waiters of revoked principals until permissionRecheckScan has removed
	// them. It is sorted by pattern.
	revokedWaiters []revokedWaiterRange
}

// revokedWaiterRange records the last waiter that was queued before a revocation by name. Later waiters are
// unaffected, because the leader proposes no further commands for the revoked credentials.
type revokedWaiterRange struct {
	principalPattern    string
	lastRevokedWaiterID WaiterID
}

// updatedRevokedWaiters returns the pending ranges, updated for new revocations.
func (st *state) updatedRevokedWaiters(added []authz.Revocation) (all []revokedWaiterRange) {
	if st.acl != nil {
		all = slices.Clone(st.acl.revokedWaiters)
	}
	for _, r := range added {
		if r.IssuedBefore != 0 {
			all = append(all, revokedWaiterRange{r.Principal, st.lastWaiterID})
		}
	}
	slices.SortFunc(all, func(a, b revokedWaiterRange) int {
		return cmp.Or(strings.Compare(a.principalPattern, b.principalPattern), cmp.Compare(b.lastRevokedWaiterID, a.lastRevokedWaiterID))
	})
	return slices.CompactFunc(all, func(a, b revokedWaiterRange) bool { return a.principalPattern == b.principalPattern })
}

// lastRevokedWaiterID returns the ID up to which a principal's waiters are revoked, or 0.
func (a *versionedACL) lastRevokedWaiterID(principal string) (last WaiterID) {
	for _, c := range a.revokedWaiters {
		if (authz.Revocation{Principal: c.principalPattern}).MatchesPrincipal(principal) {
			last = max(last, c.lastRevokedWaiterID)
		}
	}
	return last
}

// principalQuota returns a principal's quota. A nil ACL has no quotas.
func (a *versionedACL) principalQuota(principal string) authz.Quota {
	if a == nil {
		return authz.Quota{}
	}
	return a.PrincipalQuota(principal)
}

// ACL returns the access control list and its version, which is 0 if no list was ever set.
func (st *state) ACL() (list authz.ACL, version uint64) {
	if st.acl == nil {
		return authz.ACL{}, 0
	}
	return st.acl.ACL, st.acl.version
}

// PermissionsOf returns the permissions of a principal.
func (st *state) PermissionsOf(principal string) *authz.PrincipalAccess {
	if st.acl == nil {
		return nil
	}
	return st.acl.PermissionsOf(principal)
}

// IsSessionHidden reports whether owner's sessions must be hidden from principal. The check is needed
// because session IDs are guessable.
func (st *state) IsSessionHidden(owner, principal string) bool {
	return owner != principal && !st.PermissionsOf(principal).Allows(authz.Read, rootPath)
}

func (a *SetACL) validate() error {
	return cmp.Or(a.checkHeader(), a.ACL.Validate(checkPrincipal))
}

func checkPrincipal(name string) error { return checkText("principal", name, MaxPrincipalBytes) }

// setACL replaces the access control list, rejecting changes that would lock operators out.
func (e *Engine) setACL(s *session, c *SetACL) Result {
	old, version := e.ACL()
	permissions := c.ACL.PermissionsOf(s.client.Principal)
	list, err := old.WithChange(&c.ACL)
	switch {
	case c.Version != version:
		return e.reject(ReasonVersionMismatch)
	case err != nil:
		return e.rejectInvalid(err.Error())
	case len(c.ACL.Rules) > 0 && !c.ACL.HasOperator():
		return e.rejectLockout("no principal would be able to change the ACL: grant the admin permission on / to an operator first")
	case !c.AllowLockout && len(c.ACL.Rules) == 0 && len(old.Rules) > 0:
		return e.rejectLockout("removing the last rule turns off access control: confirm the change to proceed")
	case !c.AllowLockout && !permissions.IsOperator():
		return e.rejectLockout(fmt.Sprintf("you (%s) would lose the admin permission on /: keep the permission, or confirm the change to proceed",
			unicode15.Quote(s.client.Principal)))
	}
	next := &versionedACL{ACL: list, version: version + 1, revokedWaiters: e.updatedRevokedWaiters(old.UnlistedRevocations(c.ACL.Revoked))}
	if len(c.ACL.Rules) > 0 || len(next.revokedWaiters) > 0 {
		next.permissionRecheckScan.scheduleFrom(1)
	}
	e.acl = next
	e.emitEvent(Event{Kind: EventACLSet, Path: rootPath, Session: s.id, Name: s.client.Principal, Client: s.client})
	e.recheckPermissions()
	return &Done{Position: e.position()}
}

func (tx *applyContext) rejectLockout(detail string) *Rejected {
	return &Rejected{Reason: ReasonLockout, Detail: detail, Position: tx.position()}
}

// checkPermissions returns a rejection if the session's principal is not allowed to run c. Requests that only
// release resources need no permission.
func (e *Engine) checkPermissions(s *session, c Command) Result {
	permissions := e.sessionPermissions(s)
	if a, isAcquire := c.(*Acquire); isAcquire && s.usage.quota.PriorityBelow != 0 && a.Priority >= s.usage.quota.PriorityBelow {
		return e.rejectWithCause(ReasonForbidden, Cause{Limit: limitPriority, Quota: s.usage.quota.PriorityBelow})
	}
	if permissions == nil {
		return nil
	}
	permission, path := authz.Acquire, ""
	switch c := c.(type) {
	case *Acquire:
		path = c.Path
		for i := range c.AdditionalLocks {
			if !permissions.Allows(permission, c.AdditionalLocks[i].Path) {
				path = c.AdditionalLocks[i].Path
			}
		}
	case *Convert:
		path = c.Path
		if e.isDowngrade(s, c) {
			return nil
		}
	case *SetValue:
		permission, path = authz.Value, c.Path
	case *Revoke:
		permission, path = authz.Force, c.Path
		if e.orphanCreator(OrphanedResource{c.Path, OrphanedGrant, c.Token}) == s.usage {
			return nil // a principal may always release its own persistent grants
		}
	case *SetRules:
		permission, path = authz.Admin, c.Path
	case *SetACL:
		permission, path = authz.Admin, rootPath
	case singleLockCommand:
		path, permission = c.pathAndPermission()
		if permission == 0 {
			return nil
		}
	case *Cancel, *AckRevocation, *EndSession:
		return nil
	default:
		panicOnBug("command %T is not a request", c)
	}
	if permissions.Allows(permission, path) {
		return nil
	}
	return e.rejectForbidden(permission, path)
}

func (tx *applyContext) rejectForbidden(permission authz.Permissions, path string) Result {
	return tx.rejectWithCause(ReasonForbidden, Cause{Permission: permission, Path: path})
}

func (lr *lockReader) isDowngrade(s *session, c *Convert) bool {
	l, found := lr.findLock(c.Path)
	if !found {
		return false
	}
	g, found := l.findGrantByAnyToken(s, c.Owner, c.Token)
	return found && mode.Covers(g.mode, c.Mode)
}

// isStillAuthorized reports whether a waiter's principal still has the acquire permission on every requested lock,
// and has not been revoked since the waiter was queued.
func (st *state) isStillAuthorized(s *session, w *waiter) bool {
	permissions := st.sessionPermissions(s) // also refreshes the cutoff
	if w.id <= s.usage.lastRevokedWaiterID {
		return false
	}
	if permissions == nil {
		return true
	}
	for i := range w.requestedLocks {
		if !permissions.Allows(authz.Acquire, w.requestedLocks[i].Path) {
			return false
		}
	}
	return true
}

// recheckPermissions removes waiters that have lost their permissions, in log order, until the
// entry's budget is spent. grantUnblockedWaiters also checks permissions, so a waiter that has not been
// reviewed yet cannot be wrongly granted.
func (e *Engine) recheckPermissions() {
	if e.acl == nil || e.acl.permissionRecheckScan.nextID == 0 {
		return
	}
	next := *e.acl
	for {
		id, w, found := firstWaiterFrom(&e.waitersByID, next.permissionRecheckScan.nextID)
		if !found {
			next.permissionRecheckScan.finishPass()
			next.revokedWaiters = nil
			break
		}
		next.permissionRecheckScan.nextID = id
		if e.workBudget == 0 {
			break
		}
		next.permissionRecheckScan.nextID++
		e.chargeWork(1)
		if s, _ := cow.Get(&e.sessions, w.session); s.state != SessionExpired && !e.isStillAuthorized(s, w) {
			e.chargeWork(workPerWaiterRemoval * requestWorkUnits(w))
			e.endWaitAndGrantNext(w, EndForbidden)
		}
	}
	e.acl = &next
}
