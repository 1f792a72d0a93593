package engine

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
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
	// outdated list cannot reinstate a revoked credential. See authz.List.After.
	ACL authz.List
	// Version is the ACL version that the change is based on.
	Version uint64
	// AllowLockout permits a change that removes the caller's operator permissions or turns off access
	// control by removing all rules.
	AllowLockout bool
}

// acl is the access control list with its version. It is immutable.
type acl struct {
	authz.List
	// version is incremented on every change.
	version uint64
	// review tracks the waiters whose permissions still need to be rechecked.
	review round
	// cutoffs identifies the waiters of revoked principals until the review has removed them. It is
	// sorted by pattern.
	cutoffs []waiterCutoff
}

// waiterCutoff records the last waiter that was queued before a revocation by name. Later waiters are
// unaffected, because the leader proposes no further commands for the revoked credentials.
type waiterCutoff struct {
	pattern string
	last    WaiterID
}

// cutoffsAfter returns the pending cutoffs, updated for new revocations.
func (st *state) cutoffsAfter(added []authz.Revoked) (all []waiterCutoff) {
	if st.acl != nil {
		all = slices.Clone(st.acl.cutoffs)
	}
	for _, r := range added {
		if r.IssuedBefore != 0 {
			all = append(all, waiterCutoff{r.Principal, st.lastWaiter})
		}
	}
	slices.SortFunc(all, func(a, b waiterCutoff) int {
		return cmp.Or(strings.Compare(a.pattern, b.pattern), cmp.Compare(b.last, a.last))
	})
	return slices.CompactFunc(all, func(a, b waiterCutoff) bool { return a.pattern == b.pattern })
}

// cutoffOf returns the ID up to which a principal's waiters are revoked, or 0.
func (a *acl) cutoffOf(principal string) (last WaiterID) {
	for _, c := range a.cutoffs {
		if (authz.Revoked{Principal: c.pattern}).MatchesPrincipal(principal) {
			last = max(last, c.last)
		}
	}
	return last
}

// quotaOf returns a principal's quota. A nil ACL has no quotas.
func (a *acl) quotaOf(principal string) authz.Quota {
	if a == nil {
		return authz.Quota{}
	}
	return a.QuotaOf(principal)
}

// ACL returns the access control list and its version, which is 0 if no list was ever set.
func (st *state) ACL() (list authz.List, version uint64) {
	if st.acl == nil {
		return authz.List{}, 0
	}
	return st.acl.List, st.acl.version
}

// PermissionsOf returns the permissions of a principal.
func (st *state) PermissionsOf(principal string) *authz.Of {
	if st.acl == nil {
		return nil
	}
	return st.acl.Of(principal)
}

// HidesSession reports whether owner's sessions must be hidden from principal. The check is needed
// because session IDs are guessable.
func (st *state) HidesSession(owner, principal string) bool {
	return owner != principal && !st.PermissionsOf(principal).May(authz.Read, everything)
}

func (c *SetACL) check() error {
	return cmp.Or(c.checkHeader(), c.ACL.Check(checkPrincipal))
}

func checkPrincipal(name string) error { return checkText("principal", name, MaxPrincipalBytes) }

// setACL replaces the access control list, rejecting changes that would lock operators out.
func (e *Engine) setACL(s *session, c *SetACL) Result {
	old, version := e.ACL()
	of := c.ACL.Of(s.client.Principal)
	list, err := old.After(&c.ACL)
	switch {
	case c.Version != version:
		return e.reject(ReasonVersionMismatch)
	case err != nil:
		return e.invalid(err.Error())
	case len(c.ACL.Rules) > 0 && !c.ACL.Governed():
		return e.lockout("no principal would be able to change the ACL: grant the admin permission on / to an operator first")
	case !c.AllowLockout && len(c.ACL.Rules) == 0 && len(old.Rules) > 0:
		return e.lockout("removing the last rule turns off access control: confirm the change to proceed")
	case !c.AllowLockout && !of.Operator():
		return e.lockout(fmt.Sprintf("you (%q) would lose the admin permission on /: keep the permission, or confirm the change to proceed",
			s.client.Principal))
	}
	next := &acl{List: list, version: version + 1, cutoffs: e.cutoffsAfter(old.Missing(c.ACL.Revoked))}
	if len(c.ACL.Rules) > 0 || len(next.cutoffs) > 0 {
		next.review.from(1)
	}
	e.acl = next
	e.emit(Event{Kind: EventACLSet, Path: everything, Session: s.id, Name: s.client.Principal, Client: s.client})
	e.review()
	return &Done{Position: e.position()}
}

