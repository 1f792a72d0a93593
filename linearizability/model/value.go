package model

import "lockstep/linearizability/history"

// setValue writes a lock's value. If the command has a token, the matching exclusive grant must exist,
// but it need not belong to the caller. Otherwise the lock must be free.
func (s *Service) setValue(sess *session, c *history.Command) history.Result {
	l := s.locks[c.Path]
	if l == nil {
		l = &lock{path: c.Path}
	}
	if c.Token == 0 {
		// The write is instantaneous, so it can bypass the queue.
		w := &waiter{requestedLocks: []history.LockRequest{{Path: c.Path, Mode: history.Exclusive}}}
		w.pathModes = s.pathModesFor(w.requestedLocks...)
		if !s.isGrantableWithFilter(w, func(_ *grant, ahead *waiter) bool { return ahead == nil }) {
			return s.rejectLockHeld(w)
		}
	} else {
		switch g := s.grantByToken(c.Path, c.Token); {
		case g == nil || g.session.hasEnded() || g.expiresAt != 0 && g.expiresAt <= s.now:
			return s.reject(history.ReasonNotHolder)
		case g.mode != history.Exclusive:
			return s.reject(history.ReasonNotExclusive)
		case (c.Ephemeral || l.value.GrantToken != 0) && g.session.principal != sess.principal &&
			!s.acl.Allows(sess.principal, history.PermissionForce, c.Path):
			return s.rejectForbidden(history.PermissionForce, c.Path) // an ephemeral value belongs to the holder
		}
	}
	if c.CheckVersion && c.IfVersion != l.value.Version {
		return s.reject(history.ReasonVersionMismatch)
	}
	if c.Data == "" {
		if l.value.Data != "" {
			s.clearValue(l, history.Change{Session: sess.id, Token: c.Token})
			s.deleteLockIfUnused(l)
		}
		return history.Result{Kind: history.ResultValueSet, Position: s.currentPosition()}
	}
	if r := s.checkValueCapacity(sess.principal, l, c); r.Reason != 0 {
		return r
	}
	return s.writeValue(sess, c)
}

// writeValue stores a non-empty value that has already been validated.
func (s *Service) writeValue(sess *session, c *history.Command) history.Result {
	l := s.getOrCreateLock(c.Path)
	l.valueWriter = sess.principal
	// Tokens and versions share one counter.
	s.lastToken++
	l.value = history.Value{Data: c.Data, Version: s.lastToken}
	if c.Ephemeral {
		l.value.GrantToken = c.Token
	}
	s.emitChange(history.Change{Kind: history.ChangeValueSet, Path: l.path, Session: sess.id, Token: c.Token, Value: l.value})
	return history.Result{Kind: history.ResultValueSet, Version: l.value.Version, Position: s.currentPosition()}
}

// checkValueCapacity rejects a write that would exceed a limit.
func (s *Service) checkValueCapacity(principal string, l *lock, c *history.Command) history.Result {
	totalBytes := s.sumUsage(func(string) bool { return true }).ValueBytes + len(c.Data) - len(l.value.Data)
	used := s.principalUsage(principal)
	ownBytes, ownWeight := used.ValueBytes+len(c.Data), used.weightedLockCount+weightedLockCountOf([]history.LockRequest{{Path: c.Path}})
	if l.valueWriter == principal {
		ownBytes -= len(l.value.Data)
	}
	if limit := s.exceededLimitName(principal, limitNameValueBytes, uint64(s.limits.ValueBytes), totalBytes, ownBytes); limit != "" {
		return s.rejectExhausted(limit)
	}
	if s.locks[c.Path] != nil {
		return history.Result{}
	}
	if limit := s.exceededLimitName(principal, limitNameLocks, uint64(s.limits.Locks), len(s.locks)+1, ownWeight); limit != "" {
		return s.rejectExhausted(limit)
	}
	return s.checkNamespaceQuota(c.Path, 1)
}

func (s *Service) clearValue(l *lock, change history.Change) {
	l.value = history.Value{}
	change.Kind, change.Path = history.ChangeValueCleared, l.path
	s.emitChange(change)
}

// clearEphemeralValue clears an ephemeral value tied to g, even if it was written before a conversion.
func (s *Service) clearEphemeralValue(g *grant, reason history.EndReason) {
	valueToken := g.lock.value.GrantToken
	if valueToken == g.token && valueToken != 0 || g.originalToken != 0 && valueToken >= g.originalToken && valueToken < g.token {
		s.clearValue(g.lock, history.Change{Session: g.session.id, Token: g.token, Reason: reason})
	}
}
