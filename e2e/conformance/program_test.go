//go:build unix

package conformance

import (
	"math/rand/v2"
	"strings"
	"time"
)

// step is a lock call in a random program, together with the calls made while it holds the lock.
type step struct {
	op, mode string
	paths    []string
	// wait is the wait option, or empty for no limit.
	wait                string
	reentrant, blocking bool
	// If ambient is set, the call runs in its parent's context but is not nested under the parent's lock.
	ambient bool
	// cancelAfter, unless zero, cancels the call after this time.
	cancelAfter time.Duration
	work        time.Duration
	// If revoke is set, an operator revokes the grant.
	revoke bool

	children []step
	// If concurrent is set, the nested calls run concurrently. If releaseEarly is set, the lock is
	// released without waiting for them.
	concurrent, releaseEarly bool
}

// worker makes top-level calls one after another.
type worker struct {
	// If faulty is set, the worker uses the client that is subject to fault injection.
	faulty bool
	steps  []step
}

// generator generates programs on a few overlapping paths, so that most calls contend.
type generator struct {
	*rand.Rand
	root string
	// stuckFor is the duration of a critical section that simulates a stuck application.
	stuckFor time.Duration
}

func (g generator) oneIn(n int) bool                   { return g.IntN(n) == 0 }
func (g generator) pick(from ...string) string         { return from[g.IntN(len(from))] }
func (g generator) upTo(d time.Duration) time.Duration { return 1 + time.Duration(g.Int64N(int64(d))) }

func (g generator) workers() []worker {
	workers := make([]worker, 2+g.IntN(3))
	for i := range workers {
		workers[i].faulty = !g.oneIn(3)
		for range 1 + g.IntN(2) {
			workers[i].steps = append(workers[i].steps, g.step(0, g.oneIn(4)))
		}
	}
	return workers
}

func (g generator) leaf() step {
	return step{
		op: "lock", paths: []string{g.root + g.pick("/a", "/a", "/a/x", "/a/x/y", "/a/z", "/b", "/b/x", "/c")},
		mode: g.pick("", "", "shared"), wait: g.pick("", "", "", "", "wait=0", "wait=0.1"),
		reentrant: g.oneIn(2), work: g.upTo(100 * time.Millisecond),
	}
}

// step generates a tree of nested calls. If blocking is set, it only generates calls that a single
// thread can make from nested blocks.
func (g generator) step(depth int, blocking bool) step {
	const maxDepth = 3
	s := g.leaf()
	s.blocking, s.revoke = blocking, g.oneIn(25)
	switch {
	case g.oneIn(10):
		s.paths, s.mode = []string{g.root + "/pool"}, "permits=2 total_permits=3" // so any two holders conflict
	case depth > 0 && g.oneIn(8):
		s.paths = []string{g.root + g.pick("/a", "/a/x"), g.root + g.pick("/b/x", "/c")}
	}
	if g.oneIn(30) || (s.revoke && g.oneIn(2)) {
		s.work = g.stuckFor
	}
	if !blocking {
		s.op, s.concurrent, s.releaseEarly = g.pick("lock", "acquire"), g.oneIn(3), g.oneIn(6)
		if g.oneIn(5) {
			s.cancelAfter = g.upTo(g.upTo(100 * time.Millisecond))
		}
	}
	for range g.IntN(min(3, 1+maxDepth-depth)) {
		s.children = append(s.children, g.step(depth+1, blocking))
	}
	if !blocking && !s.releaseEarly && g.oneIn(4) {
		// The server does not know that the parent is waiting for this call, so set a wait limit to avoid
		// an undetected deadlock.
		independent := g.leaf()
		independent.ambient, independent.wait = true, "wait=0"
		s.children = append(s.children, independent)
	}
	return s
}

func (s step) request(parent *section) string {
	words := append([]string{s.op, s.mode, s.wait}, s.paths...)
	if s.reentrant {
		words = append(words, "reentrant")
	}
	if s.blocking {
		words = append(words, "blocking")
	}
	if s.ambient {
		words = append(words, "context="+parent.call.String())
	} else if parent != nil {
		words = append(words, "within="+parent.call.String())
	}
	return strings.Join(words, " ")
}

func (s step) conflicts(other step) bool {
	if s.mode == "shared" && other.mode == "shared" {
		return false
	}
	for _, a := range s.paths {
		for _, b := range other.paths {
			if strings.HasPrefix(a+"/", b+"/") || strings.HasPrefix(b+"/", a+"/") {
				return true
			}
		}
	}
	return false
}
