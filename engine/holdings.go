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
	byToken cow.Tree[Token, string]
	byOwner cow.Tree[ownKey, Token]
	waits   cow.Tree[WaiterID, *waiter]
	asking  cow.Tree[OwnerID, *waiter]
	asked   cow.Tree[uint64, *waiter]
	// waitsByPath counts the waiters for each requested lock.
	waitsByPath cow.Tree[string, int]
	// revocations maps pending revocation numbers to grant tokens.
	revocations cow.Tree[uint64, Token]
}

// addGrant indexes a grant. s must be writable.
func (s *session) addGrant(l *lock, g *grant) {
	key := ownKey{g.owner, mode.Intent(g.mode), l.path}
	if s.lease != nil && s.own == &emptySessionIndex && s.inlineToken == 0 && g.owner == leaseOwner && l.path == s.lease.path {
		s.inlineToken, s.inlineIntent = g.token, key.intent
		s.lease.path = l.path // reuse the lock's copy of the string to save memory
	} else {
		s.growing().insert(s.generation, key, g.token)
	}
	if g.terms().revocation != 0 {
		cow.Insert(&s.growing().revocations, s.generation, g.terms().revocation, g.token)
	}
}

func (p *sessionIndex) insert(generation uint64, key ownKey, token Token) {
	cow.Insert(&p.byToken, generation, token, key.path)
	cow.Insert(&p.byOwner, generation, key, token)
}

// removeGrant undoes addGrant.
func (s *session) removeGrant(l *lock, g *grant) {
	if s.inlineToken == g.token {
		s.inlineToken = 0
		return
	}
	cow.Delete(&s.own.byToken, s.generation, g.token)
	cow.Delete(&s.own.byOwner, s.generation, ownKey{g.owner, mode.Intent(g.mode), l.path})
	if g.terms().revocation != 0 {
		cow.Delete(&s.own.revocations, s.generation, g.terms().revocation)
	}
}

func (s *session) inlineKey() ownKey { return ownKey{leaseOwner, s.inlineIntent, s.lease.path} }

// grantsFrom yields the tokens and paths of the grants in token order, starting at first.
func (s *session) grantsFrom(first Token) iter.Seq2[Token, string] {
	return func(yield func(Token, string) bool) {
		if s.inlineToken == 0 {
			cow.From(&s.own.byToken, first)(yield)
		} else if s.inlineToken >= first {
			yield(s.inlineToken, s.lease.path)
		}
	}
}

