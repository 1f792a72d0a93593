package engine

import (
	"maps"

	"lockstep/engine/cow"
	"lockstep/engine/logtime"
)

// sessionsOwnWhatTheyHold checks that a session's indexes match the lock records.
func sessionsOwnWhatTheyHold(e *Engine, s *session) error {
	inline := int(min(s.inlineToken, 1))
	if int(s.grants) != inline+cow.Len(&s.own.byToken) || int(s.waiters) != cow.Len(&s.own.waits) {
		return violated("%d grants and %d waiters, indexed %d and %d",
			s.grants, s.waiters, inline+cow.Len(&s.own.byToken), cow.Len(&s.own.waits))
	}
	for token, path := range s.grantsFrom(0) {
		l, found := e.findLock(path)
		if !found {
			return violated("token %d on %q, which is free", token, path)
		}
		g, found := l.holders.get(token)
		if !found || g.session != s.id {
			return violated("token %d does not hold %q", token, path)
		}
		if owned, found := s.holds(g.owner, path); !found || owned != token {
			return violated("token %d on %q is missing from the owner index", token, path)
		}
	}
	wanted, waitsByPath := 0, map[string]int{}
	for id, w := range cow.All(&s.own.waits) {
		if queued, found := cow.Get(&e.waiting, id); !found || queued != w || w.session != s.id {
			return violated("waiter %d is not queued for %q", id, w.path())
		}
		if asks, found := cow.Get(&s.own.asking, w.owner); !found || asks != w {
			return violated("owner %d is not indexed as waiting for %q", w.owner, w.path())
		}
		if asked, found := cow.Get(&s.own.asked, w.sequence); !found || asked != w {
			return violated("waiter %d is not indexed under sequence %d", w.id, w.sequence)
		}
		wanted += len(w.requested)
		for _, want := range w.requested {
			waitsByPath[want.Path]++
		}
	}
	if counted := maps.Collect(cow.All(&s.own.waitsByPath)); !maps.Equal(counted, waitsByPath) {
		return violated("waiters by path are %v, counted %v", waitsByPath, counted)
	}
	if cow.Len(&s.own.asking) != int(s.waiters) || cow.Len(&s.own.asked) != int(s.waiters) ||
		inline+cow.Len(&s.own.byOwner) != int(s.grants) || int(s.wanted) != wanted {
		return violated("%d owners wait with %d waiters for %d of %d locks, and hold %d of %d grants",
			cow.Len(&s.own.asking), s.waiters, wanted, s.wanted, inline+cow.Len(&s.own.byOwner), s.grants)
	}
	return nil
}

// repliesInWindow checks that cached responses have unique sequence numbers within the reply window.
func repliesInWindow(_ *Engine, s *session) error {
	before := s.ackedThrough
	for i := range s.replies {
		r := &s.replies[i]
		if r.sequence <= before || r.sequence > s.ackedThrough+ReplyWindow || r.sequence > s.lastSequence {
			return violated("sequence %d after %d, acknowledged %d, last %d", r.sequence, before, s.ackedThrough, s.lastSequence)
		}
		before = r.sequence
	}
	if s.ackedThrough > MaxSequence || s.lastSequence > MaxSequence {
		return violated("sequence %d, acknowledged %d", s.lastSequence, s.ackedThrough)
	}
	return nil
}

// outcomesInOrder checks that wait outcomes are sorted by position.
func outcomesInOrder(e *Engine, s *session) error {
	before := Position{}
	for _, o := range s.endedWaits {
		granted := o.Token != 0 && o.Reason == 0
		if o.Position.Compare(before) <= 0 || !granted && (o.Token != 0 || o.Reason == 0) || o.Token > e.lastToken {
			return violated("outcome of waiter %d at %v after %v: token %d, reason %d",
				o.Waiter, o.Position, before, o.Token, o.Reason)
		}
		before = o.Position
	}
	return nil
}

// sessionsWellFormed checks that a session's TTL, grace period, unresponsive time and state are consistent.
func sessionsWellFormed(e *Engine, s *session) error {
	if s.id == 0 || s.id > e.lastSession {
		return violated("the last session is %d", e.lastSession)
	}
	if s.lease != nil {
		return nil
	}
	if s.ttl < MinTTL || s.ttl > MaxTTL || s.grace < logtime.MinGrace(s.ttl) || s.grace >= s.ttl || s.silence > s.ttl {
		return violated("TTL %v, grace %v, silence %v", s.ttl, s.grace, s.silence)
	}
	switch s.state {
	case SessionAlive, SessionJeopardy:
		if (s.silence > 0) != (s.state == SessionJeopardy) || s.ended {
			return violated("state %d, silence %v, ended %v", s.state, s.silence, s.ended)
		}
	case SessionExpired:
	default:
		return violated("unknown state %d", s.state)
	}
	return nil
}

// sessionNotFromTheFuture checks that a session's positions and timestamps are not ahead of the last entry.
func sessionNotFromTheFuture(e *Engine, s *session) error {
	if s.opened.Index > e.index || s.openedTime > e.time || s.grantsChanged.Index > e.index {
		return violated("opened %v at %d, grants changed %v", s.opened, s.openedTime, s.grantsChanged)
	}
	for _, kept := range s.ages {
		if kept.age == 0 || kept.age > e.lastAge {
			return violated("owner %d has age %d, last assigned age is %d", kept.owner, kept.age, e.lastAge)
		}
	}
	if n := len(s.endedWaits); n > 0 && s.endedWaits[n-1].Position.Index > e.index {
		return violated("a wait ended at %v, but the last entry is %d", s.endedWaits[n-1].Position, e.index)
	}
	return nil
}

func sessionWithinLimits(e *Engine, s *session) error {
	if n := s.grants + s.wanted; n > e.limits.HoldingsPerSession {
		return violated("%d holdings (maximum %d)", n, e.limits.HoldingsPerSession)
	}
	if n := int(s.waiters) + len(s.endedWaits); n > int(e.limits.WaitsPerSession) {
		return violated("%d waits (maximum %d)", n, e.limits.WaitsPerSession)
	}
	if len(s.replies) > ReplyWindow {
		return violated("%d replies", len(s.replies))
	}
	if len(s.ages) > AgesKept {
		return violated("%d ages", len(s.ages))
	}
	if len(s.client.Principal) > MaxPrincipalBytes || len(s.client.Label) > MaxLabelBytes {
		return violated("principal of %d bytes, label of %d", len(s.client.Principal), len(s.client.Label))
	}
	if len(s.client.Host) > MaxHostBytes || len(s.client.Kind) > MaxClientKindBytes {
		return violated("host of %d bytes, client kind of %d", len(s.client.Host), len(s.client.Kind))
	}
	return nil
}
