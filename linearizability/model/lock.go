package model

import (
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// lock is the state of one path. It exists only while the lock or a descendant is in use.
type lock struct {
	path string
	// base is the minimum fencing floor for new grants. It is the last token issued before this record
	// was created, unless it was inherited from the parent.
	base uint64
	// last is the latest token granted in each mode, including intention modes from descendants.
	last [history.Permit + 1]uint64
	// claims lists the grants and lock delays on this lock and its descendants.
	claims []claim
	// queue holds the waiting requests in the order in which they are served. It includes requests that
	// only need an intention lock on this path.
	queue []*waiter
	// holders are ordered by token.
	holders    []*grant
	lockDelays []*lockDelay
	// value is the lock's value, whose data is empty if it is unset. writer is the principal that is
	// charged for it.
	value  history.Value
	writer string
}

type grant struct {
	lock    *lock
	session *session
	owner   uint64
	mode    history.Mode
	token   uint64
	floor   uint64
	count   uint32
	since   history.Position
	// sinceTime and until are log times. until is 0 if the grant has no hold limit.
	sinceTime, until time.Duration
	waiter           uint64
	// first is the grant's original token, or 0 if the grant has never been converted.
	first uint64
	delay time.Duration
	// permits is the number of semaphore permits held, and of is the semaphore size.
	permits uint32
	of      uint32
	age     uint64
	// revocation is the ID of the pending revocation, or 0 if the grant is not being revoked.
	revocation uint64
	// revocationReason is reported when the revocation completes.
	revocationReason history.EndReason
	// persistent means that the grant outlives its session, and has no owner after that.
	persistent bool
	// maker is the principal that created a persistent grant, set once its session is gone.
	maker string
}

type waiter struct {
	id      uint64
	session *session
	owner   uint64
	// requested lists the requested locks in path order. places also includes the intention locks on
	// their ancestors.
	requested []history.LockRequest
	places    []place
	key       key
	age       uint64
	priority  uint32
	sequence  uint64
	// index is the index of the entry that queued the request.
	index     uint64
	since     history.Position
	sinceTime time.Duration
	// deadline is 0 for a request that waits forever.
	deadline    time.Duration
	hold, delay time.Duration
	// converts is the grant to convert, or nil.
	converts   *grant
	persistent bool
	// isRevoked is set if the principal was revoked while the request was queued.
	isRevoked bool
	// parked is set if the request could be granted but is held back by a drain.
	parked bool
}

type lockDelay struct {
	lock    *lock
	mode    history.Mode
	permits uint32
	of      uint32
	token   uint64
	until   time.Duration
	since   history.Position
	// maker is the principal that is charged for the lock delay.
	maker string
}

// lock returns the record for path, creating it if necessary. With hierarchical locking, a new record
// inherits its parent's token history.
func (s *Service) lock(path string) *lock {
	l := s.locks[path]
	if l == nil {
		l = &lock{path: path, base: s.lastToken}
		if up := s.locks[path[:strings.LastIndexByte(path, '/')]]; up != nil && s.rulesOf(path).hierarchy {
			l.base = up.base
			for m := history.IntentShared; m <= history.Permit; m++ {
				l.last[m] = up.last[history.IntentMode(m)]
			}
		}
		s.locks[path] = l
	}
	return l
}

// collect deletes the record of an unused lock.
func (s *Service) collect(l *lock) {
	if len(l.claims) == 0 && len(l.queue) == 0 && l.value.Data == "" {
		delete(s.locks, l.path)
	}
}

// waiting returns the requests that are waiting for this lock, excluding those that only want a descendant.
func (l *lock) waiting() []*waiter {
	return those(l.queue, func(w *waiter) bool { return w.wanted(l.path) != nil })
}

// requests returns the number of holders, waiters and lock delays of the lock itself.
func (l *lock) requests() int { return len(l.holders) + len(l.waiting()) + len(l.lockDelays) }

// permits returns the semaphore size, or 0 if the lock is not a semaphore.
func (l *lock) permits() uint32 {
	for _, g := range l.holders {
		return g.of
	}
	for _, c := range l.lockDelays {
		return c.of
	}
	for _, w := range l.waiting() {
		return w.wanted(l.path).TotalPermits
	}
	return 0
}

// of returns an owner's grant, or nil.
func (l *lock) of(x *session, owner uint64) *grant {
	return first(l.holders, func(g *grant) bool { return g.session == x && g.owner == owner })
}

// holder looks up a grant by path and token. It returns nil if there is none.
func (s *Service) holder(path string, token uint64) *grant {
	if l := s.locks[path]; l != nil {
		return first(l.holders, func(g *grant) bool { return g.token == token })
	}
	return nil
}

// floor returns the highest token of any earlier grant that conflicts with the given paths and modes.
// It creates lock records as needed.
func (s *Service) floor(places []place) uint64 {
	floor := uint64(0)
	if s.table != nil { // other clusters may have granted the lock
		floor = s.table.routes.Find(places[len(places)-1].path).Number
	}
	for _, p := range places {
		l := s.lock(p.path)
		floor = max(floor, l.base)
		for other, token := range l.last {
			if !history.Compatible(p.mode, history.Mode(other)) {
				floor = max(floor, token)
			}
		}
	}
	return floor
}

// give grants all locks in a request. Floors are computed first so that the grants do not fence each other out.
func (s *Service) give(w *waiter) []*grant {
	var grants []*grant
	for _, want := range w.requested {
		grants = append(grants, &grant{
			session: w.session, owner: w.owner, mode: want.Mode, permits: want.Permits, of: want.TotalPermits, age: w.age,
			floor: s.floor(s.places(want)), until: s.endOf(w.hold), delay: w.delay,
			persistent: w.persistent,
		})
	}
	for i, g := range grants {
		g.lock = s.lock(w.requested[i].Path)
		s.grant(g, w)
	}
	w.session.forgetAge(w.owner)
	if w.id != 0 {
		w.session.outcomes = append(w.session.outcomes, history.WaitOutcome{
			Waiter: w.id, Sequence: w.sequence, Token: grants[0].token, Position: w.session.grantsChanged,
		})
	}
	return grants
}

// count registers g and its token on its lock and, with hierarchical locking, on the lock's ancestors.
func (s *Service) count(g *grant) {
	places := s.places(g.want())
	s.claim(places, g, nil)
	for _, p := range places {
		s.locks[p.path].last[p.mode] = g.token
	}
}

func (g *grant) want() history.LockRequest {
	return history.LockRequest{Path: g.lock.path, Mode: g.mode}
}

// grant assigns a token to g and adds it to the lock's holders.
func (s *Service) grant(g *grant, w *waiter) {
	l := g.lock
	s.lastToken++
	g.token = s.lastToken
	g.count = 1
	g.waiter = w.id
	s.count(g)
	c := history.Change{
		Kind: history.ChangeGranted, Path: l.path, Session: g.session.id, Owner: g.owner, Mode: g.mode, Permits: g.permits,
		Token: g.token, Floor: g.floor, HoldCount: 1, ExpiresAt: g.until,
	}
	if w.id != 0 {
		c.Waiter, c.Sequence = w.id, w.sequence
	}
	g.since, g.sinceTime = s.change(c), s.now
	g.session.grantsChanged = g.since
	l.holders = append(l.holders, g)
	g.session.grants = append(g.session.grants, g)
	s.deadline(g.until)
	s.deferNestedChecks(g)
}

// endGrant removes a grant and serves any waiters that it was blocking. An expiry or forced release
// starts the requested lock delay.
func (s *Service) endGrant(g *grant, why history.EndReason) {
	l, x := g.lock, g.session
	if w := x.waitOf(g.owner); w != nil && w.converts == g {
		s.endWait(w, history.EndGrantGone)
	}
	l.holders = remove(l.holders, g)
	x.grants = remove(x.grants, g)
	x.grantsChanged = s.change(history.Change{
		Kind: history.ChangeGrantEnded, Path: l.path, Session: x.id, Owner: g.owner, Mode: g.mode, Permits: g.permits,
		Token: g.token, Reason: why,
	})
	x.loses(why)
	s.dropValue(g, why)
	s.unclaim(s.places(g.want()), g, nil)
	if g.delay > 0 && (why == history.EndSessionExpired || why == history.EndHoldExpired || why == history.EndBroken) {
		c := &lockDelay{
			lock: l, mode: g.mode, permits: g.permits, of: g.of, token: g.token, until: s.now + g.delay, maker: g.principal(),
		}
		c.since = s.change(history.Change{
			Kind: history.ChangeDelayStarted, Path: l.path, Mode: g.mode, Permits: g.permits, Token: g.token, ExpiresAt: c.until,
		})
		s.claim(s.places(g.want()), nil, c)
		l.lockDelays = append(l.lockDelays, c)
		s.deadline(c.until)
	}
	s.settle()
	// The grant may have allowed the owner's pending request to bypass other waiters. They now block it,
	// so check for a deadlock.
	if w := x.waitOf(g.owner); w != nil && s.fit(w) && detects(s.rulesOf(w.requested[0].Path).scheme) &&
		slices.ContainsFunc(s.places(g.want()), func(p place) bool { return w.at(p.path) != 0 }) {
		s.searchInline(w)
	}
}

// reopen ends a lock delay.
func (s *Service) reopen(c *lockDelay) {
	l := c.lock
	l.lockDelays = remove(l.lockDelays, c)
	s.change(history.Change{Kind: history.ChangeDelayEnded, Path: l.path, Mode: c.mode, Permits: c.permits, Token: c.token})
	s.unclaim(s.places(history.LockRequest{Path: l.path, Mode: c.mode}), nil, c)
}

// changeWait emits a change for each lock in w and returns the first position.
func (s *Service) changeWait(w *waiter, c history.Change) history.Position {
	var positions []history.Position
	for _, r := range w.requested {
		positions = append(positions, s.change(history.Change{
			Kind: c.Kind, ExpiresAt: c.ExpiresAt, Reason: c.Reason, OwnerAge: c.OwnerAge, Path: r.Path, Mode: r.Mode, Permits: r.Permits,
			Session: w.session.id, Owner: w.owner, Token: w.convertsToken(), Waiter: w.id, Sequence: w.sequence,
		}))
	}
	return positions[0]
}

// endWait removes a waiter from the queues without a grant.
func (s *Service) endWait(w *waiter, why history.EndReason) {
	s.dequeue(w)
	at := s.changeWait(w, history.Change{Kind: history.ChangeWaitEnded, Reason: why, OwnerAge: ageAfter(why, w.age)})
	w.session.loses(why)
	if !w.session.over() { // otherwise there is no client to notify
		w.session.outcomes = append(w.session.outcomes, history.WaitOutcome{
			Waiter: w.id, Sequence: w.sequence, Reason: why, Position: at, OwnerAge: ageAfter(why, w.age),
		})
		if ageAfter(why, w.age) != 0 {
			s.gaveWay(w.session, w.owner, w.age)
		}
	}
}

// ageAfter returns age if the owner was wounded or chosen as a deadlock victim, and 0 otherwise.
func ageAfter(why history.EndReason, age uint64) uint64 {
	if why == history.EndWounded || why == history.EndDeadlock {
		return age
	}
	return 0
}

func (s *Service) dequeue(w *waiter) {
	s.leaveQueues(w)
	w.session.waits = remove(w.session.waits, w)
	maps.DeleteFunc(s.pendingChecks, func(o history.EnclosingOwner, _ *pendingCheck) bool { return len(s.waitingFor(o)) == 0 })
}

// settle grants unblocked requests in queue order until none remain or the log entry's work budget is
// exhausted. It then deletes unused lock records.
func (s *Service) settle() {
	for s.moves > 0 {
		var next *waiter
		for _, l := range s.touched {
			for _, w := range l.queue {
				if next != nil && w.key.compare(next.key) >= 0 {
					break
				}
				if !w.parked && s.fit(w) && s.free(w) {
					next = w
				}
			}
		}
		if next == nil {
			break
		}
		s.spend(movesToServe + s.movesOf(next))
		switch {
		case !s.mayWait(next):
			s.endWait(next, history.EndForbidden)
		case s.hasMoved(next):
			s.endWait(next, history.EndMoved)
		case s.mustPark(next):
			next.parked = true
			if next.key.class == classNested {
				s.requeueing.begin()
			}
		case next.converts != nil:
			s.dequeue(next)
			s.swap(next.converts, next.requested[0].Mode, next)
		default:
			s.dequeue(next)
			s.give(next)
		}
	}
	for _, l := range s.touched {
		s.collect(l)
	}
	s.touched = slices.DeleteFunc(s.touched, func(l *lock) bool { return s.moves > 0 || len(l.queue) == 0 })
}

// fit reports whether a waiter is eligible for a grant. Waiters are skipped, but keep their position,
// if their deadline has passed, their session has ended or the grant being converted has expired.
func (s *Service) fit(w *waiter) bool {
	late := w.deadline != 0 && w.deadline <= s.now
	if w.converts != nil {
		late = late || w.converts.until != 0 && w.converts.until <= s.now
	}
	return !late && !w.session.over()
}

func remove[T comparable](list []T, e T) []T {
	i := slices.Index(list, e)
	return slices.Delete(list, i, i+1)
}

// those returns a filtered copy of list.
func those[T any](list []T, meets func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(e T) bool { return !meets(e) })
}

// first returns the first element of a list that meets a condition, or nil.
func first[T any](list []*T, meets func(*T) bool) *T {
	if i := slices.IndexFunc(list, meets); i >= 0 {
		return list[i]
	}
	return nil
}
