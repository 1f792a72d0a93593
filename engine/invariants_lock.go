package engine

import (
	"slices"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// checkHoldersCompatible checks that a lock's grants and lock delays do not conflict with each other or
// with its ancestors, and that semaphores are not oversubscribed.
func checkHoldersCompatible(e *Engine, l *lock) error {
	var seen mode.Set
	for p := range l.grantsAndDelays {
		if !mode.CompatibleWithAll(p.mode, seen) {
			return violationf("token %d in %v conflicts with another holder", p.token, p.mode)
		}
		seen = seen.With(p.mode)
	}
	if l.usedPermits > l.totalPermits {
		return violationf("%d permits of %d are taken", l.usedPermits, l.totalPermits)
	}
	if !e.effectiveRules(l.path).Hierarchy || seen == 0 {
		return nil
	}
	for ancestor := range lockpath.Ancestors(l.path) {
		ancestorLock, found := e.findLock(ancestor)
		if !found {
			return violationf("%q has no record", ancestor)
		}
		for p := range l.grantsAndDelays {
			if mode.CompatibleWithAll(mode.Intent(p.mode), ancestorLock.heldModes.Modes()) {
				continue // ModesCounted verifies the counts
			}
			for q := range ancestorLock.grantsAndDelays {
				if !p.mayHaveSameOwner(q) && !mode.Compatible(mode.Intent(p.mode), q.mode) {
					return violationf("token %d in %v under token %d in %v of %q", p.token, p.mode, q.token, q.mode, ancestor)
				}
			}
		}
	}
	return nil
}

// grantOrDelay is either a grant or a lock delay. Lock delays have no owner.
type grantOrDelay struct {
	mode     Mode
	token    Token
	position Position
	session  SessionID
	owner    OwnerID
	// converted is set if position refers to a conversion rather than the original grant.
	converted bool
	// ownerAge is the current or former owner's age, or 0 for a lock delay.
	ownerAge uint64
}

// mayHaveSameOwner reports whether d and q may coexist on a lock and its ancestor even though their
// modes conflict. This is allowed if they were acquired by the same owner.
func (d grantOrDelay) mayHaveSameOwner(q grantOrDelay) bool {
	switch {
	case d.ownerAge != 0 && q.ownerAge != 0 && (d.session == 0 || q.session == 0):
		return d.ownerAge == q.ownerAge
	case d.session != 0 && q.session != 0:
		return d.session == q.session && d.owner == q.owner
	case d.session != 0:
		return d.converted || d.position.Compare(q.position) < 0
	case q.session != 0:
		return q.converted || q.position.Compare(d.position) < 0
	default:
		return true
	}
}

// grantsAndDelays yields the grants and then the lock delays.
func (l *lock) grantsAndDelays(yield func(grantOrDelay) bool) {
	for g := range l.holders.all() {
		if !yield(grantOrDelay{g.mode, g.token, g.position(), g.session, g.owner, g.extras().originalToken != 0, g.ownerAge}) {
			return
		}
	}
	if l.queue == nil {
		return
	}
	for _, c := range cow.All(&l.queue.lockDelays) {
		if !yield(grantOrDelay{mode: c.Mode, token: c.Token, position: c.startPosition}) {
			return
		}
	}
}

// checkTokensIncrease checks that later grants have higher tokens and that no token exceeds the counter.
func checkTokensIncrease(e *Engine, l *lock) error {
	before, since := Token(0), Position{}
	for g := range l.holders.all() {
		if g.token <= before || g.token > e.lastToken || g.position().Compare(since) <= 0 {
			return violationf("token %d of %v after token %d of %v; the last is %d", g.token, g.position(), before, since, e.lastToken)
		}
		before, since = g.token, g.position()
	}
	for i, last := range l.lastTokens.toArray() {
		if last > e.lastToken || last != 0 && (last <= l.baseToken) {
			return violationf("last token %d in mode %d, base %d, last of all %d", last, i+1, l.baseToken, e.lastToken)
		}
	}
	if l.baseToken > e.lastToken {
		return violationf("base %d above the last token %d", l.baseToken, e.lastToken)
	}
	return nil
}

// checkTokenFloors checks that each grant's floor is below its token, and that no
// conflicting grant has a token between the two.
func checkTokenFloors(_ *Engine, l *lock) error {
	for g := range l.holders.all() {
		if g.floor >= g.token || g.floor < l.baseToken || g.extras().originalToken >= g.token {
			return violationf("token %d has floor %d, base %d, first token %d", g.token, g.floor, l.baseToken, g.extras().originalToken)
		}
		if last := l.lastTokens.get(g.mode); last < g.token {
			return violationf("token %d after the last of its mode, %d", g.token, last)
		}
		for m, last := range l.lastTokens.toArray() {
			if last > g.floor && last < g.token && !mode.Compatible(g.mode, Mode(m+1)) {
				return violationf("token %d has floor %d below the incompatible token %d", g.token, g.floor, last)
			}
		}
	}
	return nil
}

// checkOneGrantPerOwner checks that each owner has at most one grant on a lock, and that its
// reentrancy count is valid.
func checkOneGrantPerOwner(_ *Engine, l *lock) error {
	type owner struct {
		session SessionID
		owner   OwnerID
	}
	holds := make(map[owner]bool, l.holders.len())
	for g := range l.holders.all() {
		if o := (owner{g.session, g.owner}); holds[o] || g.holdCount == 0 || g.holdCount > MaxHoldCount {
			return violationf("owner %d of session %d: count %d, holds twice: %v", g.owner, g.session, g.holdCount, holds[o])
		}
		if g.session != 0 && l.holders.len() > 1 { // a lock can have several ownerless grants
			holds[owner{g.session, g.owner}] = true
		}
	}
	return nil
}

// checkFIFOGrantOrder checks that, under FIFO, no request was granted ahead of an earlier conflicting waiter.
//
// Conversions are exempt, as are owners that already had the same intent or held an ancestor that blocks the
// waiter. That ancestor may have been released since, so only locks without ancestors are checked. Waiters
// queued before state.lastReorderPosition are skipped because they may have been legitimately reordered.
func checkFIFOGrantOrder(e *Engine, l *lock) error {
	r := e.effectiveRules(l.path)
	if l.queue == nil || r.Policy != PolicyFIFO || r.Hierarchy && lockpath.Depth(l.path) > 1 {
		return nil
	}
	for g := range l.holders.all() {
		if g.extras().originalToken != 0 || r.Hierarchy && (g.mode == IntentShared || g.mode == IntentExclusive) {
			continue
		}
		for _, w := range queue.All(&l.queue.waiters) {
			if _, policy := e.queuePolicyFor(w); w.convertingToken != 0 || policy != PolicyFIFO ||
				w.queuedPosition.Compare(e.lastReorderPosition) < 0 {
				continue
			}
			before := w.queuedPosition.Compare(g.position()) < 0
			if g.extras().waiterID != 0 {
				before = w.id < g.extras().waiterID
			}
			if before && !mode.Compatible(g.mode, w.queuedModeAt(l.path)) {
				return violationf("token %d in %v overtook waiter %d in %v", g.token, g.mode, w.id, w.queuedModeAt(l.path))
			}
		}
	}
	return nil
}

// queuedModeAt returns the mode in which a request is queued at a path.
func (w *waiter) queuedModeAt(path string) Mode {
	return w.queueSlots[slices.IndexFunc(w.queueSlots, func(p queueSlot) bool { return p.path == path })].mode
}

// checkQueuedConversions checks that every waiting conversion belongs to the holder of the grant, and no two
// conversions wait for each other.
func checkQueuedConversions(_ *Engine, l *lock) error {
	if l.queue == nil {
		return nil
	}
	for _, w := range cow.All(&l.queue.deadlockIndex.conversions) {
		g, found := l.holders.get(w.convertingToken)
		if !found || g.session != w.session || g.owner != w.owner || g.mode != w.convertingFromMode || mode.Covers(g.mode, w.firstMode()) {
			return violationf("conversion %d from %v to %v of token %d: grant is missing or mismatched",
				w.id, w.convertingFromMode, w.firstMode(), w.convertingToken)
		}
		for from, to := range conflictingUpgrades(w.convertingFromMode, w.firstMode()) {
			for other := range l.queuedConversions(from, to) {
				if other != w {
					return violationf("conversions of tokens %d and %d wait for each other", w.convertingToken, other.convertingToken)
				}
			}
		}
	}
	return nil
}

func checkLockNotEmpty(_ *Engine, l *lock) error {
	if l.isEmpty() {
		return violationf("idle record was not deleted")
	}
	return nil
}

func checkHolderSessions(e *Engine, l *lock) error {
	for g := range l.holders.all() {
		if _, err := e.checkHolder(g); err != nil {
			return err
		}
	}
	return nil
}

// checkHolder validates a grant against its session, and returns the session if it has one.
func (st *state) checkHolder(g *grant) (*session, error) {
	s, found := cow.Get(&st.sessions, g.session)
	switch t := g.extras(); {
	case found != (g.session != 0):
		return nil, violationf("token %d: session %d", g.token, g.session)
	case t.expiresAt != 0 && t.expiresAt < g.grantedAt || t.waiterID > st.lastWaiterID:
		return nil, violationf("token %d: until %d, since %d, waiter %d", g.token, t.expiresAt, g.grantedAt, t.waiterID)
	case !found || s.lease == nil:
	case g.owner != leaseOwner || g.holdCount != 1 || g.persistent || (t.expiresAt == 0) != (s.ttl == 0):
		return nil, violationf("token %d: owner %d, count %d, until %d, in a lease with TTL %v",
			g.token, g.owner, g.holdCount, t.expiresAt, s.ttl)
	case s.isKey() && (g.mode != Exclusive || t.lockDelay != 0):
		return nil, violationf("token %d: a key in mode %v with a lock delay of %v", g.token, g.mode, t.lockDelay)
	}
	return s, nil
}

// checkLockTimestamps checks that a lock's positions and timestamps are not ahead of the last entry.
func checkLockTimestamps(e *Engine, l *lock) error {
	for g := range l.holders.all() {
		if g.position().Index > e.appliedIndex || g.grantedAt > e.logTime {
			return violationf("token %d of %v at %d", g.token, g.position(), g.grantedAt)
		}
	}
	if l.queue == nil {
		return nil
	}
	for _, c := range cow.All(&l.queue.lockDelays) {
		if c.startPosition.Index > e.appliedIndex || c.Token > e.lastToken || c.ExpiresAt == 0 {
			return violationf("lock delay of token %d of %v until %d", c.Token, c.startPosition, c.ExpiresAt)
		}
	}
	return nil
}

func checkLockLimits(e *Engine, l *lock) error {
	if n := l.requestCount(); n > int(e.limits.RequestsPerLock) {
		return violationf("%d requests (maximum %d)", n, e.limits.RequestsPerLock)
	}
	return nil
}

// checkRevocationsIndexed checks that each grant being revoked is indexed by its session and has no
// pending conversion.
func checkRevocationsIndexed(e *Engine, l *lock) error {
	for g := range l.holders.all() {
		if g.extras().revocationNumber == 0 {
			if g.revocationReason != 0 {
				return violationf("token %d has no revocation but has revocation reason %d", g.token, g.revocationReason)
			}
			continue
		}
		s, found := cow.Get(&e.sessions, g.session)
		if !found || g.extras().revocationNumber > e.lastRevocationNumber || g.revocationReason == 0 {
			return violationf("token %d of session %d: revocation %d of %d for reason %d",
				g.token, g.session, g.extras().revocationNumber, e.lastRevocationNumber, g.revocationReason)
		}
		if token, known := cow.Get(&s.index.tokensByRevocation, g.extras().revocationNumber); !known || token != g.token {
			return violationf("session %d indexes revocation %d of token %d under token %d", s.id, g.extras().revocationNumber, g.token, token)
		}
		if w, isWaiting := cow.Get(&s.index.waitersByOwner, g.owner); isWaiting && w.convertingToken == g.token {
			return violationf("token %d is being revoked but has a queued conversion", g.token)
		}
	}
	return nil
}

// checkRevocationsHaveGrants checks that every revocation in a session's index belongs to a grant that the
// session holds.
func checkRevocationsHaveGrants(e *Engine, s *session) error {
	for number, token := range cow.All(&s.index.tokensByRevocation) {
		path, held := s.grantPath(token)
		if !held {
			return violationf("revocation %d of token %d, which the session does not hold", number, token)
		}
		l, _ := cow.Get(&e.locks, path)
		if g, found := l.holders.get(token); !found || g.extras().revocationNumber != number {
			return violationf("revocation %d of token %d does not match the grant", number, token)
		}
	}
	return nil
}

func checkOrphansArePersistent(_ *Engine, l *lock) error {
	for g := range l.holders.all() {
		if isOwnerless := g.session == 0; isOwnerless != (g.owner == 0) || isOwnerless && !g.persistent {
			return violationf("token %d of session %d, owner %d: persistent %v", g.token, g.session, g.owner, g.persistent)
		}
	}
	return nil
}

// checkValueWellFormed checks that a value has a valid size and version, and that an ephemeral value's
// grant still exists.
func checkValueWellFormed(e *Engine, l *lock) error {
	v := l.value
	if v == nil {
		return nil
	}
	if v.Data == "" || len(v.Data) > MaxValueBytes || v.Version == 0 || v.Version > Version(e.lastToken) {
		return violationf("value of %d bytes, version %d, last token %d", len(v.Data), v.Version, e.lastToken)
	}
	if v.GrantToken == 0 {
		return nil
	}
	for g := range l.holders.all() {
		if g.hadToken(v.GrantToken) {
			return nil
		}
	}
	return violationf("version %d is tied to token %d, which has no grant", v.Version, v.GrantToken)
}

func checkValueTotals(e *Engine) error {
	sum, n := uint64(0), uint64(0)
	for _, l := range cow.All(&e.locks) {
		if l.value != nil {
			n++
		}
		sum += l.valueBytes()
	}
	if n != e.valueCount || sum != e.valueBytes || sum > uint64(e.limits.ValueBytes) {
		return violationf("%d values of %d bytes, counted %d of %d, at most %d", n, sum, e.valueCount, e.valueBytes, e.limits.ValueBytes)
	}
	return nil
}
