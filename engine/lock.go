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
// a value, or has a descendant in use when hierarchy is on (checkLockNotEmpty).
//
// The invariants here and in waiter and session hold between entries. Each names the function in
// invariants_*.go that checks it.
type lock struct {
	recordHeader
	path string
	// baseToken is an upper bound on the tokens of earlier grants that lastTokens does not track. All of
	// those grants have ended.
	//
	// Invariant: baseToken <= floor < token for every holder (checkTokenFloors).
	baseToken Token
	// lastTokens holds the most recent token for each mode, including intents from descendants.
	//
	// Invariant: each token is 0, or above baseToken and at most state.lastToken (checkTokensIncrease). A
	// holder's token is at most the one for its mode (checkTokenFloors).
	lastTokens lastTokenByMode
	// heldModes counts holders and lock delays by mode, including intents from descendants.
	//
	// Invariant: these and the permit counts equal a recount of the holders and lock delays (checkModeCounts).
	heldModes mode.Counts
	// usedPermits counts the permits of holders and lock delays, and totalPermits is the semaphore
	// size. Both are 0 for regular locks.
	//
	// Invariant: usedPermits <= totalPermits (checkHoldersCompatible). The size is 0 if the lock has no
	// holders, waiters or lock delays (checkModeCounts).
	usedPermits  uint32
	totalPermits uint32
	// unrevokedPermits counts the permits of holders that are not being revoked.
	unrevokedPermits uint32
	dirtyIndex       uint32
	// Invariant: holders and lock delays are compatible with each other, and with other owners' grants
	// on ancestors (checkHoldersCompatible). An owner has at most one grant (checkOneGrantPerOwner). A later grant
	// has a higher token (checkTokensIncrease).
	holders holderSet
	// queue is nil if the lock has no waiters and no lock delays.
	//
	// Invariant: the holders, direct waiters and lock delays number at most Limits.RequestsPerLock
	// (checkLockLimits). No two queued conversions wait for each other (checkQueuedConversions).
	queue *waitQueue
	// value is the lock's value, or nil if it has none.
	//
	// Invariant: its data is not empty, and an ephemeral value belongs to a current holder
	// (checkValueWellFormed).
	value *Value
}

// waitQueue holds a lock's wait queue and lock delays.
type waitQueue struct {
	waiters queue.WaitQueue[*waiter]
	// directWaiterCount is the number of waiters that requested this lock itself, rather than one
	// of its descendants.
	directWaiterCount int
	// lockDelays is ordered by start position.
	lockDelays          cow.Tree[Position, lockDelay]
	delayFingerprintSum uint64
	// blockedIndex and deadlockIndex are used only by the engine. All copies of the record share them.
	blockedIndex  *blockedWaiterIndex
	deadlockIndex *deadlockQueueIndex
}

func newWaitQueue() *waitQueue {
	return &waitQueue{
		waiters: queue.New[*waiter](), lockDelays: cow.New[Position, lockDelay](Position.Compare),
		blockedIndex: new(blockedWaiterIndex), deadlockIndex: newDeadlockQueueIndex(),
	}
}

// grant is the internal form of Grant. It omits fields that are stored in the lock record.
type grant struct {
	session   SessionID
	owner     OwnerID
	token     Token
	floor     Token
	grantedAt LogTime
	// ownerAge is the owner's age, which is used to choose deadlock victims. See assignOwnerAge.
	ownerAge uint64
	mode     Mode
	// persistent is set if the grant outlives its session. The session field is 0 once the session has ended.
	persistent bool
	// revocationReason is the EndReason to report when the pending revocation completes.
	revocationReason EndReason
	holdCount        uint32
	// positionOrdinal and positionIndex store a Position as separate fields to avoid padding.
	positionOrdinal uint32
	positionIndex   uint64
	// optionalExtras holds the grant's rarely used fields. It is nil if they are all zero.
	optionalExtras *grantExtras
}

// position returns the position at which the grant got its token.
func (g *grant) position() Position { return Position{g.positionIndex, g.positionOrdinal} }

func (g *grant) setPosition(p Position) { g.positionIndex, g.positionOrdinal = p.Index, p.Ordinal }

// lockDelay is a LockDelay with its start position.
type lockDelay struct {
	LockDelay
	startPosition Position
}

// clone copies the record for a new generation. Its trees are copied lazily on write.
func (l *lock) clone(generation uint64) *lock {
	c := *l
	c.generation = generation
	c.lastTokens, c.holders = l.lastTokens.clone(), l.holders.clone()
	if l.queue != nil {
		ln := *l.queue
		c.queue = &ln
	}
	return &c
}

