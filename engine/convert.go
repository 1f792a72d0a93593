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

// convertGrant changes a grant's mode. Downgrades take effect immediately, and upgrades are queued ahead of
// all new requests.
//
// Every conversion issues a new token, even a downgrade. The old token may have been used for writes,
// so later readers will fence it out. If the downgraded holder kept that token, the protected resource
// would start rejecting its requests.
func (e *Engine) convertGrant(s *session, c *Convert) Result {
	l, g, rejection := e.findGrantForUpdate(s, c.Path, c.Owner, c.Token)
	if rejection != nil {
		return rejection
	}
	if s.isOwnerWaiting(c.Owner) {
		return e.reject(ReasonAlreadyWaiting)
	}
	if g.mode == c.Mode {
		return e.grantResponse(l, g)
	}
	if g.mode == mode.Permit {
		return e.reject(ReasonPermitsMismatch)
	}
	if _, running := e.recordStore.activeRunsByToken[g.token]; running {
		return e.reject(ReasonRunActive) // a run needs its exclusive grant until it ends
	}
	if mode.Covers(g.mode, c.Mode) {
		return e.convertGrantImmediately(s, l, g.token, c.Mode)
	}
	return e.upgradeGrant(s, l, g, c)
}

// findGrantForUpdate looks up a grant that can be converted or extended. A grant that is past its deadline is
// treated as expired even if the engine has not processed the deadline yet.
func (e *Engine) findGrantForUpdate(s *session, path string, owner OwnerID, token Token) (l *lock, g *grant, rejection Result) {
	l, found := e.findLock(path)
	if found {
		g, found = l.findGrantByAnyToken(s, owner, token)
	}
	switch {
	case !found || logtime.HasPassed(g.extras().expiresAt, e.logTime):
		return nil, nil, e.reject(ReasonNotHolder)
	case g.extras().revocationNumber != 0:
		return nil, nil, e.reject(ReasonRevoked)
	}
	return l, g, nil
}

// upgradeGrant upgrades a grant, queuing the conversion if it cannot be granted immediately.
func (e *Engine) upgradeGrant(s *session, l *lock, g *grant, c *Convert) Result {
	w := &e.buffers.candidateWaiter
	*w = waiter{
		session: s.id, owner: c.Owner, sequence: c.Sequence, convertingToken: g.token, convertingFromMode: g.mode, ownerAge: g.ownerAge,
		requestedLocks: append(w.requestedLocks[:0], LockRequest{Path: c.Path, Mode: c.Mode}), queueSlots: w.queueSlots[:0],
	}
	w.queueSlots = e.appendQueueSlots(w.queueSlots, w.requestedLocks)
	w.overlappingOwnGrants = e.countOverlappingOwnGrants(s, w)
	w.queueKey = queue.ConversionKey(w.queueAttributes(e.appliedIndex, e.logTime, e.lastWaiterID+1))
	slot, blocked := e.firstBlockedQueueSlot(s, w)
	if !blocked {
		return e.convertGrantImmediately(s, l, g.token, c.Mode)
	}
	if c.Wait == NoWait {
		return e.rejectLockHeld(w)
	}
	if other := cmp.Or(e.findUpgradeConflict(l, g, w), e.findConversionBlockedBy(l, w)); other != nil {
		testprobe.Reached(testprobe.EngineRejectedConflictingUpgrade)
		rejection, holder := e.reject(ReasonUpgradeConflict), l.exportGrant(other)
		rejection.Holder = &holder
		return rejection
	}
	if rejection := e.checkCapacity(s, w, true /* waits */); rejection != nil {
		return rejection
	}
	return e.startWait(s, w, slot, c.Wait)
}

func (e *Engine) grantResponse(l *lock, g *grant) Result {
	response := &Granted{Grant: l.exportGrant(g), Position: e.position()}
	if g.extras().expiresAt != 0 {
		response.HoldRemaining = g.extras().expiresAt.Sub(e.logTime)
	}
	return response
}

// findUpgradeConflict returns the first holder whose pending conversion would deadlock with w, the
// conversion of g. It returns nil if there is none.
//
// Under wound-wait, holders that w can preempt are ignored because their grants will be revoked. Once
// the search budget is exhausted, they are reported as conflicts too.
func (lr *lockReader) findUpgradeConflict(l *lock, g *grant, w *waiter) (first *grant) {
	id := WaiterID(0)
	for from, to := range conflictingUpgrades(g.mode, w.firstMode()) {
		for v := range l.queuedConversions(from, to) {
			if first != nil && v.id > id {
				break
			}
			other, _ := l.holders.get(v.convertingToken)
			if !lr.isWoundable(w.seniority(), blocker{lock: l, grant: other}) || !lr.spendSearchSteps(searchStepsPerPreemption) ||
				!lr.canPreempt(w.session, other.session, l.path) {
				first, id = other, v.id
				break
			}
		}
	}
	return first
}

// findConversionBlockedBy returns the first holder whose pending conversion is waiting for w's grant. Queuing w
// behind it could close a cycle. It returns nil if there is none, or if deadlock detection is enabled.
func (st *state) findConversionBlockedBy(l *lock, w *waiter) (first *grant) {
	if st.effectiveRules(l.path).DeadlockScheme.detectsDeadlocks() {
		return nil
	}
	id := WaiterID(0)
	for to := range mode.Incompatible(w.convertingFromMode).All() {
		for from := range mode.All.All() {
			for v := range l.queuedConversions(from, to) {
				if first != nil && v.id > id {
					break
				}
				first, _ = l.holders.get(v.convertingToken)
				id = v.id
			}
		}
	}
	return first
}

