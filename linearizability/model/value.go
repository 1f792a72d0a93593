package model

import "lockstep/linearizability/history"

// setValue writes a lock's value. If the command has a token, the matching exclusive grant must exist,
// but it need not belong to the caller. Otherwise the lock must be free.
func (s *Service) setValue(x *session, c *history.Command) history.Result {
	l := s.locks[c.Path]
	if l == nil {
		l = &lock{path: c.Path}
	}
	if c.Token == 0 {
		// The write is instantaneous, so it can bypass the queue.
		w := &waiter{requested: []history.LockRequest{{Path: c.Path, Mode: history.Exclusive}}}
		w.places = s.places(w.requested...)
		if !s.admits(w, func(_ *grant, ahead *waiter) bool { return ahead == nil }) {
			return s.held(w)
		}
	} else {
		switch g := s.holder(c.Path, c.Token); {
		case g == nil || g.session.over() || g.until != 0 && g.until <= s.now:
			return s.reject(history.ReasonNotHolder)
		case g.mode != history.Exclusive:
			return s.reject(history.ReasonNotExclusive)
		case (c.Ephemeral || l.value.GrantToken != 0) && g.session.principal != x.principal && !s.acl.May(x.principal, history.PermissionForce, c.Path):
			return s.permissionDenied(history.PermissionForce, c.Path) // an ephemeral value belongs to the holder
		}
	}
	if c.CheckVersion && c.IfVersion != l.value.Version {
		return s.reject(history.ReasonVersionMismatch)
	}
	if c.Data == "" {
		if l.value.Data != "" {
			s.clearValue(l, history.Change{Session: x.id, Token: c.Token})
			s.collect(l)
		}
		return history.Result{Kind: history.ResultValueSet, Position: s.position()}
	}
	if r := s.checkValueCapacity(x.principal, l, c); r.Reason != 0 {
		return r
	}
	return s.writeValue(x, c)
}

// writeValue stores a non-empty value that has already been validated.
func (s *Service) writeValue(x *session, c *history.Command) history.Result {
	l := s.lock(c.Path)
	l.writer = x.principal
	// Tokens and versions share one counter.
	s.lastToken++
	l.value = history.Value{Data: c.Data, Version: s.lastToken}
	if c.Ephemeral {
		l.value.GrantToken = c.Token
	}
	s.change(history.Change{Kind: history.ChangeValueSet, Path: l.path, Session: x.id, Token: c.Token, Value: l.value})
	return history.Result{Kind: history.ResultValueSet, Version: l.value.Version, Position: s.position()}
}

// checkValueCapacity rejects a write that would exceed a limit.
func (s *Service) checkValueCapacity(principal string, l *lock, c *history.Command) history.Result {
	all := s.usageBy(func(string) bool { return true }).Values + len(c.Data) - len(l.value.Data)
	used := s.usageOf(principal)
	own, share := used.Values+len(c.Data), used.share+shareOf([]history.LockRequest{{Path: c.Path}})
	if l.writer == principal {
		own -= len(l.value.Data)
	}
	if limit := s.exceeded(principal, limitValues, uint64(s.limits.ValueBytes), all, own); limit != "" {
		return s.exhausted(limit)
	}
	if s.locks[c.Path] != nil {
		return history.Result{}
	}
	if limit := s.exceeded(principal, limitLocks, uint64(s.limits.Locks), len(s.locks)+1, share); limit != "" {
		return s.exhausted(limit)
	}
	return s.overNamespaceQuota(c.Path, 1)
}

func (s *Service) clearValue(l *lock, c history.Change) {
	l.value = history.Value{}
	c.Kind, c.Path = history.ChangeValueCleared, l.path
	s.change(c)
}

// dropValue clears an ephemeral value tied to g, even if it was written before a conversion.
func (s *Service) dropValue(g *grant, why history.EndReason) {
	with := g.lock.value.GrantToken
	if with == g.token && with != 0 || g.first != 0 && with >= g.first && with < g.token {
		s.clearValue(g.lock, history.Change{Session: g.session.id, Token: g.token, Reason: why})
	}
}
