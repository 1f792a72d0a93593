package engine

import (
	"cmp"
	"iter"
	"time"

	"lockstep/engine/cow"
)

// holders stores a lock's grants by token. Most locks have a single holder, which is stored inline.
// Multiple grants are stored in a tree so that updates do not copy them all.
type holders struct {
	// only stores the grant inline if there is just one. Its token is 0 if the lock has no holders or
	// the tree is used instead.
	only grant
	// tree is allocated when the lock first has two holders. It is not shared between records.
	tree *grantTree
}

type grantTree struct {
	cow.Tree[Token, *grant]
	// sum is the sum of the grants' fingerprints.
	sum uint64
}

// sum returns the sum of the grants' fingerprints, in constant time.
func (h *holders) sum() (sum uint64) {
	if h.tree != nil {
		sum = h.tree.sum
	}
	if h.only.token != 0 {
		sum += h.only.fingerprint()
	}
	return sum
}

func (h *holders) clone() holders {
	if h.tree == nil {
		return *h
	}
	return holders{h.only, new(*h.tree)}
}

func (h *holders) len() int {
	if h.only.token != 0 {
		return 1
	}
	if h.tree == nil {
		return 0
	}
	return cow.Len(&h.tree.Tree)
}

// get looks up a grant by token. The result is read-only. Use change to modify it.
func (h *holders) get(t Token) (*grant, bool) {
	if h.only.token != 0 {
		return &h.only, h.only.token == t
	}
	if h.tree == nil {
		return nil, false
	}
	return cow.Get(&h.tree.Tree, t)
}

// all yields the grants in token order. The caller must not modify them.
func (h *holders) all() iter.Seq[*grant] {
	return func(yield func(*grant) bool) {
		if h.only.token != 0 {
			yield(&h.only)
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

// change applies edit to a grant and returns the result, invalidating earlier pointers to that grant.
// The lock record must be writable.
func (h *holders) change(generation uint64, t Token, edit func(*grant)) *grant {
	if h.only.token == t {
		edit(&h.only)
		return &h.only
	}
	old, _ := cow.Get(&h.tree.Tree, t)
	g := new(*old)
	edit(g)
	cow.Replace(&h.tree.Tree, generation, t, g)
	h.tree.sum += g.fingerprint() - old.fingerprint()
	return g
}

// add inserts a grant. The lock record must be writable.
func (h *holders) add(generation uint64, g grant) {
	if h.len() == 0 {
		h.only = g
		return
	}
	if h.only.token != 0 {
		first := h.only
		h.tree = &grantTree{cow.New[Token, *grant](cmp.Compare[Token]), h.sum()}
		cow.Insert(&h.tree.Tree, generation, first.token, &first)
		h.only = grant{}
	}
	another := g // copy so that g does not escape to the heap on the fast path
	cow.Insert(&h.tree.Tree, generation, g.token, &another)
	h.tree.sum += another.fingerprint()
}

// remove deletes a grant. The lock record must be writable.
func (h *holders) remove(generation uint64, t Token) {
	if h.only.token == t {
		h.only = grant{}
		return
	}
	g, _ := cow.Get(&h.tree.Tree, t)
	h.tree.sum -= g.fingerprint()
	cow.Delete(&h.tree.Tree, generation, t)
}

// terms holds the rarely used fields of a grant.
type terms struct {
	waiter WaiterID
	until  LogTime
	delay  time.Duration
	// first is the grant's original token, or 0 if it was never converted.
	first Token
	// revocation identifies the pending revocation, or is 0 if the grant is not being revoked.
	revocation uint64
	permits    uint32
	source     *Source
}

func (g *grant) terms() terms {
	if g.rare == nil {
		return terms{}
	}
	return *g.rare
}

// setTerms replaces the terms with a new copy, because the old value may be shared with views.
func (g *grant) setTerms(t terms) {
	g.rare = nil
	if t != (terms{}) {
		g.rare = new(terms)
		*g.rare = t
	}
}

// amend applies change to a copy of the terms and stores the result.
func (g *grant) amend(change func(*terms)) {
	t := g.terms()
	change(&t)
	g.setTerms(t)
}
