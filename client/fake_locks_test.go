package client

import (
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func (s *service) lock(path string) *fakeLock {
	l := s.locks[path]
	if l == nil {
		l = &fakeLock{ends: make(map[uint64]time.Time)}
		s.locks[path] = l
	}
	return l
}

func compatible(a, b lockstepv1.Mode) bool {
	return a == lockstepv1.Mode_MODE_SHARED && b == lockstepv1.Mode_MODE_SHARED
}

func (l *fakeLock) free(mode lockstepv1.Mode) bool {
	for _, h := range l.holders {
		if !compatible(h.GetMode(), mode) {
			return false
		}
	}
	return true
}

func (s *service) acquire(x *fakeSession, m *lockstepv1.Acquire) *lockstepv1.NodeFrame {
	l := s.lock(m.GetPath())
	id := x.info.GetSession()
	for _, h := range l.holders {
		if h.GetSession() == id && h.GetOwner() == m.GetOwner() {
			if h.GetRevocationNumber() != 0 {
				return rejection(lockstepv1.Reason_REASON_REVOKED)
			}
			if h.GetMode() != m.GetMode() {
				return rejection(lockstepv1.Reason_REASON_CONVERSION_REQUIRED)
			}
			h.HoldCount++
			x.grantsAt = s.at()
			return granted(h, l, x.grantsAt)
		}
	}
	if len(l.queue) == 0 && l.free(m.GetMode()) {
		g := s.grant(x, l, m.GetPath(), m.GetOwner(), m.GetMode(), time.Duration(m.GetHoldNs()), 0)
		return granted(g, l, x.grantsAt)
	}
	if m.GetWaitNs() == 0 {
		f := rejection(lockstepv1.Reason_REASON_HELD)
		f.GetRejection().Holder = l.holders[0]
		return f
	}
	s.lastID++
	w := &fakeWaiter{hold: time.Duration(m.GetHoldNs()), waiter: &lockstepv1.Waiter{
		Waiter: s.lastID, Path: m.GetPath(), Session: id, Owner: m.GetOwner(), Mode: m.GetMode(),
		Sequence: m.GetHeader().GetSequence(), QueuedPosition: s.at(),
	}}
	l.queue = append(l.queue, w)
	if m.GetWaitNs() > 0 {
		w.timer = mono.AfterFunc(time.Duration(m.GetWaitNs()), func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.endWait(w, lockstepv1.EndReason_END_REASON_WAIT_TIMED_OUT)
		})
	}
	return &lockstepv1.NodeFrame{
		Body: &lockstepv1.NodeFrame_Queued{Queued: &lockstepv1.Queued{Waiter: w.waiter.GetWaiter(), Position: w.waiter.GetQueuedPosition()}},
	}
}

func granted(g *lockstepv1.Grant, l *fakeLock, at *lockstepv1.Position) *lockstepv1.NodeFrame {
	m := &lockstepv1.Granted{Grant: g, Position: at}
	if end, ok := l.ends[g.GetToken()]; ok {
		m.HoldRemainingNs = int64(mono.Until(end))
	}
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Granted{Granted: m}}
}

func (s *service) grant(
	x *fakeSession, l *fakeLock, path string, owner uint64, mode lockstepv1.Mode, hold time.Duration, waiter uint64,
) *lockstepv1.Grant {
	floor := s.lastToken
	s.lastToken++
	x.grantsAt = s.at()
	g := &lockstepv1.Grant{
		Path: path, Session: x.info.GetSession(), Owner: owner, Mode: mode, Token: s.lastToken,
		Floor: floor, HoldCount: 1, GrantedPosition: x.grantsAt, Waiter: waiter,
	}
	l.holders = append(l.holders, g)
	if hold > 0 {
		g.ExpiresAtNs = uint64(mono.Now().Add(hold).UnixNano())
		l.ends[g.GetToken()] = mono.Now().Add(hold)
		mono.AfterFunc(hold, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.find(path, g.GetToken()) != nil {
				s.endGrant(g, lockstepv1.EndReason_END_REASON_HOLD_EXPIRED)
			}
		})
	}
	return g
}

func (s *service) find(path string, token uint64) *lockstepv1.Grant {
	for _, h := range s.lock(path).holders {
		if h.GetToken() == token {
			return h
		}
	}
	return nil
}

func (s *service) endGrant(g *lockstepv1.Grant, reason lockstepv1.EndReason) {
	l := s.lock(g.GetPath())
	l.holders = slices.DeleteFunc(l.holders, func(h *lockstepv1.Grant) bool { return h == g })
	at := s.at()
	if x := s.sessions[g.GetSession()]; x != nil {
		x.grantsAt = at
		if reason != lockstepv1.EndReason_END_REASON_RELEASED {
			s.push(x, &lockstepv1.Event{
				Kind: lockstepv1.EventKind_EVENT_KIND_GRANT_ENDED, Position: at, Path: g.GetPath(), Owner: g.GetOwner(),
				Token: g.GetToken(), Reason: reason,
			})
		}
	}
	s.wake(l)
}

