package model

import (
	"cmp"
	"slices"
	"strings"

	"lockstep/linearizability/history"
)

// isKey reports whether x is a Redis key. Keys are modeled as leases without a secret, whose original
// request is a ChangeKeys with the path and value.

func (x *session) isKey() bool {
	return x.lease != nil && x.lease.asked.Kind == history.CommandChangeKeys
}

func invalidKeys(c *history.Command) bool {
	keys := c.Keys.Items()
	values := 0
	for i, k := range keys {
		if k.Action == history.KeyPut || len(k.Data) > 0 {
			values++
		}
		switch {
		case !validPath(k.Path) || len(segments(k.Path)) > maxKeySegments:
			return true
		case i > 0 && (k.Path <= keys[i-1].Path || strings.Count(k.Path, "/") != strings.Count(keys[i-1].Path, "/")):
			return true
		case len(k.Data) > maxValueBytes || k.Hold != 0 && !within(k.Hold, minHold, maxKeyHold):
			return true
		case k.Action != 0 && (k.ExpectedBlocked || k.ExpectedToken == 0 && k.Action != history.KeyPut):
			return true
		}
	}
	return len(keys) == 0 || len(keys) > maxKeysAtOnce || values > maxLocksAtOnce || len(c.Label) > maxLabelBytes
}

// Key returns the state of the key at a path.
func (s *Service) Key(path string) history.KeyState {
	if g := s.keyGrant(path); g != nil {
		return history.KeyState{Token: g.token, ExpiresAt: g.until, Data: g.session.lease.asked.Data}
	}
	taken := !s.admits(s.requestFor("", path), func(_ *grant, ahead *waiter) bool { return ahead == nil })
	return history.KeyState{Blocked: taken || s.awaited(path)}
}

// keyGrant returns the grant of the key at a path, or nil.
func (s *Service) keyGrant(path string) *grant {
	return first(cmp.Or(s.locks[path], &lock{}).holders, func(g *grant) bool { return g.session.isKey() })
}

// requestFor builds an exclusive lock request for a new owner.
func (s *Service) requestFor(principal string, paths ...string) *waiter {
	w := &waiter{session: &session{principal: principal}, owner: 1}
	for _, path := range paths {
		w.requested = append(w.requested, history.LockRequest{Path: path, Mode: history.Exclusive})
	}
	w.places = s.places(w.requested...)
	return w
}

// awaited reports whether any waiting request conflicts with a key.
func (s *Service) awaited(path string) bool {
	return slices.ContainsFunc(s.requestFor("", path).places, func(p place) bool {
		return slices.ContainsFunc(s.waiting(), func(w *waiter) bool {
			return w.at(p.path) != 0 && !history.Compatible(p.mode, w.at(p.path))
		})
	})
}

// keys builds a response containing the current key states.
func (s *Service) keys(c *history.Command, changed bool) history.Result {
	var states []history.KeyState
	for _, k := range c.Keys.Items() {
		state, g := s.Key(k.Path), s.keyGrant(k.Path)
		state.Created = g != nil && g.session.lease.asked.SecretHash == c.SecretHash
		states = append(states, state)
	}
	return history.Result{Kind: history.ResultKeys, Changed: changed, Keys: history.ListOf(states...), Time: s.now, Position: s.position()}
}

// ReadKeys returns the response to a valid ChangeKeys command if the command would have no effect, and
// the zero Result otherwise. It does not check whether the command is a retry.
func (s *Service) ReadKeys(c *history.Command) history.Result {
	if r := cmp.Or(s.unreadable(c), s.misrouted(nil, c)); r.Reason != 0 {
		return r
	}
	changes := those(c.Keys.Items(), func(k history.KeyChange) bool { return k.Action != 0 })
	if len(changes) == 0 || slices.ContainsFunc(c.Keys.Items(), s.unexpected) {
		return s.keys(c, false /* changed */)
	}
	for _, k := range changes {
		if r := s.checkKeyAction(c.Principal, k); r.Reason != 0 {
			return r
		}
	}
	return s.limitKeys(c.Principal, those(changes, func(k history.KeyChange) bool { return k.Action == history.KeyPut }))
}

func (s *Service) unexpected(k history.KeyChange) bool {
	state := s.Key(k.Path)
	return state.Token != k.ExpectedToken || state.ExpiresAt != k.ExpectedExpiry || state.Blocked != k.ExpectedBlocked
}

// unreadable returns a rejection unless the principal can read every key.
func (s *Service) unreadable(c *history.Command) history.Result {
	for _, k := range c.Keys.Items() {
		switch {
		case s.acl.May(c.Principal, history.PermissionRead, k.Path):
		case k.Action == history.KeyPut:
			return s.permissionDenied(history.PermissionAcquire, k.Path)
		default:
			return s.permissionDenied(history.PermissionRead, k.Path)
		}
	}
	return history.Result{}
}

// checkKeyAction returns a rejection if a change is not allowed. The key's preconditions must already
// have been checked.
func (s *Service) checkKeyAction(principal string, k history.KeyChange) history.Result {
	g := s.keyGrant(k.Path)
	switch {
	case k.Action != history.KeyDelete && !s.acl.May(principal, history.PermissionAcquire, k.Path):
		return s.permissionDenied(history.PermissionAcquire, k.Path)
	case g == nil:
	case g.principal() != principal && !s.acl.May(principal, history.PermissionForce, k.Path):
		return s.permissionDenied(history.PermissionForce, k.Path)
	case k.Action == history.KeyPut && s.awaited(k.Path):
		return s.reject(history.ReasonHeld)
	case k.Action == history.KeyPut, k.Action == history.KeySetExpiry && (k.Hold == 0 || g.until != 0 && s.endOf(k.Hold) > g.until):
		return s.unreliable(g.session)
	}
	return history.Result{}
}

// limitKeys returns a rejection if the new keys would exceed a limit. Deletions in the same command do
// not free capacity, but replacing the principal's own key does not count as a new lock.
func (s *Service) limitKeys(principal string, puts []history.KeyChange) history.Result {
	var more []string
	memory := receiptBytes
	for _, k := range puts {
		memory += leaseBytes + 256 + len(k.Data)
		if g := s.keyGrant(k.Path); g == nil || g.principal() != principal {
			more = append(more, k.Path)
		}
	}
	switch limit := s.overMemory(principal, memory); {
	case len(puts) > 0 && limit != "":
		return s.exhausted(limit)
	case len(more) > 0:
		return s.limit(s.requestFor(principal, more...), false /* waits */)
	}
	return history.Result{}
}
