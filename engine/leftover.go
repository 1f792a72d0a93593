package engine

import (
	"cmp"
	"iter"
	"strings"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
	"lockstep/internal/testprobe"
)

// OrphanedResource is a resource that can outlive the session that created it. It remains charged to that
// session's principal until it is deleted, so clients cannot bypass their limits by closing sessions.
type OrphanedResource struct {
	Path string
	Kind OrphanKind
	// Token identifies a persistent grant, or the grant that triggered a lock delay. It is 0 for other kinds.
	Token Token
}

// OrphanKind is the type of an OrphanedResource. The values are part of the snapshot format.
type OrphanKind uint8

// Kinds of orphaned resources.
const (
	OrphanedGrant OrphanKind = 1
	OrphanedDelay OrphanKind = 2
	OrphanedValue OrphanKind = 3
	OrphanedRules OrphanKind = 4
)

func (l OrphanedResource) compare(k OrphanedResource) int {
	return cmp.Or(strings.Compare(l.Path, k.Path), cmp.Compare(l.Kind, k.Kind), cmp.Compare(l.Token, k.Token))
}

// addLeftover records a leftover and charges it to u.
func (e *Engine) addLeftover(l OrphanedResource, u *user) {
	cow.Insert(&e.left, e.generation, l, u.Principal)
	e.digest.sum += e.sumOf(l, u.Principal)
	e.users[u.Principal] = u // forgetUser may have just removed it
	*u.counterOf(l.Kind)++
}

// removeLeftover deletes a leftover and returns the user that it was charged to.
func (e *Engine) removeLeftover(l OrphanedResource) *user {
	u := e.creatorOf(l)
	cow.Delete(&e.left, e.generation, l)
	e.digest.sum -= e.sumOf(l, u.Principal)
	*u.counterOf(l.Kind)--
	e.forgetUser(u)
	return u
}

// creatorOf returns the user that a leftover is charged to, or nil if it does not exist.
func (e *Engine) creatorOf(l OrphanedResource) *user {
	if cow.Len(&e.left) == 0 {
		return nil
	}
	principal, known := cow.Get(&e.left, l)
	if !known {
		return nil
	}
	return e.users[principal]
}

func (u *user) counterOf(k OrphanKind) *uint32 {
	switch k {
	case OrphanedValue:
		return &u.Values
	case OrphanedRules:
		return &u.Rules
	case OrphanedGrant, OrphanedDelay:
	}
	return &u.OrphanedLocks
}

func (e *Engine) sumOf(l OrphanedResource, principal string) uint64 {
	e.buffers.encoded = appendLeftover(e.buffers.encoded[:0], l, principal)
	return fingerprint.Of(seedLeft, e.buffers.encoded)
}

func appendLeftover(dst []byte, l OrphanedResource, principal string) []byte {
	return writer(dst).left(&l, &principal).data
}

func (x codec) left(l *OrphanedResource, principal *string) codec {
	x = x.string(&l.Path).byte((*byte)(&l.Kind)).token(&l.Token).string(principal)
	return x.must(l.Kind >= OrphanedGrant && l.Kind <= OrphanedRules)
}

// Orphans yields the leftovers at and below prefix with their principals, starting after the given leftover.
func (s *FilteredView) Orphans(prefix string, after OrphanedResource) iter.Seq2[OrphanedResource, string] {
	return func(yield func(OrphanedResource, string) bool) {
		for _, span := range s.of.Readable(prefix) {
			from := OrphanedResource{Path: span.From}
			if from.compare(after) < 0 {
				from = after
			}
			for l, principal := range cow.From(&s.view.left, from) {
				if l.Path >= span.To {
					break
				}
				foreign := l.Kind != OrphanedRules && !s.view.Routes().Serves(l.Path)
				if l != after && !foreign && !yield(l, principal) {
					return
				}
			}
		}
	}
}

// Limiters yields the rate limiters at and below prefix with their creators, starting after the given one.
// It requires the admin permission on each path, because a key such as an email address can be guessed from its hash.
func (s *FilteredView) Limiters(prefix string, last LimiterID) iter.Seq2[LimiterID, string] {
	after := last.recordKey()
	return func(yield func(LimiterID, string) bool) {
		for _, span := range s.of.Readable(prefix) {
			from := RecordKey{Kind: RecordLimiter, Path: span.From}
			if from.compare(after) < 0 {
				from = after
			}
			for key, r := range cow.From(&s.view.records, from) {
				if key.Kind != RecordLimiter || key.Path >= span.To {
					break
				}
				isVisible := s.of.May(authz.Admin, key.Path) && s.view.Routes().Serves(key.Path)
				if key != after && isVisible && !yield(key.limiterID(), r.principal) {
					return
				}
			}
		}
	}
}

// A persistent grant outlives its session, which is useful when a failed job needs manual inspection
// before other work can continue. Once the session ends, the grant keeps its token but has no owner.
// It lasts until its hold expires or it is revoked by an operator or by the original principal.

// leaveBehind detaches a persistent grant from its ended session. It returns false if the grant should
// end instead, because it is not persistent or is being revoked.
func (e *Engine) leaveBehind(s *session, path string, token Token, reason EndReason) bool {
	l, _ := e.findLock(path)
	if g, _ := l.holders.get(token); !g.persistent || g.terms().revocation != 0 {
		return false
	}
	testprobe.Reached(testprobe.EngineLeftAGrantBehind)
	l = e.touchLock(l)
	g, _ := l.holders.get(token)
	s.removeGrant(l, g)
	s.grants--
	s.user.Grants--
	e.charge(s.user, -shareOf(path), -g.memory())
	e.addLeftover(OrphanedResource{path, OrphanedGrant, token}, s.user)
	e.charge(s.user, shareOf(path), g.memory())
	s.grantsChanged = e.emit(Event{
		Kind: EventOrphaned, Path: path, Session: s.id, Owner: g.owner, Mode: g.mode, Token: token, Reason: reason, Client: s.client,
	})
	l.holders.change(e.generation, token, func(g *grant) { g.session, g.owner = 0, 0 })
	e.runRecords.interruptRun(token)
	return true
}