func (e *Engine) insertLock(l *lock) {
	cow.Insert(&e.locks, e.viewGeneration, l.path, l)
	e.lookupCache.put(l.path, l)
}

// mutableLock returns a version of l that is writable until the next View. The caller must use the
// result instead of l.
func (e *Engine) mutableLock(l *lock) *lock {
	if l.generation != e.viewGeneration {
		l = l.clone(e.viewGeneration)
		cow.Replace(&e.locks, e.viewGeneration, l.path, l)
		e.lookupCache.put(l.path, l)
	}
	e.digest.markLockDirty(l)
	return l
}

// createLock creates the record for path, which must not already exist.
//
// If hierarchy is on, the new record inherits its last tokens from its parent, which has tracked the
// intents of all grants on this path. Starting from the token counter instead could give a new grant a
// floor that fences out a compatible holder of the parent.
func (e *Engine) createLock(path string) *lock {
	l := e.recordPool.allocLock()
	l.generation = e.viewGeneration
	l.path = path
	l.baseToken = e.lastToken
	if parent := lockpath.Parent(path); parent != lockpath.Root && e.effectiveRules(path).Hierarchy {
		if ancestor, found := e.findLock(parent); found {
			l.baseToken = ancestor.baseToken
			var last [mode.MaxMode]Token
			for m := range mode.All.All() {
				last[m-1] = ancestor.lastTokens.get(mode.Intent(m))
			}
			l.lastTokens.setAll(last)
		}
	}
	e.insertLock(l)
	e.digest.markLockDirty(l)
	return l
}

func (l *lock) isEmpty() bool {
	return l.heldModes == mode.Counts{} && (l.queue == nil || queue.Len(&l.queue.waiters) == 0) && l.value == nil
}

// pruneLock deletes an idle lock record, or frees the record's queue if only that is empty.
func (e *Engine) pruneLock(l *lock) {
	switch {
	case l.isEmpty():
		l = e.mutableLock(l)
		cow.Delete(&e.locks, e.viewGeneration, l.path)
		e.lookupCache.put(l.path, nil)
		e.digest.dropLock(l)
		e.recordPool.recycleLock(l)
	case l.queue != nil && queue.Len(&l.queue.waiters) == 0 && cow.Len(&l.queue.lockDelays) == 0:
		e.mutableLock(l).queue = nil
	}
}

// isInUse reports whether the lock itself is in use, ignoring intents from descendants.
func (l *lock) isInUse() bool { return l.requestCount() > 0 || l.value != nil }

// countLockIfNewlyUsed updates usedLockCount after one holder, waiter, lock delay or value was added to l.
func (st *state) countLockIfNewlyUsed(l *lock) {
	uses := l.requestCount()
	if l.value != nil {
		uses++
	}
	if uses == 1 {
		st.usedLockCount++
	}
}

// uncountLockIfUnused updates usedLockCount after one holder, waiter, lock delay or value was removed from l.
func (st *state) uncountLockIfUnused(l *lock) {
	if !l.isInUse() {
		st.usedLockCount--
	}
}

func (st *state) countUsedLocks() (used uint64) {
	for _, l := range cow.All(&st.locks) {
		if l.isInUse() {
			used++
		}
	}
	return used
}

// requestCount returns the number of grants, waiters and lock delays that count toward RequestsPerLock.
func (l *lock) requestCount() int {
	n := l.holders.len()
	if l.queue != nil {
		n += l.queue.directWaiterCount + cow.Len(&l.queue.lockDelays)
	}
	return n
}

// tokenFloorFor returns the last token of a grant that is incompatible with mode m.
func (l *lock) tokenFloorFor(m Mode) Token {
	floor := l.baseToken
	for i, last := range l.lastTokens.toArray() {
		if last > floor && !mode.Compatible(m, Mode(i+1)) {
			floor = last
		}
	}
	return floor
}

// highestToken returns the highest token recorded for this path.
func (l *lock) highestToken() Token {
	last := l.lastTokens.toArray()
	return max(l.baseToken, slices.Max(last[:]))
}

// findGrantByAnyToken looks up an owner's grant by token. Tokens from before a conversion also match, because the
// client may not have received the new token yet.
func (l *lock) findGrantByAnyToken(s *session, owner OwnerID, t Token) (*grant, bool) {
	g, found := l.holders.get(t)
	if !found {
		g, found = l.grantOfOwner(s, owner)
		if !found || g.extras().originalToken == 0 || t < g.extras().originalToken || t > g.token {
			return nil, false
		}
		testprobe.Reached(testprobe.EngineMatchedPreConversionToken)
	}
	return g, g.session == s.id && g.owner == owner
}

