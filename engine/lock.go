package engine

import (
	"slices"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// lock is the record for one path. It exists only while the path has holders, waiters, a lock delay or
// a value, or has a descendant in use when hierarchy is on (noIdleRecords).
//
// The invariants here and in waiter and session hold between entries. Each names the function in
// invariants_*.go that checks it.
type lock struct {
	record
	path string
	// base is an upper bound on the tokens of earlier grants that the last field does not track. All of
	// those grants have ended.
	//
	// Invariant: base <= floor < token for every holder (floorsCoverTheIncompatible).
	base Token
	// last holds the most recent token for each mode, including intents from descendants.
	//
	// Invariant: each token is 0, or above base and at most state.lastToken (tokensStrictlyIncrease). A
	// holder's token is at most the one for its mode (floorsCoverTheIncompatible).
	last lastTokens
	// granted counts holders and lock delays by mode, including intents from descendants.
	//
	// Invariant: granted, taken and kept equal a recount of the holders and lock delays (modesCounted).
	granted mode.Counts
	// taken is the number of permits used by holders and lock delays, and of is the semaphore size. Both
	// are 0 for regular locks.
	//
	// Invariant: taken <= of (holdersCompatible). The size is 0 if the lock has no holders, waiters or
	// lock delays (modesCounted).
	taken uint32
	of    uint32
	// kept is the number of held permits, excluding grants that are being revoked.
	kept  uint32
	dirty uint32
	// Invariant: holders and lock delays are compatible with each other, and with other owners' grants
	// on ancestors (holdersCompatible). An owner has at most one grant (ownersHoldOnce). A later grant
	// has a higher token (tokensStrictlyIncrease).
	holders holders
	// line is nil if the lock has no waiters and no lock delays.
	//
	// Invariant: the holders, direct waiters and lock delays number at most Limits.RequestsPerLock
	// (lockWithinLimits). No two queued conversions wait for each other (conversionsOfHolders).
	line *line
	// value is the lock's value, or nil if it has none.
	//
	// Invariant: its data is not empty, and an ephemeral value belongs to a current holder
	// (valuesWellFormed).
	value *Value
}

// line holds a lock's wait queue and lock delays.
type line struct {
	waiters queue.Line[*waiter]
	// wanted is the number of waiters that requested this lock itself, rather than one of its descendants.
	wanted int
	// lockDelays is ordered by start position.
	lockDelays cow.Tree[Position, lockDelay]
	// delaySum is the sum of the lock delays' fingerprints.
	delaySum uint64
	// stuck and ranks are indexes that only the engine uses. All copies of the record share them.
	stuck *stuck
	ranks *ranks
}

func newLine() *line {
	return &line{
		waiters: queue.New[*waiter](), lockDelays: cow.New[Position, lockDelay](Position.Compare),
		stuck: new(stuck), ranks: newRanks(),
	}
}

// grant is the internal form of Grant. It omits fields that are stored in the lock record.
type grant struct {
	session   SessionID
	owner     OwnerID
	token     Token
	floor     Token
	sinceTime LogTime
	// age is the owner's age, which is used to choose deadlock victims. See ageOf.
	age  uint64
	mode Mode
	// persistent is set if the grant outlives its session. The session field is 0 once the session has ended.
	persistent bool
	// revocationReason is the EndReason to report when the pending revocation completes.
	revocationReason EndReason
	count            uint32
	// sinceN and sinceIndex store a Position as separate fields to avoid padding.
	sinceN     uint32
	sinceIndex uint64
	// rare holds the grant's rarely used fields. It is nil if they are all zero.
	rare *terms
}

// since returns the position at which the grant got its token.
func (g *grant) since() Position { return Position{g.sinceIndex, g.sinceN} }

func (g *grant) setSince(p Position) { g.sinceIndex, g.sinceN = p.Index, p.Ordinal }

// lockDelay is a LockDelay with its start position.
type lockDelay struct {
	LockDelay
	since Position
}

// clone copies the record for a new generation. Its trees are copied lazily on write.
func (l *lock) clone(generation uint64) *lock {
	c := *l
	c.generation = generation
	c.last, c.holders = l.last.clone(), l.holders.clone()
	if l.line != nil {
		ln := *l.line
		c.line = &ln
	}
	return &c
}

func (e *Engine) insertLock(l *lock) {
	cow.Insert(&e.locks, e.generation, l.path, l)
	e.lastFound.note(l.path, l)
}

// touchLock returns a version of l that is writable until the next View. The caller must use the
// result instead of l.
func (e *Engine) touchLock(l *lock) *lock {
	if l.generation != e.generation {
		l = l.clone(e.generation)
		cow.Replace(&e.locks, e.generation, l.path, l)
		e.lastFound.note(l.path, l)
	}
	e.digest.lock(l)
	return l
}

// makeLock creates the record for path, which must not already exist.
//
// If hierarchy is on, the new record inherits its last tokens from its parent, which has tracked the
// intents of all grants on this path. Starting from the token counter instead could give a new grant a
// floor that fences out a compatible holder of the parent.
func (e *Engine) makeLock(path string) *lock {
	l := e.pool.allocLock()
	l.generation = e.generation
	l.path = path
	l.base = e.lastToken
	if parent := lockpath.Parent(path); parent != lockpath.Root && e.rulesOf(path).Hierarchy {
		if up, found := e.findLock(parent); found {
			l.base = up.base
			var last [mode.Last]Token
			for m := range mode.All.All() {
				last[m-1] = up.last.of(mode.Intent(m))
			}
			l.last.setAll(last)
		}
	}
	e.insertLock(l)
	e.digest.lock(l)
	return l
}

// idle reports whether the record is empty and can be deleted.
func (l *lock) idle() bool {
	return l.granted == mode.Counts{} && (l.line == nil || queue.Len(&l.line.waiters) == 0) && l.value == nil
}

// collect deletes an idle lock record, or frees the record's queue if only that is empty.
func (e *Engine) collect(l *lock) {
	switch {
	case l.idle():
		l = e.touchLock(l)
		cow.Delete(&e.locks, e.generation, l.path)
		e.lastFound.note(l.path, nil)
		e.digest.dropLock(l)
		e.pool.recycleLock(l)
	case l.line != nil && queue.Len(&l.line.waiters) == 0 && cow.Len(&l.line.lockDelays) == 0:
		e.touchLock(l).line = nil
	}
}

// used reports whether the lock itself is in use, ignoring intents from descendants.
func (l *lock) used() bool { return l.requests() > 0 || l.value != nil }

// countLockIfNewlyUsed updates usedLocks after one holder, waiter, lock delay or value was added to l.
func (st *state) countLockIfNewlyUsed(l *lock) {
	uses := l.requests()
	if l.value != nil {
		uses++
	}
	if uses == 1 {
		st.usedLocks++
	}
}

// uncountLockIfUnused updates usedLocks after one holder, waiter, lock delay or value was removed from l.
func (st *state) uncountLockIfUnused(l *lock) {
	if !l.used() {
		st.usedLocks--
	}
}

// countUsedLocks computes usedLocks by visiting every lock record.
func (st *state) countUsedLocks() (used uint64) {
	for _, l := range cow.All(&st.locks) {
		if l.used() {
			used++
		}
	}
	return used
}

// requests returns the number of grants, waiters and lock delays that count toward RequestsPerLock.
func (l *lock) requests() int {
	n := l.holders.len()
	if l.line != nil {
		n += l.line.wanted + cow.Len(&l.line.lockDelays)
	}
	return n
}

// floor returns the last token of a grant that is incompatible with mode m.
func (l *lock) floor(m Mode) Token {
	floor := l.base
	for i, last := range l.last.all() {
		if last > floor && !mode.Compatible(m, Mode(i+1)) {
			floor = last
		}
	}
	return floor
}

// lastToken returns the highest token recorded for this path.
func (l *lock) lastToken() Token {
	last := l.last.all()
	return max(l.base, slices.Max(last[:]))
}

// named looks up an owner's grant by token. Tokens from before a conversion also match, because the
// client may not have received the new token yet.
func (l *lock) named(s *session, owner OwnerID, t Token) (*grant, bool) {
	g, found := l.holders.get(t)
	if !found {
		g, found = l.ofOwner(s, owner)
		if !found || g.terms().first == 0 || t < g.terms().first || t > g.token {
			return nil, false
		}
		testprobe.Reached(testprobe.EngineNamedAnEarlierToken)
	}
	return g, g.session == s.id && g.owner == owner
}

// ofOwner returns an owner's grant.
func (l *lock) ofOwner(s *session, owner OwnerID) (*grant, bool) {
	token, held := s.holds(owner, l.path)
	if !held {
		return nil, false
	}
	return l.holders.get(token)
}

// holder converts a grant to its exported form.
func (l *lock) holder(g *grant) Grant {
	floor := g.floor
	t := g.terms()
	return Grant{
		Path: l.path, Session: g.session, Owner: g.owner, Mode: g.mode, Token: g.token, Floor: floor,
		HoldCount: g.count, Permits: t.permits, GrantedPosition: g.since(), GrantedAt: g.sinceTime,
		Waiter: t.waiter, ExpiresAt: t.until, FirstToken: t.first,
		RevocationNumber: t.revocation, Persistent: g.persistent,
	}
}

func (l *lock) info() LockInfo {
	info := l.besideHolders()
	info.Holders = make([]Grant, 0, l.holders.len())
	for g := range l.holders.all() {
		info.Holders = append(info.Holders, l.listed(g))
	}
	return info
}

func (l *lock) besideHolders() LockInfo {
	info := LockInfo{Path: l.path, LastToken: l.lastToken(), Permits: l.of, Value: l.value}
	if l.line != nil {
		info.Waiters = uint32(l.line.wanted)
		for _, c := range cow.All(&l.line.lockDelays) {
			info.LockDelays = append(info.LockDelays, c.LockDelay)
		}
	}
	return info
}

// lockAt returns a writable record for path, creating it if necessary. Ancestor records must be created first.
func (e *Engine) lockAt(path string) *lock {
	if l, found := e.findLock(path); found {
		return e.touchLock(l)
	}
	return e.makeLock(path)
}

// lastTokens stores the most recent token issued in each lock mode. Most locks are only ever acquired
// exclusively, so they use a compact form with two tokens. One is for Exclusive, and the other is
// inherited from the parent lock and shared by the remaining write modes.
type lastTokens struct {
	exclusive, inherited Token
	// long holds all tokens, or is nil in the compact form. It is not shared between records.
	long *[mode.Last]Token
}

func (t *lastTokens) clone() lastTokens {
	if t.long == nil {
		return *t
	}
	return lastTokens{long: new(*t.long)}
}

func (t *lastTokens) of(m Mode) Token {
	switch {
	case t.long != nil:
		return t.long[m-1]
	case m == Exclusive:
		return t.exclusive
	case mode.Intent(m) == IntentExclusive:
		return t.inherited
	default:
		return 0
	}
}

// all returns the tokens indexed by mode minus one.
func (t *lastTokens) all() (all [mode.Last]Token) {
	if t.long != nil {
		return *t.long
	}
	for i := range all {
		all[i] = t.of(Mode(i + 1))
	}
	return all
}

func (t *lastTokens) set(m Mode, token Token) {
	switch {
	case t.long != nil:
		t.long[m-1] = token
	case m == Exclusive:
		t.exclusive = token
	default:
		all := t.all()
		all[m-1] = token
		t.setAll(all)
	}
}

func (t *lastTokens) setAll(all [mode.Last]Token) {
	if t.long == nil {
		t.exclusive, t.inherited = all[Exclusive-1], all[IntentExclusive-1]
		if t.all() == all {
			return
		}
		t.long = new([mode.Last]Token)
	}
	*t.long = all
}

// recordPool holds free lists of lock and lease records.
type recordPool struct {
	freeLocks  []*lock
	freeLeases []*session
}

// allocLock returns an empty lock record, recycled if possible.
func (p *recordPool) allocLock() *lock {
	last := len(p.freeLocks) - 1
	if last < 0 {
		return new(lock)
	}
	l := p.freeLocks[last]
	p.freeLocks = p.freeLocks[:last]
	return l
}

// recycleLock adds a deleted record to the free list, since most locks are deleted and recreated
// between grants. l must be writable, which guarantees that no view references it.
func (p *recordPool) recycleLock(l *lock) {
	l.last.setAll([mode.Last]Token{}) // reuse the token array
	*l = lock{last: l.last}
	if len(p.freeLocks) < maxRecycled {
		p.freeLocks = append(p.freeLocks, l)
	}
}

// allocLease returns a lease record, which may be recycled. The caller must overwrite all of its fields.
func (p *recordPool) allocLease() *session {
	last := len(p.freeLeases) - 1
	if last < 0 {
		return &session{lease: new(lease)}
	}
	s := p.freeLeases[last]
	p.freeLeases = p.freeLeases[:last]
	return s
}

// recycleLease is like recycleLock for a lease.
func (p *recordPool) recycleLease(s *session) {
	if len(p.freeLeases) < maxRecycled {
		p.freeLeases = append(p.freeLeases, s)
	}
}

// maxRecycled is the size of each free list. It is roughly the number of records that a large entry frees.
const maxRecycled = 256
