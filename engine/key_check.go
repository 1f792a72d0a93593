package engine

import (
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// DryRun evaluates a valid command without applying it. If no key would change, it returns the
// response. Otherwise, needsLog is true and the command must be proposed. DryRun updates internal
// caches, so it requires exclusive access to the engine.
func (e *Engine) DryRun(c *ChangeKeys) (response Result, needsLog bool) {
	if c.IsRetry && c.Changes() {
		return nil, true
	}
	u := e.userOf(c.Principal)
	defer e.forgetUser(u)
	response = e.validateKeys(u, c)
	return response, response == nil
}

// Admits reports whether a valid command creates exactly one key and passes the permission and quota
// checks. Like DryRun, it requires exclusive access to the engine.
func (e *Engine) Admits(c *ChangeKeys) bool {
	u, k := e.userOf(c.Principal), &c.Keys[0]
	defer e.forgetUser(u)
	return len(c.Keys) == 1 && k.Action == KeyPut && k.ExpectedToken == 0 && e.checkRoutes(nil, c) == nil &&
		e.hidesKeys(u, c) == nil && e.checkKeyAction(u, nil, k) == nil && e.checkKeyCapacity(u, c) == nil
}

// validateKeys returns nil if all changes can be applied. Otherwise, it returns a rejection or the
// current key states.
func (e *Engine) validateKeys(u *user, c *ChangeKeys) Result {
	if rejection := e.hidesKeys(u, c); rejection != nil {
		return rejection
	}
	if rejection := e.checkRoutes(nil, c); rejection != nil {
		return rejection
	}
	var rejection Result
	for i := range c.Keys {
		k := &c.Keys[i]
		state, s := e.keyAt(k.Path)
		if state.Token != k.ExpectedToken || state.ExpiresAt != k.ExpectedExpiry || state.Blocked != k.ExpectedBlocked {
			return e.keys(c, false /* changed */)
		}
		if rejection == nil && k.Action != 0 {
			rejection = e.checkKeyAction(u, s, k)
		}
	}
	switch {
	case rejection != nil: // checked after the preconditions, since a caller with stale state may choose another action
		return rejection
	case !c.Changes():
		return e.keys(c, false /* changed */)
	case c.Puts():
		return e.checkKeyCapacity(u, c)
	}
	return nil
}

// hidesKeys returns a rejection unless the principal can read every key in the command.
func (e *Engine) hidesKeys(u *user, c *ChangeKeys) Result {
	e.refreshPermissions(u)
	for i := range c.Keys {
		if k := &c.Keys[i]; !u.permissions.May(authz.Read, k.Path) {
			if k.Action == KeyPut {
				return e.permissionDenied(authz.Acquire, k.Path)
			}
			return e.permissionDenied(authz.Read, k.Path)
		}
	}
	return nil
}

// checkKeyAction returns a rejection if the action is not allowed. The key must be in the expected
// state. s is nil if the key does not exist.
func (e *Engine) checkKeyAction(u *user, s *session, k *KeyChange) Result {
	switch {
	case k.Action != KeyDelete && !u.permissions.May(authz.Acquire, k.Path):
		return e.permissionDenied(authz.Acquire, k.Path)
	case s == nil:
		return nil
	case s.user != u && !u.permissions.May(authz.Force, k.Path): // any reader can see the value, so it does not prove ownership
		return e.permissionDenied(authz.Force, k.Path)
	case k.Action == KeyDelete, k.Action == KeySetExpiry && k.Hold != 0 &&
		(k.ExpectedExpiry == 0 || logtime.Add(e.time, k.Hold) <= k.ExpectedExpiry):
		return nil // the action does not extend the key's lifetime
	case k.Action == KeyPut && e.blockers(k.Path, false /* grants */): // do not jump the queue
		return e.reject(ReasonHeld)
	}
	return e.unreliable(s)
}

// checkKeyCapacity checks new keys against limits and quotas, treating them as one multi-lock request.
func (e *Engine) checkKeyCapacity(u *user, c *ChangeKeys) Result {
	w, memory := &e.buffers.request, receiptBytes
	*w = waiter{requested: w.requested[:0], places: w.places}
	for i := range c.Keys {
		if k := &c.Keys[i]; k.Action == KeyPut {
			memory += leaseBytes + lockEntryBytes + len(k.Data)
			if k.ExpectedToken == 0 || e.keyRecord(k.Path).user != u {
				w.requested = append(w.requested, LockRequest{Path: k.Path, Mode: Exclusive})
			}
		}
	}
	if rejection := e.exceeded(u.permissions, limitMemory, e.limits.Memory(), e.memory+memory, u.MemoryBytes+memory); rejection != nil {
		return rejection
	}
	if len(w.requested) == 0 {
		return nil
	}
	w.places = e.places(w.places[:0], w.requested)
	return e.checkCapacity(&session{clientState: &noClientState, user: u}, w, false /* waits */)
}

// keys returns the current states of a command's keys.
func (e *Engine) keys(c *ChangeKeys, changed bool) Result {
	response := &Keys{Changed: changed, Keys: make([]KeyState, len(c.Keys)), Time: e.time, Position: e.position()}
	for i := range c.Keys {
		state, s := e.keyAt(c.Keys[i].Path)
		state.Created = s != nil && s.lease.request == c.fingerprint()
		response.Keys[i] = state
	}
	return response
}

// keyAt returns the state of a key, and its record if it exists.
func (lr *lockReader) keyAt(path string) (KeyState, *session) {
	if l, found := lr.findLock(path); found && l.holders.len() == 1 {
		for g := range l.holders.all() {
			if s, lives := cow.Get(&lr.sessions, g.session); lives && s.isKey() {
				return KeyState{Token: g.token, ExpiresAt: g.terms().until, Data: s.lease.data}, s
			}
		}
	}
	return KeyState{Blocked: lr.blockers(path, true /* grants */)}, nil
}

func (lr *lockReader) keyRecord(path string) *session {
	_, s := lr.keyAt(path)
	return s
}

// blockers reports whether any waiter conflicts with a key, regardless of queue position. This ensures
// that one change in a command cannot wake a waiter that takes a lock needed by a later change. If
// grants is true, grants and lock delays are checked as well.
func (lr *lockReader) blockers(path string, grants bool) bool {
	var room [plainPlaces]place
	for _, p := range lr.places(room[:0], []LockRequest{{Path: path, Mode: Exclusive}}) {
		l, found := lr.findLock(p.path)
		if found && (grants && !mode.CompatibleWithAll(p.mode, l.granted.Set()) ||
			l.line != nil && !mode.CompatibleWithAll(p.mode, queue.Modes(&l.line.waiters))) {
			return true
		}
	}
	return false
}