func (es *entryState) lockout(why string) *Rejected {
	return &Rejected{Reason: ReasonLockout, Detail: why, Position: es.position()}
}

// forbidden returns a rejection if the session's principal is not allowed to run c. Requests that only
// release resources need no permission.
func (e *Engine) forbidden(s *session, c Command) Result {
	of := e.permissionsOf(s)
	if a, asks := c.(*Acquire); asks && s.user.quota.PriorityBelow != 0 && a.Priority >= s.user.quota.PriorityBelow {
		return e.rejectWith(ReasonForbidden, Cause{Limit: limitPriority, Quota: s.user.quota.PriorityBelow})
	}
	if of == nil {
		return nil
	}
	verb, path := authz.Acquire, ""
	switch c := c.(type) {
	case *Acquire:
		path = c.Path
		for i := range c.AdditionalLocks {
			if !of.May(verb, c.AdditionalLocks[i].Path) {
				path = c.AdditionalLocks[i].Path
			}
		}
	case *Convert:
		path = c.Path
		if e.weakens(s, c) {
			return nil
		}
	case *SetValue:
		verb, path = authz.Value, c.Path
	case *Revoke:
		verb, path = authz.Force, c.Path
		if e.creatorOf(OrphanedResource{c.Path, OrphanedGrant, c.Token}) == s.user {
			return nil // a principal may always release its own persistent grants
		}
	case *SetRules:
		verb, path = authz.Admin, c.Path
	case *SetACL:
		verb, path = authz.Admin, everything
	case onLock:
		path, verb = c.lock()
		if verb == 0 {
			return nil
		}
	case *Cancel, *AckRevocation, *EndSession:
		return nil
	default:
		bug("command %T is not a request", c)
	}
	if of.May(verb, path) {
		return nil
	}
	return e.permissionDenied(verb, path)
}

// permissionDenied returns a rejection for a missing permission on path.
func (es *entryState) permissionDenied(permission authz.Permissions, path string) Result {
	return es.rejectWith(ReasonForbidden, Cause{Permission: permission, Path: path})
}

// weakens reports whether a conversion is a downgrade.
func (lr *lockReader) weakens(s *session, c *Convert) bool {
	l, found := lr.findLock(c.Path)
	if !found {
		return false
	}
	g, found := l.named(s, c.Owner, c.Token)
	return found && mode.Covers(g.mode, c.Mode)
}

// mayWait reports whether a waiter's principal still has the acquire permission on every requested lock,
// and has not been revoked since the waiter was queued.
func (st *state) mayWait(s *session, w *waiter) bool {
	of := st.permissionsOf(s) // also refreshes the cutoff
	if w.id <= s.user.waiterCutoff {
		return false
	}
	if of == nil {
		return true
	}
	for i := range w.requested {
		if !of.May(authz.Acquire, w.requested[i].Path) {
			return false
		}
	}
	return true
}

// review removes waiters that have lost their permissions, in log order, until the entry's budget is spent.
// settle also checks permissions, so a waiter that has not been reviewed yet cannot be wrongly granted.
func (e *Engine) review() {
	if e.acl == nil || e.acl.review.next == 0 {
		return
	}
	next := *e.acl
	for {
		id, w, found := first(&e.waiting, next.review.next)
		if !found {
			next.review.end()
			next.cutoffs = nil
			break
		}
		next.review.next = id
		if e.moves == 0 {
			break
		}
		next.review.next++
		e.spend(1)
		if s, _ := cow.Get(&e.sessions, w.session); s.state != SessionExpired && !e.mayWait(s, w) {
			e.spend(movesPerEnd * movesOf(w))
			e.endWait(w, EndForbidden)
		}
	}
	e.acl = &next
}
