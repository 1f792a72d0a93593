package engine

import (
	"maps"
	"slices"

	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/queue"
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
	if n := s.grants + s.wanted; n > e.limits.LocksPerSession {
		return violated("%d holdings (maximum %d)", n, e.limits.LocksPerSession)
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

// noWaiterForgotten checks that no grantable request is left waiting.
func noWaiterForgotten(e *Engine, w *waiter) error {
	s, found := cow.Get(&e.sessions, w.session)
	if found && !w.parked && e.fit(s, w) && !e.isBlocked(s, w) && cow.Len(&e.ready) == 0 {
		return violated("grantable request is still waiting")
	}
	return nil
}

// waitersInTheirQueues checks that a waiter is queued on every lock that it needs, and is indexed
// under one of the locks that block it.
func waitersInTheirQueues(e *Engine, w *waiter) error {
	if !slices.Equal(w.places, e.places(nil, w.requested)) {
		return violated("waiter has wrong places %v", w.places)
	}
	if w.key.Front != (w.convert != 0) || w.key.Waiter != uint64(w.id) {
		return violated("queue key %v does not match waiter (converting token %d)", w.key, w.convert)
	}
	s, _ := cow.Get(&e.sessions, w.session)
	if _, carries := cow.Get(&e.detector.carriers, w.id); w.inside != e.insideOf(s, w) || carries != s.carries(w.owner) {
		return violated("stale owner state: inside=%d, carrier=%v", w.inside, carries)
	}
	for _, o := range s.outers() {
		if inner, found := cow.Get(&e.inner, innerKey{o, w.id}); !found || inner != w {
			return violated("owner %d of session %d is missing from the nested waiter index", o.Owner, o.Session)
		}
	}
	for _, p := range w.places {
		l, found := cow.Get(&e.locks, p.path)
		if !found || l.line == nil {
			return violated("lock %q has no queue", p.path)
		}
		if queued, found := queue.Get(&l.line.waiters, w.key); !found || queued != w {
			return violated("waiter is not queued at %q", p.path)
		}
		if _, special := cow.Get(&l.line.ranks.special, specialKey{p.mode, w.key}); special == w.plainAt(p.path) {
			return violated("wrong ranks entry at %q: special=%v", p.path, special)
		}
	}
	if !slices.Contains(w.places, w.stuck) {
		return violated("waiter is blocked at unknown place %v", w.stuck)
	}
	l, _ := cow.Get(&e.locks, w.stuck.path)
	if w.class != e.classOf(w, l, w.stuck.mode) {
		return violated("waiter blocked at %v has wrong class %v", w.stuck, w.class)
	}
	if at, found := cow.Get(&l.line.stuck.line(w.class).tree, w.key); !found || at != w {
		return violated("waiter is missing from the stuck index at %v", w.stuck)
	}
	if !w.parked && e.fit(s, w) && e.admits(l, s, w, w.stuck.mode) && cow.Len(&e.ready) == 0 {
		return violated("waiter is no longer blocked at %v", w.stuck)
	}
	return nil
}

// waitersOfTheLiving checks that every waiter has a session.
func waitersOfTheLiving(e *Engine, w *waiter) error {
	if _, found := cow.Get(&e.sessions, w.session); !found || w.owner == 0 {
		return violated("session %d, owner %d", w.session, w.owner)
	}
	if w.id == 0 || w.id > e.lastWaiter || w.deadline != 0 && w.deadline < w.sinceTime {
		return violated("the last waiter is %d; deadline %d, since %d", e.lastWaiter, w.deadline, w.sinceTime)
	}
	return nil
}

// waiterNotFromTheFuture checks that a waiter's position and timestamp are not ahead of the last entry.
func waiterNotFromTheFuture(e *Engine, w *waiter) error {
	if w.since.Index > e.index || w.sinceTime > e.time || w.age > e.lastAge || w.age == 0 {
		return violated("queued at %v, %d, age %d", w.since, w.sinceTime, w.age)
	}
	return nil
}

// waitDeadlineIndexed checks that a waiter's timeout is in the deadline index.
func waitDeadlineIndexed(e *Engine, w *waiter) error {
	if w.deadline == 0 {
		return nil
	}
	if item, found := cow.Get(&e.due, dueKey{w.deadline, w.since}); !found || item.waiter != w {
		return violated("wait deadline is not indexed")
	}
	return nil
}

// pendingChecksHaveWaiters checks that every pending deadlock check refers to a waiter from the same principal.
func pendingChecksHaveWaiters(e *Engine) error {
	for d, r := range cow.All(&e.pendingChecks) {
		w := e.nextWait(d.EnclosingOwner, 1)
		if _, ordered := cow.Get(&e.detector.checkOrder, checkKey{d, r.next}); w == nil || !ordered || !r.valid(&e.state) {
			return violated("owner %d of session %d has a pending check from %+v", d.Owner, d.Session, r)
		}
		if s, lives := cow.Get(&e.sessions, w.session); !lives || s.client.Principal != d.principal {
			return violated("waiter %d has a pending check for %q", w.id, d.principal)
		}
	}
	return nil
}

// leasesWellFormed checks that a lease is either waiting or held, that its grants expire together, and
// that a waiting lease has a deadline for its next retry.
func leasesWellFormed(e *Engine, s *session) error {
	if s.lease == nil {
		return nil
	}
	if s.waiters+min(s.grants, 1) != 1 || s.waiters > 0 && (s.lease.claimBy == 0 || s.lost != 0) {
		return violated("%d grants, %d waiters, to be claimed by %d, lost %d", s.grants, s.waiters, s.lease.claimBy, s.lost)
	}
	if s.isKey() && s.lease.claimBy != 0 || !s.isKey() && s.ttl > MaxHold || len(s.lease.data) > MaxValueBytes {
		return violated("key: %t, to be claimed by %d, hold %v, %d bytes of value", s.isKey(), s.lease.claimBy, s.ttl, len(s.lease.data))
	}
	if s.adopter != 0 && (s.isKey() || s.ttl == 0 || s.lease.claimBy != 0) {
		return violated("invalid adopted lease; key: %t, hold %v, to be claimed by %d", s.isKey(), s.ttl, s.lease.claimBy)
	}
	if s.lease.claimBy != 0 {
		if item, _ := cow.Get(&e.due, s.claimKey()); item.kind != dueClaim {
			return violated("the claim by %d is not indexed", s.lease.claimBy)
		}
	}
	if s.grants > 0 && s.lost == 0 && !s.holdsAny(leaseOwner, s.lease.path) {
		return violated("intact lease does not hold %q", s.lease.path)
	}
	for _, w := range cow.All(&s.own.waits) {
		if w.owner != leaseOwner || w.persistent || w.hold != s.ttl || w.wanted(s.lease.path) == nil {
			return violated("owner %d is waiting to hold %q for %v; the lease is for %q and %v", w.owner, w.path(), w.hold, s.lease.path, s.ttl)
		}
	}
	if s.grants <= 1 {
		return nil
	}
	if s.isKey() {
		return violated("a key has %d grants", s.grants)
	}
	var end LogTime
	for l, g := range e.grantsOf(s) {
		until := g.terms().until
		if end != 0 && until != end {
			return violated("lease holds %q until %d but another lock until %d", l.path, until, end)
		}
		end = until
	}
	return nil
}

// receiptsWellFormed checks that receipts have a reason, are in time order, and are indexed by hash.
func receiptsWellFormed(e *Engine) error {
	before := LogTime(0)
	for number, r := range e.receipts.All() {
		indexed, found := e.receiptStore.receiptByHash[r.hash]
		if !found || indexed != number || r.at < before || r.at > e.time || r.reason == 0 {
			return violated("receipt %d, indexed as %d, reason %d, time %d after %d, now %d", number, indexed, r.reason, r.at, before, e.time)
		}
		before = r.at
	}
	if len(e.receiptStore.receiptByHash) != e.receipts.Len() {
		return violated("%d receipts, indexed %d", e.receipts.Len(), len(e.receiptStore.receiptByHash))
	}
	return nil
}
