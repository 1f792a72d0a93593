package engine

import (
	"cmp"
	"iter"
	"strings"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

// sessionIndex indexes a session's grants by token and owner, and its waiters by ID, owner and sequence number.
//
// Most leases hold one lock and never wait, so their grant is indexed inline in the session record, which saves
// a third of their memory. Always look up grants through the methods in this file, which handle both layouts.
type sessionIndex struct {
	pathsByToken       cow.Tree[Token, string]
	tokensByOwner      cow.Tree[ownerGrantKey, Token]
	waitersByID        cow.Tree[WaiterID, *waiter]
	waitersByOwner     cow.Tree[OwnerID, *waiter]
	waitersBySequence  cow.Tree[uint64, *waiter]
	waiterCountByPath  cow.Tree[string, int]
	tokensByRevocation cow.Tree[uint64, Token]
}

// addGrant indexes a grant. s must be writable.
func (s *session) addGrant(l *lock, g *grant) {
	key := ownerGrantKey{g.owner, mode.Intent(g.mode), l.path}
	if s.lease != nil && s.index == &emptySessionIndex && s.inlineGrantToken == 0 && g.owner == leaseOwner && l.path == s.lease.path {
		s.inlineGrantToken, s.inlineGrantIntent = g.token, key.intent
		s.lease.path = l.path // reuse the lock's copy of the string to save memory
	} else {
		s.mutableIndex().insertGrant(s.generation, key, g.token)
	}
	if g.extras().revocationNumber != 0 {
		cow.Insert(&s.mutableIndex().tokensByRevocation, s.generation, g.extras().revocationNumber, g.token)
	}
}

func (i *sessionIndex) insertGrant(generation uint64, key ownerGrantKey, token Token) {
	cow.Insert(&i.pathsByToken, generation, token, key.path)
	cow.Insert(&i.tokensByOwner, generation, key, token)
}

// removeGrant undoes addGrant.
func (s *session) removeGrant(l *lock, g *grant) {
	if s.inlineGrantToken == g.token {
		s.inlineGrantToken = 0
		return
	}
	cow.Delete(&s.index.pathsByToken, s.generation, g.token)
	cow.Delete(&s.index.tokensByOwner, s.generation, ownerGrantKey{g.owner, mode.Intent(g.mode), l.path})
	if g.extras().revocationNumber != 0 {
		cow.Delete(&s.index.tokensByRevocation, s.generation, g.extras().revocationNumber)
	}
}

func (s *session) inlineGrantKey() ownerGrantKey {
	return ownerGrantKey{leaseOwner, s.inlineGrantIntent, s.lease.path}
}

// grantsFrom yields the tokens and paths of the grants in token order, starting at first.
func (s *session) grantsFrom(first Token) iter.Seq2[Token, string] {
	return func(yield func(Token, string) bool) {
		if s.inlineGrantToken == 0 {
			cow.AllFrom(&s.index.pathsByToken, first)(yield)
		} else if s.inlineGrantToken >= first {
			yield(s.inlineGrantToken, s.lease.path)
		}
	}
}

// ownerGrantsFrom yields the keys and tokens of the grants in key order, starting at first.
func (s *session) ownerGrantsFrom(first ownerGrantKey) iter.Seq2[ownerGrantKey, Token] {
	return func(yield func(ownerGrantKey, Token) bool) {
		if s.inlineGrantToken == 0 {
			cow.AllFrom(&s.index.tokensByOwner, first)(yield)
		} else if s.inlineGrantKey().compare(first) >= 0 {
			yield(s.inlineGrantKey(), s.inlineGrantToken)
		}
	}
}

// firstGrant returns the lowest token and its path, or zero values if the session holds nothing.
func (s *session) firstGrant() (Token, string) {
	for token, path := range s.grantsFrom(0) {
		return token, path
	}
	return 0, ""
}

func (s *session) grantPath(token Token) (string, bool) {
	if s.inlineGrantToken != 0 && s.inlineGrantToken == token {
		return s.lease.path, true
	}
	return cow.Get(&s.index.pathsByToken, token)
}

type ownerGrantKey struct {
	owner OwnerID
	// intent is the grant's intent mode on ancestor locks.
	intent Mode
	path   string
}

func (k ownerGrantKey) compare(l ownerGrantKey) int {
	if c := cmp.Compare(k.owner, l.owner); c != 0 {
		return c
	}
	if c := cmp.Compare(k.intent, l.intent); c != 0 {
		return c
	}
	return strings.Compare(k.path, l.path)
}

// emptySessionIndex is a shared, read-only placeholder for sessions that have not allocated their indexes.
var emptySessionIndex sessionIndex

// mutableIndex returns the session's indexes for insertion, allocating them if necessary. s must be writable.
func (s *session) mutableIndex() *sessionIndex {
	if s.index == &emptySessionIndex {
		s.index = newSessionIndex()
	}
	if s.inlineGrantToken != 0 {
		s.index.insertGrant(s.generation, s.inlineGrantKey(), s.inlineGrantToken)
		s.inlineGrantToken = 0
	}
	return s.index
}

func newSessionIndex() *sessionIndex {
	return &sessionIndex{
		pathsByToken:       cow.New[Token, string](cmp.Compare[Token]),
		tokensByOwner:      cow.New[ownerGrantKey, Token](ownerGrantKey.compare),
		waitersByID:        cow.New[WaiterID, *waiter](cmp.Compare[WaiterID]),
		waitersByOwner:     cow.New[OwnerID, *waiter](cmp.Compare[OwnerID]),
		waitersBySequence:  cow.New[uint64, *waiter](cmp.Compare[uint64]),
		waiterCountByPath:  cow.New[string, int](strings.Compare),
		tokensByRevocation: cow.New[uint64, Token](cmp.Compare[uint64]),
	}
}

func (s *session) findOwnerToken(owner OwnerID, path string) (Token, bool) {
	if s.grantCount == 0 {
		return 0, false
	}
	if s.inlineGrantToken != 0 && owner == leaseOwner && path == s.lease.path {
		return s.inlineGrantToken, true
	}
	if token, held := cow.Get(&s.index.tokensByOwner, ownerGrantKey{owner, IntentExclusive, path}); held {
		return token, true
	}
	return cow.Get(&s.index.tokensByOwner, ownerGrantKey{owner, IntentShared, path})
}

func (s *session) isOwnerWaiting(owner OwnerID) bool {
	if s.waiterCount == 0 {
		return false
	}
	_, isWaiting := cow.Get(&s.index.waitersByOwner, owner)
	return isWaiting
}

// adjustWaiterCounts adds delta to the waiter count of each lock that w requests. s must be writable.
func (s *session) adjustWaiterCounts(w *waiter, delta int) {
	for i := range w.requestedLocks {
		path := w.requestedLocks[i].Path
		switch n, found := cow.Get(&s.index.waiterCountByPath, path); {
		case !found:
			cow.Insert(&s.index.waiterCountByPath, s.generation, path, delta)
		case n+delta == 0:
			cow.Delete(&s.index.waiterCountByPath, s.generation, path)
		default:
			cow.Replace(&s.index.waiterCountByPath, s.generation, path, n+delta)
		}
	}
}

// maxWaitersPerLock returns the largest number of waiters that the session has on any of the given locks.
func (s *session) maxWaitersPerLock(requested []LockRequest) (most int) {
	if s.waiterCount == 0 {
		return 0
	}
	for i := range requested {
		n, _ := cow.Get(&s.index.waiterCountByPath, requested[i].Path)
		most = max(most, n)
	}
	return most
}

// holdsLockOrderedAfter reports whether owner holds a lock in the same namespace that sorts after path.
func (s *session) holdsLockOrderedAfter(owner OwnerID, path string) bool {
	if s.inlineGrantToken != 0 {
		return owner == leaseOwner && s.lease.path > path && lockpath.Namespace(s.lease.path) == lockpath.Namespace(path)
	}
	for _, intent := range [...]Mode{IntentShared, IntentExclusive} {
		_, end := lockpath.DescendantRange(lockpath.Namespace(path))
		k, _, found := cow.LastBefore(&s.index.tokensByOwner, ownerGrantKey{owner, intent, end})
		if found && k.owner == owner && k.intent == intent && k.path > path && lockpath.Namespace(k.path) == lockpath.Namespace(path) {
			return true
		}
	}
	return false
}

func (s *session) ownerHoldsAnyLock(owner OwnerID) bool {
	if s.grantCount == 0 {
		return false
	}
	for k := range s.ownerGrantsFrom(ownerGrantKey{owner: owner}) {
		return k.owner == owner
	}
	return false
}

func (s *session) ownerHoldsLock(owner OwnerID, path string) bool {
	_, held := s.findOwnerToken(owner, path)
	return held
}

// countGrantsBelow counts the owner's grants under path that have the given intent mode.
func (s *session) countGrantsBelow(owner OwnerID, intent Mode, path string) uint32 {
	start, end := lockpath.DescendantRange(path)
	from, to := ownerGrantKey{owner, intent, start}, ownerGrantKey{owner, intent, end}
	if s.inlineGrantToken != 0 && s.inlineGrantKey().compare(from) >= 0 && s.inlineGrantKey().compare(to) < 0 {
		return 1
	}
	return uint32(cow.CountBefore(&s.index.tokensByOwner, to) - cow.CountBefore(&s.index.tokensByOwner, from))
}
