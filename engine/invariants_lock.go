package engine

import (
	"slices"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// holdersCompatible checks that a lock's grants and lock delays do not conflict with each other or
// with its ancestors, and that semaphores are not oversubscribed.
func holdersCompatible(e *Engine, l *lock) error {
	var seen mode.Set
	for p := range l.holdings {
		if !mode.CompatibleWithAll(p.mode, seen) {
			return violated("token %d in %v conflicts with another holder", p.token, p.mode)
		}
		seen = seen.With(p.mode)
	}
	if l.taken > l.of {
		return violated("%d permits of %d are taken", l.taken, l.of)
	}
	if !e.rulesOf(l.path).Hierarchy || seen == 0 {
		return nil
	}
	for up := range lockpath.Ancestors(l.path) {
		whole, found := e.findLock(up)
		if !found {
			return violated("%q has no record", up)
		}
		for p := range l.holdings {
			if mode.CompatibleWithAll(mode.Intent(p.mode), whole.granted.Set()) {
				continue // ModesCounted verifies the counts
			}
			for q := range whole.holdings {
				if !p.compatibleWith(q) && !mode.Compatible(mode.Intent(p.mode), q.mode) {
					return violated("token %d in %v under token %d in %v of %q", p.token, p.mode, q.token, q.mode, up)
				}
			}
		}
	}
	return nil
}

// grantOrDelay is either a grant or a lock delay. Lock delays have no owner.
type grantOrDelay struct {
	mode    Mode
	token   Token
	since   Position
	session SessionID
	owner   OwnerID
	// converted is set if since refers to a conversion rather than the original grant.
	converted bool
	// age is the current or former owner's age, or 0 for a lock delay.
	age uint64
}

// compatibleWith reports whether p and q may coexist on a lock and its ancestor even though their
// modes conflict. This is allowed if they were acquired by the same owner.
func (p grantOrDelay) compatibleWith(q grantOrDelay) bool {
	switch {
	case p.age != 0 && q.age != 0 && (p.session == 0 || q.session == 0):
		return p.age == q.age
	case p.session != 0 && q.session != 0:
		return p.session == q.session && p.owner == q.owner
	case p.session != 0:
		return p.converted || p.since.Compare(q.since) < 0
	case q.session != 0:
		return q.converted || q.since.Compare(p.since) < 0
	default:
		return true
	}
}

// holdings yields the grants and then the lock delays.
func (l *lock) holdings(yield func(grantOrDelay) bool) {
	for g := range l.holders.all() {
		if !yield(grantOrDelay{g.mode, g.token, g.since(), g.session, g.owner, g.terms().first != 0, g.age}) {
			return
		}
	}
	if l.line == nil {
		return
	}
	for _, c := range cow.All(&l.line.lockDelays) {
		if !yield(grantOrDelay{mode: c.Mode, token: c.Token, since: c.since}) {
			return
		}
	}
}

// tokensStrictlyIncrease checks that later grants have higher tokens and that no token exceeds the counter.
func tokensStrictlyIncrease(e *Engine, l *lock) error {
	before, since := Token(0), Position{}
	for g := range l.holders.all() {
		if g.token <= before || g.token > e.lastToken || g.since().Compare(since) <= 0 {
			return violated("token %d of %v after token %d of %v; the last is %d", g.token, g.since(), before, since, e.lastToken)
		}
		before, since = g.token, g.since()
	}
	for i, last := range l.last.all() {
		if last > e.lastToken || last != 0 && (last <= l.base) {
			return violated("last token %d in mode %d, base %d, last of all %d", last, i+1, l.base, e.lastToken)
		}
	}
	if l.base > e.lastToken {
		return violated("base %d above the last token %d", l.base, e.lastToken)
	}
	return nil
}

// floorsCoverTheIncompatible checks that each grant's floor is below its token, and that no
// conflicting grant has a token between the two.
func floorsCoverTheIncompatible(_ *Engine, l *lock) error {
	for g := range l.holders.all() {
		if g.floor >= g.token || g.floor < l.base || g.terms().first >= g.token {
			return violated("token %d has floor %d, base %d, first token %d", g.token, g.floor, l.base, g.terms().first)
		}
		if last := l.last.of(g.mode); last < g.token {
			return violated("token %d after the last of its mode, %d", g.token, last)
		}
		for m, last := range l.last.all() {
			if last > g.floor && last < g.token && !mode.Compatible(g.mode, Mode(m+1)) {
				return violated("token %d has floor %d below the incompatible token %d", g.token, g.floor, last)
			}
		}
	}
	return nil
}

// ownersHoldOnce checks that each owner has at most one grant on a lock, and that its reentrancy count is valid.
func ownersHoldOnce(_ *Engine, l *lock) error {
	type owner struct {
		session SessionID
		owner   OwnerID
	}
	holds := make(map[owner]bool, l.holders.len())
	for g := range l.holders.all() {
		if o := (owner{g.session, g.owner}); holds[o] || g.count == 0 || g.count > MaxCount {
			return violated("owner %d of session %d: count %d, holds twice: %v", g.owner, g.session, g.count, holds[o])
		}
		if g.session != 0 && l.holders.len() > 1 { // a lock can have several ownerless grants
			holds[owner{g.session, g.owner}] = true
		}
	}
	return nil
}

// noOvertaking checks that, under FIFO, no request was granted ahead of an earlier conflicting waiter.
//
// Conversions are exempt, as are owners that already had the same intent or held an ancestor that blocks the
// waiter. That ancestor may have been released since, so only locks without ancestors are checked. Waiters
// queued before state.reordered are skipped because they may have been legitimately reordered.
func noOvertaking(e *Engine, l *lock) error {
	r := e.rulesOf(l.path)
	if l.line == nil || r.Policy != FIFO || r.Hierarchy && lockpath.Depth(l.path) > 1 {
		return nil
	}
	for g := range l.holders.all() {
		if g.terms().first != 0 || r.Hierarchy && (g.mode == IntentShared || g.mode == IntentExclusive) {
			continue
		}
		for _, w := range queue.All(&l.line.waiters) {
			if _, policy := e.orderOf(w); w.convert != 0 || policy != FIFO || w.since.Compare(e.reordered) < 0 {
				continue
			}
			before := w.since.Compare(g.since()) < 0
			if g.terms().waiter != 0 {
				before = w.id < g.terms().waiter
			}
			if before && !mode.Compatible(g.mode, w.queuedModeAt(l.path)) {
				return violated("token %d in %v overtook waiter %d in %v", g.token, g.mode, w.id, w.queuedModeAt(l.path))
			}
		}
	}
	return nil
}

// queuedModeAt returns the mode in which a request is queued at a path.
func (w *waiter) queuedModeAt(path string) Mode {
	return w.places[slices.IndexFunc(w.places, func(p place) bool { return p.path == path })].mode
}

// conversionsOfHolders checks that every waiting conversion belongs to the holder of the grant, and no two
// conversions wait for each other.
func conversionsOfHolders(_ *Engine, l *lock) error {
	if l.line == nil {
		return nil
	}
	for _, w := range cow.All(&l.line.ranks.conversions) {
		g, found := l.holders.get(w.convert)
		if !found || g.session != w.session || g.owner != w.owner || g.mode != w.from || mode.Covers(g.mode, w.mode()) {
			return violated("conversion %d from %v to %v of token %d: grant is missing or mismatched", w.id, w.from, w.mode(), w.convert)
		}
		for from, to := range upgradeConflicts(w.from, w.mode()) {
			for other := range l.conversions(from, to) {
				if other != w {
					return violated("conversions of tokens %d and %d wait for each other", w.convert, other.convert)
				}
			}
		}
	}
	return nil
}

// noIdleRecords checks that no record is empty.
func noIdleRecords(_ *Engine, l *lock) error {
	if l.idle() {
		return violated("idle record was not deleted")
	}
	return nil
}

// locksOfTheLiving checks that every grant is consistent with its holder's session.
func locksOfTheLiving(e *Engine, l *lock) error {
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
	switch t := g.terms(); {
	case found != (g.session != 0):
		return nil, violated("token %d: session %d", g.token, g.session)
	case t.until != 0 && t.until < g.sinceTime || t.waiter > st.lastWaiter:
		return nil, violated("token %d: until %d, since %d, waiter %d", g.token, t.until, g.sinceTime, t.waiter)
	case !found || s.lease == nil:
	case g.owner != leaseOwner || g.count != 1 || g.persistent || (t.until == 0) != (s.ttl == 0):
		return nil, violated("token %d: owner %d, count %d, until %d, in a lease with TTL %v", g.token, g.owner, g.count, t.until, s.ttl)
	case s.isKey() && (g.mode != Exclusive || t.delay != 0):
		return nil, violated("token %d: a key in mode %v with a lock delay of %v", g.token, g.mode, t.delay)
	}
	return s, nil
}

// lockNotFromTheFuture checks that a lock's positions and timestamps are not ahead of the last entry.
func lockNotFromTheFuture(e *Engine, l *lock) error {
	for g := range l.holders.all() {
		if g.since().Index > e.index || g.sinceTime > e.time {
			return violated("token %d of %v at %d", g.token, g.since(), g.sinceTime)
		}
	}
	if l.line == nil {
		return nil
	}
	for _, c := range cow.All(&l.line.lockDelays) {
		if c.since.Index > e.index || c.Token > e.lastToken || c.ExpiresAt == 0 {
			return violated("lock delay of token %d of %v until %d", c.Token, c.since, c.ExpiresAt)
		}
	}
	return nil
}

func lockWithinLimits(e *Engine, l *lock) error {
	if n := l.requests(); n > int(e.limits.RequestsPerLock) {
		return violated("%d requests (maximum %d)", n, e.limits.RequestsPerLock)
	}
	return nil
}

// revocationsNameGrants checks that each grant being revoked is indexed by its session and has no
// pending conversion.
func revocationsNameGrants(e *Engine, l *lock) error {
	for g := range l.holders.all() {
		if g.terms().revocation == 0 {
			if g.revocationReason != 0 {
				return violated("token %d has no revocation but has revocation reason %d", g.token, g.revocationReason)
			}
			continue
		}
		s, found := cow.Get(&e.sessions, g.session)
		if !found || g.terms().revocation > e.lastRevocation || g.revocationReason == 0 {
			return violated("token %d of session %d: revocation %d of %d for reason %d",
				g.token, g.session, g.terms().revocation, e.lastRevocation, g.revocationReason)
		}
		if token, known := cow.Get(&s.own.revocations, g.terms().revocation); !known || token != g.token {
			return violated("session %d indexes revocation %d of token %d under token %d", s.id, g.terms().revocation, g.token, token)
		}
		if w, asks := cow.Get(&s.own.asking, g.owner); asks && w.convert == g.token {
			return violated("token %d is being revoked but has a queued conversion", g.token)
		}
	}
	return nil
}

// revocationsAreAnswerable checks that every revocation in a session's index belongs to a grant that the
// session holds.
func revocationsAreAnswerable(e *Engine, s *session) error {
	for number, token := range cow.All(&s.own.revocations) {
		path, held := s.grantPath(token)
		if !held {
			return violated("revocation %d of token %d, which the session does not hold", number, token)
		}
		l, _ := cow.Get(&e.locks, path)
		if g, found := l.holders.get(token); !found || g.terms().revocation != number {
			return violated("revocation %d of token %d does not match the grant", number, token)
		}
	}
	return nil
}

// ownerlessArePersistent checks that every grant without an owner is persistent.
func ownerlessArePersistent(_ *Engine, l *lock) error {
	for g := range l.holders.all() {
		if nobodys := g.session == 0; nobodys != (g.owner == 0) || nobodys && !g.persistent {
			return violated("token %d of session %d, owner %d: persistent %v", g.token, g.session, g.owner, g.persistent)
		}
	}
	return nil
}

// valuesWellFormed checks that a value has a valid size and version, and that an ephemeral value's
// grant still exists.
func valuesWellFormed(e *Engine, l *lock) error {
	v := l.value
	if v == nil {
		return nil
	}
	if v.Data == "" || len(v.Data) > MaxValueBytes || v.Version == 0 || v.Version > Version(e.lastToken) {
		return violated("value of %d bytes, version %d, last token %d", len(v.Data), v.Version, e.lastToken)
	}
	if v.GrantToken == 0 {
		return nil
	}
	for g := range l.holders.all() {
		if g.named(v.GrantToken) {
			return nil
		}
	}
	return violated("version %d is tied to token %d, which has no grant", v.Version, v.GrantToken)
}

// valuesCounted checks that the value totals match the lock records.
func valuesCounted(e *Engine) error {
	sum, n := uint64(0), uint64(0)
	for _, l := range cow.All(&e.locks) {
		if l.value != nil {
			n++
		}
		sum += l.valueBytes()
	}
	if n != e.values || sum != e.valueBytes || sum > uint64(e.limits.ValueBytes) {
		return violated("%d values of %d bytes, counted %d of %d, at most %d", n, sum, e.values, e.valueBytes, e.limits.ValueBytes)
	}
	return nil
}
