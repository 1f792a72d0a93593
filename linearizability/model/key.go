package model

import (
	"cmp"
	"slices"
	"strings"

	"lockstep/linearizability/history"
)

// isRedisKey reports whether x is a Redis key. Keys are modeled as leases without a secret, whose original
// request is a ChangeKeys with the path and value.

// isRedisKey reports whether the session is a Redis key. Keys are modeled as leases without a secret,
// whose original request is a ChangeKeys with the path and value.
func (sess *session) isRedisKey() bool {
	return sess.lease != nil && sess.lease.originalRequest.Kind == history.CommandChangeKeys
}

func isInvalidChangeKeys(c *history.Command) bool {
	keys := c.Keys.Items()
	valueCount := 0
	for i, k := range keys {
		if k.Action == history.KeyPut || len(k.Data) > 0 {
			valueCount++
		}
		switch {
		case !isValidPath(k.Path) || len(pathSegments(k.Path)) > maxKeyPathSegments:
			return true
		case i > 0 && (k.Path <= keys[i-1].Path || strings.Count(k.Path, "/") != strings.Count(keys[i-1].Path, "/")):
			return true
		case len(k.Data) > maxValueBytes || k.Hold != 0 && !isDurationBetween(k.Hold, minHoldLimit, maxKeyTTL):
			return true
		case k.Action != 0 && (k.ExpectedBlocked || k.ExpectedToken == 0 && k.Action != history.KeyPut):
			return true
		}
	}
	return len(keys) == 0 || len(keys) > maxKeysPerRequest || valueCount > maxLocksPerRequest || len(c.Label) > maxLabelBytes
}

// KeyState returns the state of the key at a path.
func (s *Service) KeyState(path string) history.KeyState {
	if g := s.redisKeyGrant(path); g != nil {
		return history.KeyState{Token: g.token, ExpiresAt: g.expiresAt, Data: g.session.lease.originalRequest.Data}
	}
	isHeld := !s.isGrantableWithFilter(s.newExclusiveRequest("", path), func(_ *grant, ahead *waiter) bool { return ahead == nil })
	return history.KeyState{Blocked: isHeld || s.hasConflictingWaiter(path)}
}

// redisKeyGrant returns the grant of the key at a path, or nil.
func (s *Service) redisKeyGrant(path string) *grant {
	return findFirst(cmp.Or(s.locks[path], &lock{}).holders, func(g *grant) bool { return g.session.isRedisKey() })
}

func (s *Service) newExclusiveRequest(principal string, paths ...string) *waiter {
	w := &waiter{session: &session{principal: principal}, ownerID: 1}
	for _, path := range paths {
		w.requestedLocks = append(w.requestedLocks, history.LockRequest{Path: path, Mode: history.Exclusive})
	}
	w.pathModes = s.pathModesFor(w.requestedLocks...)
	return w
}

func (s *Service) hasConflictingWaiter(path string) bool {
	return slices.ContainsFunc(s.newExclusiveRequest("", path).pathModes, func(p pathMode) bool {
		return slices.ContainsFunc(s.allWaiters(), func(w *waiter) bool {
			return w.modeForPath(p.path) != 0 && !history.Compatible(p.mode, w.modeForPath(p.path))
		})
	})
}

// keyStatesResult builds a response containing the current key states.
func (s *Service) keyStatesResult(c *history.Command, changed bool) history.Result {
	var states []history.KeyState
	for _, k := range c.Keys.Items() {
		state, g := s.KeyState(k.Path), s.redisKeyGrant(k.Path)
		state.Created = g != nil && g.session.lease.originalRequest.SecretHash == c.SecretHash
		states = append(states, state)
	}
	return history.Result{
		Kind: history.ResultKeys, Changed: changed, Keys: history.ListOf(states...), Time: s.now, Position: s.currentPosition(),
	}
}

// DryRunChangeKeys returns the response to a valid ChangeKeys command if the command would have no effect, and
// the zero Result otherwise. It does not check whether the command is a retry.
func (s *Service) DryRunChangeKeys(c *history.Command) history.Result {
	if r := cmp.Or(s.checkKeysReadable(c), s.checkRouting(nil, c)); r.Reason != 0 {
		return r
	}
	changes := filter(c.Keys.Items(), func(k history.KeyChange) bool { return k.Action != 0 })
	if len(changes) == 0 || slices.ContainsFunc(c.Keys.Items(), s.isKeyStateMismatch) {
		return s.keyStatesResult(c, false /* changed */)
	}
	for _, k := range changes {
		if r := s.checkKeyAction(c.Principal, k); r.Reason != 0 {
			return r
		}
	}
	return s.checkKeyLimits(c.Principal, filter(changes, func(k history.KeyChange) bool { return k.Action == history.KeyPut }))
}

func (s *Service) isKeyStateMismatch(k history.KeyChange) bool {
	state := s.KeyState(k.Path)
	return state.Token != k.ExpectedToken || state.ExpiresAt != k.ExpectedExpiry || state.Blocked != k.ExpectedBlocked
}

func (s *Service) checkKeysReadable(c *history.Command) history.Result {
	for _, k := range c.Keys.Items() {
		switch {
		case s.acl.Allows(c.Principal, history.PermissionRead, k.Path):
		case k.Action == history.KeyPut:
			return s.rejectForbidden(history.PermissionAcquire, k.Path)
		default:
			return s.rejectForbidden(history.PermissionRead, k.Path)
		}
	}
	return history.Result{}
}

// checkKeyAction returns a rejection if a change is not allowed. The key's preconditions must already
// have been checked.
func (s *Service) checkKeyAction(principal string, k history.KeyChange) history.Result {
	g := s.redisKeyGrant(k.Path)
	switch {
	case k.Action != history.KeyDelete && !s.acl.Allows(principal, history.PermissionAcquire, k.Path):
		return s.rejectForbidden(history.PermissionAcquire, k.Path)
	case g == nil:
	case g.chargedPrincipal() != principal && !s.acl.Allows(principal, history.PermissionForce, k.Path):
		return s.rejectForbidden(history.PermissionForce, k.Path)
	case k.Action == history.KeyPut && s.hasConflictingWaiter(k.Path):
		return s.reject(history.ReasonHeld)
	case k.Action == history.KeyPut, k.Action == history.KeySetExpiry &&
		(k.Hold == 0 || g.expiresAt != 0 && s.deadlineAfter(k.Hold) > g.expiresAt):
		return s.checkLeaseValid(g.session)
	}
	return history.Result{}
}

// checkKeyLimits returns a rejection if the new keys would exceed a limit. Deletions in the same command do
// not free capacity, but replacing the principal's own key does not count as a new lock.
func (s *Service) checkKeyLimits(principal string, puts []history.KeyChange) history.Result {
	var newPaths []string
	addedBytes := receiptMemoryBytes
	for _, k := range puts {
		addedBytes += leaseMemoryBytes + 256 + len(k.Data)
		if g := s.redisKeyGrant(k.Path); g == nil || g.chargedPrincipal() != principal {
			newPaths = append(newPaths, k.Path)
		}
	}
	switch limit := s.memoryLimitExceededByBytes(principal, addedBytes); {
	case len(puts) > 0 && limit != "":
		return s.rejectExhausted(limit)
	case len(newPaths) > 0:
		return s.checkLockLimits(s.newExclusiveRequest(principal, newPaths...), false /* mustWait */)
	}
	return history.Result{}
}
