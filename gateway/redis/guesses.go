package redis

import (
	"hash/maphash"
	"sync/atomic"
)

// maxGuessed bounds the bytes of a value that guesses keeps.
const maxGuessed = 512

// guesses remembers some of the keys that the leader has reported. A right guess saves a round trip, and a wrong one costs no more than
// none. A principal gets only what was reported to itself, because the time that a script takes could tell it a value.
type guesses struct {
	seed  maphash.Seed
	slots [1 << 14]atomic.Pointer[guess]
}

type guess struct {
	principal, path string
	state
}

func (g *guesses) slot(principal, path string) *atomic.Pointer[guess] {
	return &g.slots[(maphash.String(g.seed, principal)+maphash.String(g.seed, path))%uint64(len(g.slots))]
}

func (g *guesses) of(principal, path string) state {
	if last := g.slot(principal, path).Load(); last != nil && last.principal == principal && last.path == path {
		return last.state
	}
	return state{}
}

// note remembers the answer to a request that has expected a token. The answers to a release and to its successor come in any order.
func (g *guesses) note(principal, path string, s state, expected uint64) {
	slot := g.slot(principal, path)
	last := slot.Load()
	same := last != nil && last.principal == principal && last.path == path
	switch {
	case same && (last.state == s || last.token > max(s.token, expected)):
	case s.token != 0 && len(s.data) <= maxGuessed:
		slot.Store(&guess{principal, path, s})
	case same:
		slot.CompareAndSwap(last, nil)
	}
}
