package client

import (
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func (s *fakeService) getOrCreateLock(path string) *fakeLock {
	l := s.locks[path]
	if l == nil {
		l = &fakeLock{holdExpiryByToken: make(map[uint64]time.Time)}
		s.locks[path] = l
	}
	return l
}

func modesCompatible(a, b lockstepv1.Mode) bool {
	return a == lockstepv1.Mode_MODE_SHARED && b == lockstepv1.Mode_MODE_SHARED
}

func (l *fakeLock) canGrant(mode lockstepv1.Mode) bool {
	for _, h := range l.holders {
		if !modesCompatible(h.GetMode(), mode) {
			return false
		}
	}
	return true
}

func (s *fakeService) acquire(x *fakeSession, m *lockstepv1.Acquire) *lockstepv1.NodeFrame {
	l := s.getOrCreateLock(m.GetPath())
	id := x.info.GetSession()
	for _, h := range l.holders {
		if h.GetSession() == id && h.GetOwner() == m.GetOwner() {
			if h.GetRevocationNumber() != 0 {
				return rejectionFrame(lockstepv1.Reason_REASON_REVOKED)
			}
			if h.GetMode() != m.GetMode() {
				return rejectionFrame(lockstepv1.Reason_REASON_CONVERSION_REQUIRED)
			}
			h.HoldCount++
			x.lastGrantChange = s.nextPosition()
			return grantedFrame(h, l, x.lastGrantChange)
		}
	}
	if len(l.queue) == 0 && l.canGrant(m.GetMode()) {
		g := s.issueGrant(x, l, m.GetPath(), m.GetOwner(), m.GetMode(), time.Duration(m.GetHoldNs()), 0)
		return grantedFrame(g, l, x.lastGrantChange)
	}
	if m.GetWaitNs() == 0 {
		f := rejectionFrame(lockstepv1.Reason_REASON_HELD)
		f.GetRejection().Holder = l.holders[0]
		return f
	}
	s.lastID++
	w := &fakeWaiter{holdLimit: time.Duration(m.GetHoldNs()), waiter: &lockstepv1.Waiter{
		Waiter: s.lastID, Path: m.GetPath(), Session: id, Owner: m.GetOwner(), Mode: m.GetMode(),
		Sequence: m.GetHeader().GetSequence(), QueuedPosition: s.nextPosition(),
	}}
	l.queue = append(l.queue, w)
	if m.GetWaitNs() > 0 {
		w.timer = testClock.AfterFunc(time.Duration(m.GetWaitNs()), func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.endWait(w, lockstepv1.EndReason_END_REASON_WAIT_TIMED_OUT)
		})
	}
	return &lockstepv1.NodeFrame{
		Body: &lockstepv1.NodeFrame_Queued{Queued: &lockstepv1.Queued{Waiter: w.waiter.GetWaiter(), Position: w.waiter.GetQueuedPosition()}},
	}
}

func grantedFrame(g *lockstepv1.Grant, l *fakeLock, at *lockstepv1.Position) *lockstepv1.NodeFrame {
	m := &lockstepv1.Granted{Grant: g, Position: at}
	if end, ok := l.holdExpiryByToken[g.GetToken()]; ok {
		m.HoldRemainingNs = int64(testClock.Until(end))
	}
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Granted{Granted: m}}
}

func (s *fakeService) issueGrant(
	x *fakeSession, l *fakeLock, path string, owner uint64, mode lockstepv1.Mode, hold time.Duration, waiter uint64,
) *lockstepv1.Grant {
	floor := s.lastToken
	s.lastToken++
	x.lastGrantChange = s.nextPosition()
	g := &lockstepv1.Grant{
		Path: path, Session: x.info.GetSession(), Owner: owner, Mode: mode, Token: s.lastToken,
		Floor: floor, HoldCount: 1, GrantedPosition: x.lastGrantChange, Waiter: waiter,
	}
	l.holders = append(l.holders, g)
	if hold > 0 {
		g.ExpiresAtNs = uint64(testClock.Now().Add(hold).UnixNano())
		l.holdExpiryByToken[g.GetToken()] = testClock.Now().Add(hold)
		testClock.AfterFunc(hold, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.findGrant(path, g.GetToken()) != nil {
				s.endGrant(g, lockstepv1.EndReason_END_REASON_HOLD_EXPIRED)
			}
		})
	}
	return g
}

func (s *fakeService) findGrant(path string, token uint64) *lockstepv1.Grant {
	for _, h := range s.getOrCreateLock(path).holders {
		if h.GetToken() == token {
			return h
		}
	}
	return nil
}