// ownedFrom yields the keys and tokens of the grants in key order, starting at first.
func (s *session) ownedFrom(first ownKey) iter.Seq2[ownKey, Token] {
	return func(yield func(ownKey, Token) bool) {
		if s.inlineToken == 0 {
			cow.From(&s.own.byOwner, first)(yield)
		} else if s.inlineKey().compare(first) >= 0 {
			yield(s.inlineKey(), s.inlineToken)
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

// grantPath returns the path of the session's grant with the given token.
func (s *session) grantPath(token Token) (string, bool) {
	if s.inlineToken != 0 && s.inlineToken == token {
		return s.lease.path, true
	}
	return cow.Get(&s.own.byToken, token)
}

// ownKey orders grants by owner, intent and path, which supports both point lookups and subtree counts.
type ownKey struct {
	owner OwnerID
	// intent is the grant's intent mode on ancestor locks.
	intent Mode
	path   string
}

func (k ownKey) compare(l ownKey) int {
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

// growing returns the session's indexes for insertion, allocating them if necessary. s must be writable.
func (s *session) growing() *sessionIndex {
	if s.own == &emptySessionIndex {
		s.own = newSessionIndex()
	}
	if s.inlineToken != 0 {
		s.own.insert(s.generation, s.inlineKey(), s.inlineToken)
		s.inlineToken = 0
	}
	return s.own
}

func newSessionIndex() *sessionIndex {
	return &sessionIndex{
		byToken:     cow.New[Token, string](cmp.Compare[Token]),
		byOwner:     cow.New[ownKey, Token](ownKey.compare),
		waits:       cow.New[WaiterID, *waiter](cmp.Compare[WaiterID]),
		asking:      cow.New[OwnerID, *waiter](cmp.Compare[OwnerID]),
		asked:       cow.New[uint64, *waiter](cmp.Compare[uint64]),
		waitsByPath: cow.New[string, int](strings.Compare),
		revocations: cow.New[uint64, Token](cmp.Compare[uint64]),
	}
}

// holds returns the token of an owner's grant on a lock.
func (s *session) holds(owner OwnerID, path string) (Token, bool) {
	if s.grants == 0 {
		return 0, false
	}
	if s.inlineToken != 0 && owner == leaseOwner && path == s.lease.path {
		return s.inlineToken, true
	}
	if token, held := cow.Get(&s.own.byOwner, ownKey{owner, IntentExclusive, path}); held {
		return token, true
	}
	return cow.Get(&s.own.byOwner, ownKey{owner, IntentShared, path})
}

// asks reports whether an owner has a waiting request.
func (s *session) asks(owner OwnerID) bool {
	if s.waiters == 0 {
		return false
	}
	_, asks := cow.Get(&s.own.asking, owner)
	return asks
}

// countWaiter adds delta to the waiter count of each lock that w requests. s must be writable.
func (s *session) countWaiter(w *waiter, delta int) {
	for i := range w.requested {
		path := w.requested[i].Path
		switch n, found := cow.Get(&s.own.waitsByPath, path); {
		case !found:
			cow.Insert(&s.own.waitsByPath, s.generation, path, delta)
		case n+delta == 0:
			cow.Delete(&s.own.waitsByPath, s.generation, path)
		default:
			cow.Replace(&s.own.waitsByPath, s.generation, path, n+delta)
		}
	}
}

// mostWaitersOn returns the largest number of waiters that the session has on any of the given locks.
func (s *session) mostWaitersOn(requested []LockRequest) (most int) {
	if s.waiters == 0 {
		return 0
	}
	for i := range requested {
		n, _ := cow.Get(&s.own.waitsByPath, requested[i].Path)
		most = max(most, n)
	}
	return most
}

// holdsBehind reports whether owner holds a lock in the same namespace that sorts after path.
func (s *session) holdsBehind(owner OwnerID, path string) bool {
	if s.inlineToken != 0 {
		return owner == leaseOwner && s.lease.path > path && lockpath.Namespace(s.lease.path) == lockpath.Namespace(path)
	}
	for _, intent := range [...]Mode{IntentShared, IntentExclusive} {
		_, end := lockpath.DescendantRange(lockpath.Namespace(path))
		k, _, found := cow.Before(&s.own.byOwner, ownKey{owner, intent, end})
		if found && k.owner == owner && k.intent == intent && k.path > path && lockpath.Namespace(k.path) == lockpath.Namespace(path) {
			return true
		}
	}
	return false
}

// holdsAnything reports whether an owner holds any lock.
func (s *session) holdsAnything(owner OwnerID) bool {
	if s.grants == 0 {
		return false
	}
	for k := range s.ownedFrom(ownKey{owner: owner}) {
		return k.owner == owner
	}
	return false
}

// holdsAny reports whether owner holds the lock at path in any mode.
func (s *session) holdsAny(owner OwnerID, path string) bool {
	_, held := s.holds(owner, path)
	return held
}

// below counts the owner's grants under path that have the given intent mode.
func (s *session) below(owner OwnerID, intent Mode, path string) uint32 {
	start, end := lockpath.DescendantRange(path)
	from, to := ownKey{owner, intent, start}, ownKey{owner, intent, end}
	if s.inlineToken != 0 && s.inlineKey().compare(from) >= 0 && s.inlineKey().compare(to) < 0 {
		return 1
	}
	return uint32(cow.Rank(&s.own.byOwner, to) - cow.Rank(&s.own.byOwner, from))
}