// wake grants the lock to the first waiters, in order.
func (s *service) wake(l *fakeLock) {
	for len(l.queue) > 0 && l.free(l.queue[0].waiter.GetMode()) {
		w := l.queue[0]
		l.queue = l.queue[1:]
		if w.timer != nil {
			w.timer.Stop()
		}
		x := s.sessions[w.waiter.GetSession()]
		g := s.grant(x, l, w.waiter.GetPath(), w.waiter.GetOwner(), w.waiter.GetMode(), w.hold, w.waiter.GetWaiter())
		x.ended = append(x.ended,
			&lockstepv1.WaitOutcome{Waiter: w.waiter.GetWaiter(), Sequence: w.waiter.GetSequence(), Token: g.GetToken(), Position: x.grantsAt})
		s.push(x, &lockstepv1.Event{
			Kind: lockstepv1.EventKind_EVENT_KIND_GRANTED, Position: x.grantsAt, Path: g.GetPath(), Session: g.GetSession(), Owner: g.GetOwner(),
			Mode: g.GetMode(), Token: g.GetToken(), Floor: g.GetFloor(), HoldCount: 1,
			Waiter: w.waiter.GetWaiter(), Sequence: w.waiter.GetSequence(), ExpiresAtNs: g.GetExpiresAtNs(),
		})
	}
}

func (s *service) endWait(w *fakeWaiter, reason lockstepv1.EndReason) bool {
	l := s.lock(w.waiter.GetPath())
	i := slices.Index(l.queue, w)
	if i < 0 {
		return false
	}
	l.queue = slices.Delete(l.queue, i, i+1)
	at := s.at()
	if x := s.sessions[w.waiter.GetSession()]; x != nil && reason != lockstepv1.EndReason_END_REASON_CANCELLED {
		x.ended = append(x.ended,
			&lockstepv1.WaitOutcome{Waiter: w.waiter.GetWaiter(), Sequence: w.waiter.GetSequence(), Reason: reason, Position: at})
		s.push(x, &lockstepv1.Event{
			Kind: lockstepv1.EventKind_EVENT_KIND_WAIT_ENDED, Position: at, Sequence: w.waiter.GetSequence(), Reason: reason,
		})
	}
	s.wake(l)
	return true
}

func (s *service) release(x *fakeSession, m *lockstepv1.Release) *lockstepv1.NodeFrame {
	g := s.find(m.GetPath(), m.GetToken())
	if g == nil || g.GetSession() != x.info.GetSession() || g.GetOwner() != m.GetOwner() {
		return rejection(lockstepv1.Reason_REASON_NOT_HOLDER)
	}
	g.HoldCount--
	if g.GetHoldCount() == 0 {
		s.endGrant(g, lockstepv1.EndReason_END_REASON_RELEASED)
	} else {
		x.grantsAt = s.at()
	}
	return &lockstepv1.NodeFrame{
		Body: &lockstepv1.NodeFrame_Released{Released: &lockstepv1.Released{RemainingHolds: g.GetHoldCount(), Position: x.grantsAt}},
	}
}

func (s *service) cancel(x *fakeSession, target uint64) *lockstepv1.NodeFrame {
	c := &lockstepv1.Cancelled{Outcome: lockstepv1.Cancelled_OUTCOME_NEVER_EXECUTED}
	for _, l := range s.locks {
		for _, w := range l.queue {
			if w.waiter.GetSession() == x.info.GetSession() && w.waiter.GetSequence() == target {
				s.endWait(w, lockstepv1.EndReason_END_REASON_CANCELLED)
				c.Outcome, c.Position = lockstepv1.Cancelled_OUTCOME_WITHDRAWN, s.at()
				return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Cancelled{Cancelled: c}}
			}
		}
	}
	token := uint64(0)
	for _, w := range x.ended {
		if w.GetSequence() == target {
			token = w.GetToken()
			c.Outcome = lockstepv1.Cancelled_OUTCOME_ENDED
		}
	}
	if a := x.responses[target]; a != nil {
		token = max(token, a.GetGranted().GetGrant().GetToken())
		c.Outcome = lockstepv1.Cancelled_OUTCOME_ENDED
	}
	for path := range s.locks {
		if g := s.find(path, token); token != 0 && g != nil {
			c.Outcome, c.Grant = lockstepv1.Cancelled_OUTCOME_GRANTED, g
		}
	}
	if c.GetOutcome() == lockstepv1.Cancelled_OUTCOME_NEVER_EXECUTED {
		x.cancelled[target] = true
	}
	c.Position = s.at()
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Cancelled{Cancelled: c}}
}