func (s *fakeService) endGrant(g *lockstepv1.Grant, reason lockstepv1.EndReason) {
	l := s.getOrCreateLock(g.GetPath())
	l.holders = slices.DeleteFunc(l.holders, func(h *lockstepv1.Grant) bool { return h == g })
	at := s.nextPosition()
	if x := s.sessions[g.GetSession()]; x != nil {
		x.lastGrantChange = at
		if reason != lockstepv1.EndReason_END_REASON_RELEASED {
			s.pushEvent(x, &lockstepv1.Event{
				Kind: lockstepv1.EventKind_EVENT_KIND_GRANT_ENDED, Position: at, Path: g.GetPath(), Owner: g.GetOwner(),
				Token: g.GetToken(), Reason: reason,
			})
		}
	}
	s.grantWaiters(l)
}

// grantWaiters grants the lock to the first waiters, in order.
func (s *fakeService) grantWaiters(l *fakeLock) {
	for len(l.queue) > 0 && l.canGrant(l.queue[0].waiter.GetMode()) {
		w := l.queue[0]
		l.queue = l.queue[1:]
		if w.timer != nil {
			w.timer.Stop()
		}
		x := s.sessions[w.waiter.GetSession()]
		g := s.issueGrant(x, l, w.waiter.GetPath(), w.waiter.GetOwner(), w.waiter.GetMode(), w.holdLimit, w.waiter.GetWaiter())
		x.waitOutcomes = append(x.waitOutcomes,
			&lockstepv1.WaitOutcome{
				Waiter: w.waiter.GetWaiter(), Sequence: w.waiter.GetSequence(), Token: g.GetToken(), Position: x.lastGrantChange,
			})
		s.pushEvent(x, &lockstepv1.Event{
			Kind: lockstepv1.EventKind_EVENT_KIND_GRANTED, Position: x.lastGrantChange, Path: g.GetPath(),
			Session: g.GetSession(), Owner: g.GetOwner(),
			Mode: g.GetMode(), Token: g.GetToken(), Floor: g.GetFloor(), HoldCount: 1,
			Waiter: w.waiter.GetWaiter(), Sequence: w.waiter.GetSequence(), ExpiresAtNs: g.GetExpiresAtNs(),
		})
	}
}

func (s *fakeService) endWait(w *fakeWaiter, reason lockstepv1.EndReason) bool {
	l := s.getOrCreateLock(w.waiter.GetPath())
	i := slices.Index(l.queue, w)
	if i < 0 {
		return false
	}
	l.queue = slices.Delete(l.queue, i, i+1)
	at := s.nextPosition()
	if x := s.sessions[w.waiter.GetSession()]; x != nil && reason != lockstepv1.EndReason_END_REASON_CANCELLED {
		x.waitOutcomes = append(x.waitOutcomes,
			&lockstepv1.WaitOutcome{Waiter: w.waiter.GetWaiter(), Sequence: w.waiter.GetSequence(), Reason: reason, Position: at})
		s.pushEvent(x, &lockstepv1.Event{
			Kind: lockstepv1.EventKind_EVENT_KIND_WAIT_ENDED, Position: at, Sequence: w.waiter.GetSequence(), Reason: reason,
		})
	}
	s.grantWaiters(l)
	return true
}

func (s *fakeService) release(x *fakeSession, m *lockstepv1.Release) *lockstepv1.NodeFrame {
	g := s.findGrant(m.GetPath(), m.GetToken())
	if g == nil || g.GetSession() != x.info.GetSession() || g.GetOwner() != m.GetOwner() {
		return rejectionFrame(lockstepv1.Reason_REASON_NOT_HOLDER)
	}
	g.HoldCount--
	if g.GetHoldCount() == 0 {
		s.endGrant(g, lockstepv1.EndReason_END_REASON_RELEASED)
	} else {
		x.lastGrantChange = s.nextPosition()
	}
	return &lockstepv1.NodeFrame{
		Body: &lockstepv1.NodeFrame_Released{Released: &lockstepv1.Released{RemainingHolds: g.GetHoldCount(), Position: x.lastGrantChange}},
	}
}

func (s *fakeService) cancel(x *fakeSession, target uint64) *lockstepv1.NodeFrame {
	c := &lockstepv1.Cancelled{Outcome: lockstepv1.Cancelled_OUTCOME_NEVER_EXECUTED}
	for _, l := range s.locks {
		for _, w := range l.queue {
			if w.waiter.GetSession() == x.info.GetSession() && w.waiter.GetSequence() == target {
				s.endWait(w, lockstepv1.EndReason_END_REASON_CANCELLED)
				c.Outcome, c.Position = lockstepv1.Cancelled_OUTCOME_WITHDRAWN, s.nextPosition()
				return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Cancelled{Cancelled: c}}
			}
		}
	}
	token := uint64(0)
	for _, w := range x.waitOutcomes {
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
		if g := s.findGrant(path, token); token != 0 && g != nil {
			c.Outcome, c.Grant = lockstepv1.Cancelled_OUTCOME_GRANTED, g
		}
	}
	if c.GetOutcome() == lockstepv1.Cancelled_OUTCOME_NEVER_EXECUTED {
		x.canceledSequences[target] = true
	}
	c.Position = s.nextPosition()
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Cancelled{Cancelled: c}}
}