func (l *lock) grantOfOwner(s *session, owner OwnerID) (*grant, bool) {
	token, held := s.findOwnerToken(owner, l.path)
	if !held {
		return nil, false
	}
	return l.holders.get(token)
}

func (l *lock) exportGrant(g *grant) Grant {
	floor := g.floor
	t := g.extras()
	return Grant{
		Path: l.path, Session: g.session, Owner: g.owner, Mode: g.mode, Token: g.token, Floor: floor,
		HoldCount: g.holdCount, Permits: t.permits, GrantedPosition: g.position(), GrantedAt: g.grantedAt,
		Waiter: t.waiterID, ExpiresAt: t.expiresAt, FirstToken: t.originalToken,
		RevocationNumber: t.revocationNumber, Persistent: g.persistent,
	}
}

func (l *lock) info() LockInfo {
	info := l.infoWithoutHolders()
	info.Holders = make([]Grant, 0, l.holders.len())
	for g := range l.holders.all() {
		info.Holders = append(info.Holders, l.exportGrantWithSource(g))
	}
	return info
}

func (l *lock) infoWithoutHolders() LockInfo {
	info := LockInfo{Path: l.path, LastToken: l.highestToken(), Permits: l.totalPermits, Value: l.value}
	if l.queue != nil {
		info.Waiters = uint32(l.queue.directWaiterCount)
		for _, c := range cow.All(&l.queue.lockDelays) {
			info.LockDelays = append(info.LockDelays, c.LockDelay)
		}
	}
	return info
}

// ensureMutableLock returns a writable record for path, creating it if necessary. Ancestor records
// must be created first.
func (e *Engine) ensureMutableLock(path string) *lock {
	if l, found := e.findLock(path); found {
		return e.mutableLock(l)
	}
	return e.createLock(path)
}

// lastTokenByMode stores the most recent token issued in each lock mode. Most locks are only ever acquired
// exclusively, so they use a compact form with two tokens. One is for Exclusive, and the other is
// inherited from the parent lock and shared by the remaining write modes.
type lastTokenByMode struct {
	exclusiveToken, inheritedWriteToken Token
	// allModes holds all tokens, or is nil in the compact form. It is not shared between records.
	allModes *[mode.MaxMode]Token
}

func (t *lastTokenByMode) clone() lastTokenByMode {
	if t.allModes == nil {
		return *t
	}
	return lastTokenByMode{allModes: new(*t.allModes)}
}

func (t *lastTokenByMode) get(m Mode) Token {
	switch {
	case t.allModes != nil:
		return t.allModes[m-1]
	case m == Exclusive:
		return t.exclusiveToken
	case mode.Intent(m) == IntentExclusive:
		return t.inheritedWriteToken
	default:
		return 0
	}
}

// toArray returns the tokens indexed by mode minus one.
func (t *lastTokenByMode) toArray() (all [mode.MaxMode]Token) {
	if t.allModes != nil {
		return *t.allModes
	}
	for i := range all {
		all[i] = t.get(Mode(i + 1))
	}
	return all
}

func (t *lastTokenByMode) set(m Mode, token Token) {
	switch {
	case t.allModes != nil:
		t.allModes[m-1] = token
	case m == Exclusive:
		t.exclusiveToken = token
	default:
		all := t.toArray()
		all[m-1] = token
		t.setAll(all)
	}
}

func (t *lastTokenByMode) setAll(all [mode.MaxMode]Token) {
	if t.allModes == nil {
		t.exclusiveToken, t.inheritedWriteToken = all[Exclusive-1], all[IntentExclusive-1]
		if t.toArray() == all {
			return
		}
		t.allModes = new([mode.MaxMode]Token)
	}
	*t.allModes = all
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
	l.lastTokens.setAll([mode.MaxMode]Token{}) // reuse the token array
	*l = lock{lastTokens: l.lastTokens}
	if len(p.freeLocks) < maxRecycledRecords {
		p.freeLocks = append(p.freeLocks, l)
	}
}

// allocLease returns a lease record, which may be recycled. The caller must overwrite all of its fields.
func (p *recordPool) allocLease() *session {
	last := len(p.freeLeases) - 1
	if last < 0 {
		return &session{lease: new(leaseState)}
	}
	s := p.freeLeases[last]
	p.freeLeases = p.freeLeases[:last]
	return s
}

// recycleLease is like recycleLock for a lease.
func (p *recordPool) recycleLease(s *session) {
	if len(p.freeLeases) < maxRecycledRecords {
		p.freeLeases = append(p.freeLeases, s)
	}
}

// maxRecycledRecords is the size of each free list. It is roughly the number of records that a large entry frees.
const maxRecycledRecords = 256
