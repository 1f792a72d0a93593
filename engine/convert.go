package engine

import (
	"cmp"
	"iter"
	"time"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// convert changes a grant's mode. Downgrades take effect immediately, and upgrades are queued ahead of
// all new requests.
//
// Every conversion issues a new token, even a downgrade. The old token may have been used for writes,
// so later readers will fence it out. If the downgraded holder kept that token, the protected resource
// would start rejecting its requests.
func (e *Engine) convert(s *session, c *Convert) Result {
	l, g, rejection := e.changeable(s, c.Path, c.Owner, c.Token)
	if rejection != nil {
		return rejection
	}
	if s.asks(c.Owner) {
		return e.reject(ReasonAlreadyWaiting)
	}
	if g.mode == c.Mode {
		return e.present(l, g)
	}
	if g.mode == mode.Permit {
		return e.reject(ReasonPermitsMismatch)
	}
	if _, running := e.recordStore.running[g.token]; running {
		return e.reject(ReasonRunActive) // a run needs its exclusive grant until it ends
	}
	if mode.Covers(g.mode, c.Mode) {
		return e.swapNow(s, l, g.token, c.Mode)
	}
	return e.strengthen(s, l, g, c)
}

// changeable looks up a grant that can be converted or extended. A grant that is past its deadline is
// treated as expired even if the engine has not processed the deadline yet.
func (e *Engine) changeable(s *session, path string, owner OwnerID, token Token) (l *lock, g *grant, rejection Result) {
	l, found := e.findLock(path)
	if found {
		g, found = l.named(s, owner, token)
	}
	switch {
	case !found || logtime.Passed(g.terms().until, e.time):
		return nil, nil, e.reject(ReasonNotHolder)
	case g.terms().revocation != 0:
		return nil, nil, e.reject(ReasonRevoked)
	}
	return l, g, nil
}

// strengthen upgrades a grant, queuing the conversion if it cannot be granted immediately.
func (e *Engine) strengthen(s *session, l *lock, g *grant, c *Convert) Result {
	w := &e.buffers.request
	*w = waiter{
		session: s.id, owner: c.Owner, sequence: c.Sequence, convert: g.token, from: g.mode, age: g.age,
		requested: append(w.requested[:0], LockRequest{Path: c.Path, Mode: c.Mode}), places: w.places[:0],
	}
	w.places = e.places(w.places, w.requested)
	w.inside = e.insideOf(s, w)
	w.key = queue.Conversion(w.arrival(e.index, e.time, e.lastWaiter+1))
	slot, blocked := e.firstBlockedSlot(s, w)
	if !blocked {
		return e.swapNow(s, l, g.token, c.Mode)
	}
	if c.Wait == NoWait {
		return e.held(w)
	}
	if other := cmp.Or(e.upgradeConflict(l, g, w), e.queueConflict(l, w)); other != nil {
		testprobe.Reached(testprobe.EngineRejectedASecondUpgrade)
		rejection, holder := e.reject(ReasonUpgradeConflict), l.holder(other)
		rejection.Holder = &holder
		return rejection
	}
	if rejection := e.checkCapacity(s, w, true /* waits */); rejection != nil {
		return rejection
	}
	return e.wait(s, w, slot, c.Wait)
}

// present builds a Granted response from a grant's current state.
func (e *Engine) present(l *lock, g *grant) Result {
	response := &Granted{Grant: l.holder(g), Position: e.position()}
	if g.terms().until != 0 {
		response.HoldRemaining = g.terms().until.Sub(e.time)
	}
	return response
}

// upgradeConflict returns the first holder whose pending conversion would deadlock with w, the
// conversion of g. It returns nil if there is none.
//
// Under wound-wait, holders that w can preempt are ignored because their grants will be revoked. Once
// the search budget is exhausted, they are reported as conflicts too.
func (lr *lockReader) upgradeConflict(l *lock, g *grant, w *waiter) (first *grant) {
	id := WaiterID(0)
	for from, to := range upgradeConflicts(g.mode, w.mode()) {
		for v := range l.conversions(from, to) {
			if first != nil && v.id > id {
				break
			}
			other, _ := l.holders.get(v.convert)
			if !lr.yields(w.seniority(), blocker{lock: l, grant: other}) || !lr.spendSteps(stepsPerWound) ||
				!lr.canPreempt(w.session, other.session, l.path) {
				first, id = other, v.id
				break
			}
		}
	}
	return first
}

// queueConflict returns the first holder whose pending conversion is waiting for w's grant. Queuing w
// behind it could close a cycle. It returns nil if there is none, or if deadlock detection is enabled.
func (st *state) queueConflict(l *lock, w *waiter) (first *grant) {
	if st.rulesOf(l.path).DeadlockScheme.detects() {
		return nil
	}
	id := WaiterID(0)
	for to := range mode.Incompatible(w.from).All() {
		for from := range mode.All.All() {
			for v := range l.conversions(from, to) {
				if first != nil && v.id > id {
					break
				}
				first, _ = l.holders.get(v.convert)
				id = v.id
			}
		}
	}
	return first
}

// upgradeConflicts yields the (from, to) mode pairs of all conversions that would deadlock with the
// given conversion.
func upgradeConflicts(has, m Mode) iter.Seq2[Mode, Mode] {
	return func(yield func(from, to Mode) bool) {
		for from := range mode.Incompatible(m).All() {
			for to := range mode.Incompatible(has).All() {
				if !yield(from, to) {
					return
				}
			}
		}
	}
}

// conversions yields the lock's pending conversions between the given modes, in log order.
func (l *lock) conversions(from, to Mode) iter.Seq[*waiter] {
	return func(yield func(*waiter) bool) {
		if l.line == nil {
			return
		}
		for k, w := range cow.From(&l.line.ranks.conversions, conversionKey{from: from, to: to}) {
			if k.from != from || k.to != to || !yield(w) {
				return
			}
		}
	}
}

// swapNow converts a grant immediately and grants any requests that this unblocks.
func (e *Engine) swapNow(s *session, l *lock, t Token, m Mode) Result {
	path, grants := l.path, e.grants
	token := e.swap(s, l, t, m, nil)
	l, _ = e.findLock(path)
	e.touchAll(l)
	e.settle()
	if e.grants > grants {
		testprobe.Reached(testprobe.EngineConversionMadeRoom)
	}
	l, _ = e.findLock(path)
	g, _ := l.holders.get(token)
	return e.present(l, g)
}

// swap changes the mode of the grant with token t and returns the new token. w is nil unless the
// conversion was queued.
func (e *Engine) swap(s *session, l *lock, t Token, m Mode, w *waiter) Token {
	l = e.touchLock(l)
	stood, _ := l.holders.get(t)
	g := *stood
	l.holders.remove(e.generation, t)
	l.granted.Remove(g.mode)
	e.withdraw(l.path, g.mode)
	e.dropGrant(s, l, &g)

	e.lastToken++
	token := e.lastToken
	places := e.places(make([]place, 0, 8), []LockRequest{{Path: l.path, Mode: m}})
	locks, floor := e.reach(places)
	ev := Event{
		Kind: EventConverted, Path: l.path, Session: s.id, Owner: g.owner, Mode: m, Token: token,
		PreviousToken: g.token, Floor: floor, HoldCount: g.count, ExpiresAt: g.terms().until, Client: s.client, Source: g.terms().source,
	}
	announce(locks, places, token)
	next := g.terms()
	if next.first == 0 {
		next.first = g.token
	}
	g.mode = m
	g.token = token
	g.floor = ev.Floor
	g.sinceTime = e.time
	next.waiter = 0
	if w != nil {
		next.waiter = w.id
		ev.Waiter = w.id
		ev.Sequence = w.sequence
		ev.StartedAt = w.sinceTime
	}
	g.setTerms(next)
	g.setSince(e.emit(ev))
	s.grantsChanged = g.since()
	if w != nil {
		testprobe.Reached(testprobe.EngineConvertedAfterAWait)
		e.conclude(s, WaitOutcome{Waiter: w.id, Sequence: w.sequence, Token: token, Position: g.since()})
	}
	l.holders.add(e.generation, g)
	e.indexGrant(s, l, &g)
	e.detector.deferNestedChecks(s, g.owner)
	return token
}

// Extend extends a grant so that it expires no earlier than Hold from now. Token may be the current
// token or one from before a conversion. The response is Granted.
//
// A hold is never shortened, so any expiry time that a client has received remains safe even if
// requests or responses are reordered.
//
//lockstep:command 23
type Extend struct {
	Request
	Owner OwnerID
	Path  string
	Token Token
	Hold  time.Duration
}

func (c *Extend) lock() (string, authz.Permissions) { return c.Path, authz.Acquire }

func (c *Extend) check() error {
	return cmp.Or(
		c.checkHeader(), checkSome("owner", c.Owner > 0), checkSome("token", c.Token > 0), checkPath(c.Path),
		checkSpan("hold", c.Hold, MinHold, MaxHold),
	)
}

func (e *Engine) extend(s *session, c *Extend) Result {
	l, g, rejection := e.changeable(s, c.Path, c.Owner, c.Token)
	if rejection != nil {
		return rejection
	}
	return e.present(e.prolong(s, l, g, c.Hold))
}

// prolong extends a time-limited grant to at least hold from now. Callers must use the returned
// records instead of l and g.
func (e *Engine) prolong(s *session, l *lock, g *grant, hold time.Duration) (*lock, *grant) {
	if until := logtime.Add(e.time, hold); g.terms().until != 0 && until > g.terms().until {
		return e.moveEnd(s, l, g, until)
	}
	return l, g
}

// moveEnd sets a grant's expiry, or removes it if until is 0. s must be writable. Callers must use the
// returned records instead of l and g.
func (e *Engine) moveEnd(s *session, l *lock, g *grant, until LogTime) (*lock, *grant) {
	l = e.touchLock(l)
	if g.terms().until != 0 {
		cow.Delete(&e.due, 0, dueKey{g.terms().until, g.since()})
	}
	g = l.holders.change(e.generation, g.token, func(g *grant) {
		g.amend(func(t *terms) { t.until = until })
	})
	if until != 0 {
		cow.Insert(&e.due, 0, dueKey{g.terms().until, g.since()}, dueItem{kind: dueHold, path: l.path, token: g.token})
	}
	s.grantsChanged = e.emit(Event{
		Kind: EventExtended, Path: l.path, Session: s.id, Owner: g.owner, Mode: g.mode, Token: g.token, ExpiresAt: until, Client: s.client,
	})
	return l, g
}
