package engine

import (
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

const (
	// MaxObstacles is the maximum number of blockers that Explain reports per request.
	MaxObstacles = 8
	// maxLocksExamined limits how many descendant locks are searched for lock delays.
	maxLocksExamined = 1000
)

// ExplainedWaiter describes a waiting request and what is blocking it.
type ExplainedWaiter struct {
	Waiter   Waiter
	Blockers []Blocker
	// HasMoreBlockers is set if there are more blockers than are listed in By.
	HasMoreBlockers bool
	// HasHiddenBlockers is set if FilteredView omitted blockers that the caller cannot read.
	HasHiddenBlockers bool
	// LockIsMoving is set if the request cannot be granted because one of its locks is moving to another cluster.
	LockIsMoving bool
}

// Blocker describes something that blocks a request on the lock at Path. Exactly one of Holder,
// LockDelay and Ahead is set. Mode is the mode in which the request is queued there, or 0 if Path is a
// descendant of the requested lock.
type Blocker struct {
	Path   string
	Mode   Mode
	Holder *Grant
	// WaitsFor is the path that the holder is itself waiting for, if any. Nested is set if that wait
	// comes from a nested session.
	WaitsFor           string
	NestedSessionWaits bool
	LockDelay          *LockDelay
	// WaiterAhead is the first conflicting request that is earlier in the queue.
	WaiterAhead *Waiter
}

// Explain returns up to limit waiters for a lock, in queue order, along with their blockers.
func (st *state) Explain(path string, limit int) []ExplainedWaiter {
	lr := lockReader{state: *st, searchSteps: SearchStepsPerEntry}
	return lr.explainAll(path, limit)
}

func (lr *lockReader) explainAll(path string, limit int) (all []ExplainedWaiter) {
	l, found := cow.Get(&lr.locks, path)
	if !found || l.line == nil {
		return nil
	}
	ahead := 0
	for _, w := range queue.All(&l.line.waiters) {
		if len(all) == limit || !lr.spendStep() {
			break
		}
		if w.wanted(path) != nil {
			all = append(all, lr.explain(w, path, ahead))
		}
		ahead++
	}
	return all
}

func (lr *lockReader) explain(queued *waiter, path string, ahead int) ExplainedWaiter {
	x := ExplainedWaiter{Waiter: queued.info(path, ahead), LockIsMoving: queued.parked || lr.mustPark(queued)}
	tell := func(o Blocker) bool {
		x.HasMoreBlockers = len(x.Blockers) == MaxObstacles
		if !x.HasMoreBlockers {
			x.Blockers = append(x.Blockers, o)
		}
		return !x.HasMoreBlockers
	}
	s, _ := cow.Get(&lr.sessions, queued.session)
	w := lr.detached(queued)
	for _, p := range w.places {
		l, _ := cow.Get(&lr.locks, p.path)
		expired := l.expiredOwnGrant(s, w)
		if expired != nil && !tell(lr.holding(blocker{lock: l, grant: expired}, p.mode)) {
			return x
		}
		if w.inside > 0 {
			if _, own := lr.splitModes(l, s, w.owner); hasAlready(own, p.mode) {
				continue
			}
		}
		holder := func(o blocker) bool {
			if o.grant == expired {
				return true // already listed
			}
			want := w.wanted(p.path)
			return o.permit && l.taken+want.Permits <= want.TotalPermits || tell(lr.holding(o, p.mode)) // not a blocker if enough permits are free
		}
		if !lr.holdersBlockers(l, w, p.mode, holder) {
			return x
		}
		if first := firstAhead(l, w, lr.blockersOf(l, s, w, p.mode)); first != nil {
			info := first.info(l.path, queue.Ahead(&l.line.waiters, first.key))
			if !tell(Blocker{Path: p.path, Mode: p.mode, WaiterAhead: &info}) {
				return x
			}
		}
	}
	for i := range w.requested {
		if !lr.belowBlockers(w, &w.requested[i], func(o blocker) bool { return tell(lr.holding(o, 0)) }) {
			return x
		}
	}
	lr.lockDelaysBlockers(w, tell)
	return x
}

// expiredOwnGrant returns the grant that w's owner still has on l, if w requests l. It blocks w in
// every mode until it is removed. s is w's session, and may be nil if the owner holds nothing.
func (l *lock) expiredOwnGrant(s *session, w *waiter) *grant {
	if s == nil || w.convert != 0 || w.wanted(l.path) == nil {
		return nil
	}
	if g, held := l.ofOwner(s, w.owner); held {
		return g
	}
	return nil
}

// detached copies a waiter without the fields that the engine changes concurrently.
func (st *state) detached(queued *waiter) *waiter {
	s, _ := cow.Get(&st.sessions, queued.session)
	w := &waiter{
		key: queued.key, session: queued.session, owner: queued.owner,
		convert: queued.convert, requested: queued.requested, places: queued.places,
	}
	w.inside = st.insideOf(s, w)
	return w
}

// holding describes a holder that blocks a request.
func (lr *lockReader) holding(o blocker, m Mode) Blocker {
	holder := o.lock.listed(o.grant)
	at := Blocker{Path: o.lock.path, Mode: m, Holder: &holder}
	if s, lives := cow.Get(&lr.sessions, holder.Session); lives {
		at.WaitsFor, at.NestedSessionWaits = lr.awaitedBy(s, holder.Owner)
	}
	return at
}

// awaitedBy returns the path that an owner is waiting for, either directly or through a nested session.
func (lr *lockReader) awaitedBy(s *session, owner OwnerID) (path string, nested bool) {
	if w := lr.waitOf(s.id, owner); w != nil {
		return w.path(), false
	}
	if w := lr.nextInside(EnclosingOwner{s.id, owner}, 0); w != nil && s.state != SessionExpired {
		return w.path(), true
	}
	return "", false
}

// firstAhead returns the first waiter that is ahead of w in one of the given modes, or nil.
func firstAhead(l *lock, w *waiter, modes mode.Set) (first *waiter) {
	for as := range modes.All() {
		for v := range queue.InMode(&l.line.waiters, as, w.key) {
			if first == nil || v.key.Compare(first.key) < 0 {
				first = v
			}
			break
		}
	}
	return first
}

// lockDelaysBlockers reports the lock delays that block w, including delays on ancestor and descendant locks.
func (st *state) lockDelaysBlockers(w *waiter, tell func(Blocker) bool) {
	at := func(l *lock, as Mode, wanted Mode, announced bool) bool {
		if l.line == nil {
			return true
		}
		for _, closed := range cow.All(&l.line.lockDelays) {
			c := closed.LockDelay
			has := c.Mode
			if announced {
				has = mode.Intent(has)
			}
			if queue.Blockers(wanted).Has(has) && !tell(Blocker{Path: l.path, Mode: as, LockDelay: &c}) {
				return false
			}
		}
		return true
	}
	for _, p := range w.places {
		if l, found := cow.Get(&st.locks, p.path); found && !at(l, p.mode, p.mode, false) {
			return
		}
	}
	for i := range w.requested {
		want := &w.requested[i]
		if !st.rulesOf(want.Path).Hierarchy {
			continue
		}
		searchSteps := 0
		for path, l := range cow.From(&st.locks, want.Path+"/") {
			searchSteps++
			if searchSteps > maxLocksExamined || !lockpath.Contains(want.Path, path) || !at(l, 0, want.Mode, true) {
				break
			}
		}
	}
}

// MaxNeighbors is the maximum number of descendant locks that Neighbors scans, including locks that
// only store a value.
const MaxNeighbors = 2000

// Neighbors summarizes the ancestors and descendants that would block an exclusive request for a lock.
type Neighbors struct {
	// HeldPaths, DelayedPaths and AwaitedPaths list the paths with holders, lock delays and waiters.
	HeldPaths, DelayedPaths, AwaitedPaths []string
	// Holders lists the first few grants on the locks in Held.
	Holders []Grant
	// DelayedUntil is the log time by which all of the lock delays will have expired.
	DelayedUntil LogTime
	// More is set if there are more than MaxNeighbors descendant locks.
	More bool
}

// Neighbors returns a lock's readable neighbors, listing at most limit holders. The result is empty if
// hierarchy is off.
func (s *FilteredView) Neighbors(path string, limit int) (n Neighbors) {
	if !s.view.rulesOf(path).Hierarchy {
		return n
	}
	for up := range lockpath.Ancestors(path) {
		if l, found := cow.Get(&s.view.locks, up); found && s.Reads(up) {
			n.add(l, limit, func(m Mode) bool { return m != mode.Intent(m) })
		}
	}
	examined := 0
	for _, l := range s.below(path, path+"/") {
		if examined == MaxNeighbors {
			n.More = true
			break
		}
		examined++
		n.add(l, limit, func(Mode) bool { return true })
	}
	return n
}

func (n *Neighbors) add(l *lock, limit int, blocks func(Mode) bool) {
	held, closed, info := false, false, l.besideHolders()
	for g := range l.holders.all() {
		if !blocks(g.mode) {
			continue
		}
		held = true
		if len(n.Holders) >= limit {
			break
		}
		n.Holders = append(n.Holders, l.listed(g))
	}
	for _, d := range info.LockDelays {
		if blocks(d.Mode) {
			closed = true
			n.DelayedUntil = max(n.DelayedUntil, d.ExpiresAt)
		}
	}
	if held {
		n.HeldPaths = append(n.HeldPaths, l.path)
	}
	if closed {
		n.DelayedPaths = append(n.DelayedPaths, l.path)
	}
	if info.Waiters > 0 {
		n.AwaitedPaths = append(n.AwaitedPaths, l.path)
	}
}

// GrantDetails provides additional information about how a grant can end.
type GrantDetails struct {
	// LockDelay is how long the lock remains unavailable if the grant expires or is broken.
	LockDelay time.Duration
	// IsKey is set if the grant belongs to a key.
	IsKey bool
	// CannotExtend is set if the lease cannot be extended because it was restored from a backup, has lost a
	// grant, or is being revoked.
	CannotExtend bool
	// WaitsFor and NestedSessionWaits have the same meaning as in Blocker.
	WaitsFor           string
	NestedSessionWaits bool
	// MayRevoke is set if the access control list lets the principal revoke the grant.
	MayRevoke bool
}

// GrantDetails returns the details of a grant, or the zero value if there is no such grant.
func (s *FilteredView) GrantDetails(path string, token Token) (d GrantDetails) {
	l, found := cow.Get(&s.view.locks, path)
	if !found || !s.Reads(path) {
		return d
	}
	g, found := l.holders.get(token)
	if !found {
		return d
	}
	creator, left := cow.Get(&s.view.left, OrphanedResource{path, OrphanedGrant, token})
	d.LockDelay = g.terms().delay
	d.MayRevoke = s.of.May(authz.Force, path) || left && creator == s.principal
	holder, lives := cow.Get(&s.view.sessions, g.session)
	if !lives {
		return d
	}
	lr := lockReader{state: s.view.state}
	if awaited, nested := lr.awaitedBy(holder, g.owner); s.Reads(awaited) {
		d.WaitsFor, d.NestedSessionWaits = awaited, nested
	}
	if holder.lease != nil {
		d.IsKey = holder.isKey()
		d.CannotExtend = holder.lost != 0
		for _, other := range lr.grantsOf(holder) {
			d.CannotExtend = d.CannotExtend || other.terms().revocation != 0
		}
	}
	return d
}
