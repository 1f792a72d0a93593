package engine

import (
	"cmp"
	"iter"
	"time"

	"lockstep/engine/cow"
)

// holderSet stores a lock's grants by token. Most locks have a single holder, which is stored inline.
// Multiple grants are stored in a tree so that updates do not copy them all.
type holderSet struct {
	// inlineGrant stores the grant inline if there is just one. Its token is 0 if the lock has no holders or
	// the tree is used instead.
	inlineGrant grant
	// tree is allocated when the lock first has two holders. It is not shared between records.
	tree *grantTree
}

type grantTree struct {
	cow.Tree[Token, *grant]
	fingerprintSum uint64
}

// fingerprintSum returns the sum of the grants' fingerprints, in constant time.
func (h *holderSet) fingerprintSum() (sum uint64) {
	if h.tree != nil {
		sum = h.tree.fingerprintSum
	}
	if h.inlineGrant.token != 0 {
		sum += h.inlineGrant.fingerprint()
	}
	return sum
}

func (h *holderSet) clone() holderSet {
	if h.tree == nil {
		return *h
	}
	return holderSet{h.inlineGrant, new(*h.tree)}
}

func (h *holderSet) len() int {
	if h.inlineGrant.token != 0 {
		return 1
	}
	if h.tree == nil {
		return 0
	}
	return cow.Len(&h.tree.Tree)
}

// get looks up a grant by token. The result is read-only. Use updateGrant to modify it.
func (h *holderSet) get(t Token) (*grant, bool) {
	if h.inlineGrant.token != 0 {
		return &h.inlineGrant, h.inlineGrant.token == t
	}
	if h.tree == nil {
		return nil, false
	}
	return cow.Get(&h.tree.Tree, t)
}

// all yields the grants in token order. The caller must not modify them.
func (h *holderSet) all() iter.Seq[*grant] {
	return func(yield func(*grant) bool) {
		if h.inlineGrant.token != 0 {
			yield(&h.inlineGrant)
			return
		}
		if h.tree == nil {
			return
		}
		for _, g := range cow.All(&h.tree.Tree) {
			if !yield(g) {
				return
			}
		}
	}
}

// updateGrant applies edit to a grant and returns the result, invalidating earlier pointers to that grant.
// The lock record must be writable.
func (h *holderSet) updateGrant(generation uint64, t Token, edit func(*grant)) *grant {
	if h.inlineGrant.token == t {
		edit(&h.inlineGrant)
		return &h.inlineGrant
	}
	old, _ := cow.Get(&h.tree.Tree, t)
	g := new(*old)
	edit(g)
	cow.Replace(&h.tree.Tree, generation, t, g)
	h.tree.fingerprintSum += g.fingerprint() - old.fingerprint()
	return g
}

// add inserts a grant. The lock record must be writable.
func (h *holderSet) add(generation uint64, g grant) {
	if h.len() == 0 {
		h.inlineGrant = g
		return
	}
	if h.inlineGrant.token != 0 {
		first := h.inlineGrant
		h.tree = &grantTree{cow.New[Token, *grant](cmp.Compare[Token]), h.fingerprintSum()}
		cow.Insert(&h.tree.Tree, generation, first.token, &first)
		h.inlineGrant = grant{}
	}
	another := g // copy so that g does not escape to the heap on the fast path
	cow.Insert(&h.tree.Tree, generation, g.token, &another)
	h.tree.fingerprintSum += another.fingerprint()
}

// remove deletes a grant. The lock record must be writable.
func (h *holderSet) remove(generation uint64, t Token) {
	if h.inlineGrant.token == t {
		h.inlineGrant = grant{}
		return
	}
	g, _ := cow.Get(&h.tree.Tree, t)
	h.tree.fingerprintSum -= g.fingerprint()
	cow.Delete(&h.tree.Tree, generation, t)
}

type grantExtras struct {
	waiterID  WaiterID
	expiresAt LogTime
	lockDelay time.Duration
	// originalToken is the grant's original token, or 0 if it was never converted.
	originalToken Token
	// revocationNumber identifies the pending revocation, or is 0 if the grant is not being revoked.
	revocationNumber uint64
	permits          uint32
	source           *Source
}

func (g *grant) extras() grantExtras {
	if g.optionalExtras == nil {
		return grantExtras{}
	}
	return *g.optionalExtras
}

// setExtras replaces the extras with a new copy, because the old value may be shared with views.
func (g *grant) setExtras(t grantExtras) {
	g.optionalExtras = nil
	if t != (grantExtras{}) {
		g.optionalExtras = new(grantExtras)
		*g.optionalExtras = t
	}
}

// updateExtras applies change to a copy of the extras and stores the result.
func (g *grant) updateExtras(change func(*grantExtras)) {
	t := g.extras()
	change(&t)
	g.setExtras(t)
}
