//go:build unix

package conformance

import (
	"math/rand/v2"
	"strings"
	"time"
)

// lockStep is a lock call in a random program, together with the calls made while it holds the lock.
type lockStep struct {
	operation, mode string
	paths           []string
	// waitOption is the wait option, or empty for no limit.
	waitOption            string
	reentrant, isBlocking bool
	// If isIndependent is set, the call runs in its parent's context but is not nested under the
	// parent's lock.
	isIndependent bool
	// cancelAfter, unless zero, cancels the call after this time.
	cancelAfter time.Duration
	holdTime    time.Duration
	// If shouldRevoke is set, an operator revokes the grant.
	shouldRevoke bool

	nestedSteps []lockStep
	// If releaseEarly is set, the lock is released without waiting for the nested steps.
	nestedInParallel, releaseEarly bool
}

// programWorker makes top-level calls one after another.
type programWorker struct {
	usesFaultyClient bool
	steps            []lockStep
}

// programGenerator generates programs on a few overlapping paths, so that most calls contend.
type programGenerator struct {
	*rand.Rand
	rootPath string
	// stuckHoldTime is the duration of a critical section that simulates a stuck application.
	stuckHoldTime time.Duration
}

func (g programGenerator) oneIn(n int) bool              { return g.IntN(n) == 0 }
func (g programGenerator) pickOne(from ...string) string { return from[g.IntN(len(from))] }
func (g programGenerator) randomDuration(d time.Duration) time.Duration {
	return 1 + time.Duration(g.Int64N(int64(d)))
}

func (g programGenerator) randomWorkers() []programWorker {
	workers := make([]programWorker, 2+g.IntN(3))
	for i := range workers {
		workers[i].usesFaultyClient = !g.oneIn(3)
		for range 1 + g.IntN(2) {
			workers[i].steps = append(workers[i].steps, g.randomStepTree(0, g.oneIn(4)))
		}
	}
	return workers
}

func (g programGenerator) randomLeafStep() lockStep {
	return lockStep{
		operation: "lock", paths: []string{g.rootPath + g.pickOne("/a", "/a", "/a/x", "/a/x/y", "/a/z", "/b", "/b/x", "/c")},
		mode: g.pickOne("", "", "shared"), waitOption: g.pickOne("", "", "", "", "wait=0", "wait=0.1"),
		reentrant: g.oneIn(2), holdTime: g.randomDuration(100 * time.Millisecond),
	}
}

// randomStepTree generates a tree of nested calls. If blocking is set, it only generates calls that a single
// thread can make from nested blocks.
func (g programGenerator) randomStepTree(depth int, blocking bool) lockStep {
	const maxDepth = 3
	s := g.randomLeafStep()
	s.isBlocking, s.shouldRevoke = blocking, g.oneIn(25)
	switch {
	case g.oneIn(10):
		s.paths, s.mode = []string{g.rootPath + "/pool"}, "permits=2 total_permits=3" // so any two holders conflict
	case depth > 0 && g.oneIn(8):
		s.paths = []string{g.rootPath + g.pickOne("/a", "/a/x"), g.rootPath + g.pickOne("/b/x", "/c")}
	}
	if g.oneIn(30) || (s.shouldRevoke && g.oneIn(2)) {
		s.holdTime = g.stuckHoldTime
	}
	if !blocking {
		s.operation, s.nestedInParallel, s.releaseEarly = g.pickOne("lock", "acquire"), g.oneIn(3), g.oneIn(6)
		if g.oneIn(5) {
			s.cancelAfter = g.randomDuration(g.randomDuration(100 * time.Millisecond))
		}
	}
	for range g.IntN(min(3, 1+maxDepth-depth)) {
		s.nestedSteps = append(s.nestedSteps, g.randomStepTree(depth+1, blocking))
	}
	if !blocking && !s.releaseEarly && g.oneIn(4) {
		// The server does not know that the parent is waiting for this call, so set a wait limit to avoid
		// an undetected deadlock.
		independent := g.randomLeafStep()
		independent.isIndependent, independent.waitOption = true, "wait=0"
		s.nestedSteps = append(s.nestedSteps, independent)
	}
	return s
}

func (s lockStep) formatRequest(parent *criticalSection) string {
	words := append([]string{s.operation, s.mode, s.waitOption}, s.paths...)
	if s.reentrant {
		words = append(words, "reentrant")
	}
	if s.isBlocking {
		words = append(words, "blocking")
	}
	if s.isIndependent {
		words = append(words, "context="+parent.call.String())
	} else if parent != nil {
		words = append(words, "within="+parent.call.String())
	}
	return strings.Join(words, " ")
}

func (s lockStep) conflictsWith(other lockStep) bool {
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