// conflictingUpgrades yields the (from, to) mode pairs of all conversions that would deadlock with the
// given conversion.
func conflictingUpgrades(held, m Mode) iter.Seq2[Mode, Mode] {
	return func(yield func(from, to Mode) bool) {
		for from := range mode.Incompatible(m).All() {
			for to := range mode.Incompatible(held).All() {
				if !yield(from, to) {
					return
				}
			}
		}
	}
}

// queuedConversions yields the lock's pending conversions between the given modes, in log order.
func (l *lock) queuedConversions(from, to Mode) iter.Seq[*waiter] {
	return func(yield func(*waiter) bool) {
		if l.queue == nil {
			return
		}
		for k, w := range cow.AllFrom(&l.queue.deadlockIndex.conversions, conversionKey{fromMode: from, toMode: to}) {
			if k.fromMode != from || k.toMode != to || !yield(w) {
				return
			}
		}
	}
}

// convertGrantImmediately converts a grant immediately and grants any requests that this unblocks.
func (e *Engine) convertGrantImmediately(s *session, l *lock, t Token, m Mode) Result {
	path, grants := l.path, e.grantCount
	token := e.changeGrantMode(s, l, t, m, nil)
	l, _ = e.findLock(path)
	e.markLockAndAncestorsChanged(l)
	e.grantUnblockedWaiters()
	if e.grantCount > grants {
		testprobe.Reached(testprobe.EngineConversionUnblockedWaiters)
	}
	l, _ = e.findLock(path)
	g, _ := l.holders.get(token)
	return e.grantResponse(l, g)
}

// changeGrantMode changes the mode of the grant with token t and returns the new token. w is nil unless the
// conversion was queued.
func (e *Engine) changeGrantMode(s *session, l *lock, t Token, m Mode, w *waiter) Token {
	l = e.mutableLock(l)
	stored, _ := l.holders.get(t)
	g := *stored
	l.holders.remove(e.viewGeneration, t)
	l.heldModes.Remove(g.mode)
	e.removeIntents(l.path, g.mode)
	e.unindexGrant(s, l, &g)

	e.lastToken++
	token := e.lastToken
	slots := e.appendQueueSlots(make([]queueSlot, 0, 8), []LockRequest{{Path: l.path, Mode: m}})
	locks, floor := e.mutableLockAndAncestors(slots)
	ev := Event{
		Kind: EventConverted, Path: l.path, Session: s.id, Owner: g.owner, Mode: m, Token: token,
		PreviousToken: g.token, Floor: floor, HoldCount: g.holdCount, ExpiresAt: g.extras().expiresAt,
		Client: s.client, Source: g.extras().source,
	}
	addIntents(locks, slots, token)
	next := g.extras()
	if next.originalToken == 0 {
		next.originalToken = g.token
	}
	g.mode = m
	g.token = token
	g.floor = ev.Floor
	g.grantedAt = e.logTime
	next.waiterID = 0
	if w != nil {
		next.waiterID = w.id
		ev.Waiter = w.id
		ev.Sequence = w.sequence
		ev.StartedAt = w.queuedAt
	}
	g.setExtras(next)
	g.setPosition(e.emitEvent(ev))
	s.lastGrantChange = g.position()
	if w != nil {
		testprobe.Reached(testprobe.EngineConversionGrantedAfterWait)
		e.recordWaitOutcome(s, WaitOutcome{Waiter: w.id, Sequence: w.sequence, Token: token, Position: g.position()})
	}
	l.holders.add(e.viewGeneration, g)
	e.indexGrant(s, l, &g)
	e.deadlockDetector.deferNestedChecks(s, g.owner)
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

func (e *Extend) pathAndPermission() (string, authz.Permissions) { return e.Path, authz.Acquire }

func (e *Extend) validate() error {
	return cmp.Or(
		e.checkHeader(), checkRequiredField("owner", e.Owner > 0), checkRequiredField("token", e.Token > 0), checkPath(e.Path),
		checkDuration("hold", e.Hold, MinHold, MaxHold),
	)
}

func (e *Engine) extendGrant(s *session, c *Extend) Result {
	l, g, rejection := e.findGrantForUpdate(s, c.Path, c.Owner, c.Token)
	if rejection != nil {
		return rejection
	}
	return e.grantResponse(e.extendGrantExpiry(s, l, g, c.Hold))
}

// extendGrantExpiry extends a time-limited grant to at least hold from now. Callers must use the returned
// records instead of l and g.
func (e *Engine) extendGrantExpiry(s *session, l *lock, g *grant, hold time.Duration) (*lock, *grant) {
	if until := logtime.Add(e.logTime, hold); g.extras().expiresAt != 0 && until > g.extras().expiresAt {
		return e.setGrantExpiry(s, l, g, until)
	}
	return l, g
}

// setGrantExpiry sets a grant's expiry, or removes it if until is 0. s must be writable. Callers must use the
// returned records instead of l and g.
func (e *Engine) setGrantExpiry(s *session, l *lock, g *grant, until LogTime) (*lock, *grant) {
	l = e.mutableLock(l)
	if g.extras().expiresAt != 0 {
		cow.Delete(&e.deadlines, 0, deadlineKey{g.extras().expiresAt, g.position()})
	}
	g = l.holders.updateGrant(e.viewGeneration, g.token, func(g *grant) {
		g.updateExtras(func(t *grantExtras) { t.expiresAt = until })
	})
	if until != 0 {
		cow.Insert(&e.deadlines, 0, deadlineKey{g.extras().expiresAt, g.position()},
			deadlineItem{kind: deadlineHold, path: l.path, token: g.token})
	}
	s.lastGrantChange = e.emitEvent(Event{
		Kind: EventExtended, Path: l.path, Session: s.id, Owner: g.owner, Mode: g.mode, Token: g.token, ExpiresAt: until, Client: s.client,
	})
	return l, g
}
