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

func (r OrphanedResource) compare(k OrphanedResource) int {
	return cmp.Or(strings.Compare(r.Path, k.Path), cmp.Compare(r.Kind, k.Kind), cmp.Compare(r.Token, k.Token))
}

func (e *Engine) addOrphan(l OrphanedResource, u *principalUsage) {
	cow.Insert(&e.orphanCreators, e.viewGeneration, l, u.Principal)
	e.digest.fingerprintSum += e.orphanFingerprint(l, u.Principal)
	e.byPrincipal[u.Principal] = u // dropUsageIfEmpty may have just removed it
	*u.orphanCounter(l.Kind)++
}

// removeOrphan deletes an orphan and returns the usage that it was charged to.
func (e *Engine) removeOrphan(l OrphanedResource) *principalUsage {
	u := e.orphanCreator(l)
	cow.Delete(&e.orphanCreators, e.viewGeneration, l)
	e.digest.fingerprintSum -= e.orphanFingerprint(l, u.Principal)
	*u.orphanCounter(l.Kind)--
	e.dropUsageIfEmpty(u)
	return u
}

// orphanCreator returns the usage that an orphan is charged to, or nil if it does not exist.
func (e *Engine) orphanCreator(l OrphanedResource) *principalUsage {
	if cow.Len(&e.orphanCreators) == 0 {
		return nil
	}
	principal, known := cow.Get(&e.orphanCreators, l)
	if !known {
		return nil
	}
	return e.byPrincipal[principal]
}

func (u *principalUsage) orphanCounter(k OrphanKind) *uint32 {
	switch k {
	case OrphanedValue:
		return &u.Values
	case OrphanedRules:
		return &u.Rules
	case OrphanedGrant, OrphanedDelay:
	}
	return &u.OrphanedLocks
}

func (e *Engine) orphanFingerprint(l OrphanedResource, principal string) uint64 {
	e.buffers.encodedBytes = appendOrphan(e.buffers.encodedBytes[:0], l, principal)
	return fingerprint.Of(hashSeedOrphan, e.buffers.encodedBytes)
}

func appendOrphan(dst []byte, l OrphanedResource, principal string) []byte {
	return newEncoder(dst).orphan(&l, &principal).data
}

func (x codec) orphan(l *OrphanedResource, principal *string) codec {
	x = x.string(&l.Path).byte((*byte)(&l.Kind)).token(&l.Token).string(principal)
	return x.failUnless(l.Kind >= OrphanedGrant && l.Kind <= OrphanedRules)
}

// Orphans yields the orphans at and below prefix with their principals, starting after the given orphan.
func (v *FilteredView) Orphans(prefix string, after OrphanedResource) iter.Seq2[OrphanedResource, string] {
	return func(yield func(OrphanedResource, string) bool) {
		for _, span := range v.permissions.ReadableSpans(prefix) {
			from := OrphanedResource{Path: span.From}
			if from.compare(after) < 0 {
				from = after
			}
			for l, principal := range cow.AllFrom(&v.view.orphanCreators, from) {
				if l.Path >= span.To {
					break
				}
				foreign := l.Kind != OrphanedRules && !v.view.Routes().ServesPath(l.Path)
				if l != after && !foreign && !yield(l, principal) {
					return
				}
			}
		}
	}
}

// Limiters yields the rate limiters at and below prefix with their creators, starting after the given one.
// It requires the admin permission on each path, because a key such as an email address can be guessed from its hash.
func (v *FilteredView) Limiters(prefix string, last LimiterID) iter.Seq2[LimiterID, string] {
	after := last.recordKey()
	return func(yield func(LimiterID, string) bool) {
		for _, span := range v.permissions.ReadableSpans(prefix) {
			from := RecordKey{Kind: RecordLimiter, Path: span.From}
			if from.compare(after) < 0 {
				from = after
			}
			for key, r := range cow.AllFrom(&v.view.keyedRecords, from) {
				if key.Kind != RecordLimiter || key.Path >= span.To {
					break
				}
				isVisible := v.permissions.Allows(authz.Admin, key.Path) && v.view.Routes().ServesPath(key.Path)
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

// orphanPersistentGrant detaches a persistent grant from its ended session. It returns false if the grant should
// end instead, because it is not persistent or is being revoked.
func (e *Engine) orphanPersistentGrant(s *session, path string, token Token, reason EndReason) bool {
	l, _ := e.findLock(path)
	if g, _ := l.holders.get(token); !g.persistent || g.extras().revocationNumber != 0 {
		return false
	}
	testprobe.Reached(testprobe.EngineGrantOutlivedSession)
	l = e.mutableLock(l)
	g, _ := l.holders.get(token)
	s.removeGrant(l, g)
	s.grantCount--
	s.usage.Grants--
	e.chargeUsage(s.usage, -lockFairShareWeight(path), -g.memoryBytes())
	e.addOrphan(OrphanedResource{path, OrphanedGrant, token}, s.usage)
	e.chargeUsage(s.usage, lockFairShareWeight(path), g.memoryBytes())
	s.lastGrantChange = e.emitEvent(Event{
		Kind: EventOrphaned, Path: path, Session: s.id, Owner: g.owner, Mode: g.mode, Token: token, Reason: reason, Client: s.client,
	})
	l.holders.updateGrant(e.viewGeneration, token, func(g *grant) { g.session, g.owner = 0, 0 })
	e.runStore.interruptRun(token)
	return true
}
