//go:build probes

package testprobe

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Enabled reports whether this build has probes.
const Enabled = true

// sentinel is a string that TestProductionHasNoProbes looks for in binaries.
const sentinel = "lockstep: this build has probes"

var (
	// woven lists the mutants compiled into this build.
	woven []string
	// active is written before anything else runs, and only read afterwards.
	active    map[string]bool
	counts    [lastMark]atomic.Uint64
	listeners [lastMark]atomic.Pointer[func()]
)

// weave registers mutants. The file that sim/overlay/weave adds to this package calls it.
func weave(mutants ...string) {
	woven = mutants
	if list := os.Getenv(Variable); list != "" {
		if err := Activate(strings.Split(list, ",")...); err != nil {
			panic(err)
		}
	}
}

// Activate switches mutants on. It must be called before anything else runs.
// It returns an error if this build lacks one of the mutants.
func Activate(mutants ...string) error {
	active = make(map[string]bool, len(mutants))
	for _, name := range mutants {
		if !slices.Contains(woven, name) {
			return fmt.Errorf("probe: this build (%s) has no mutant %q; it has %d others", sentinel, name, len(woven))
		}
		active[name] = true
	}
	return nil
}

// Active reports whether a mutant is switched on.
func Active(mutant string) bool { return len(active) != 0 && active[mutant] }

// Reached increments the counter of a coverage mark.
func Reached(m Mark) {
	counts[m].Add(1)
	if f := listeners[m].Load(); f != nil {
		(*f)()
	}
}

// Listen makes Reached call f for a mark, in place of an earlier function. f must return at once.
func Listen(m Mark, f func()) { listeners[m].Store(&f) }

// Coverage returns all marks in numerical order, with how often each was reached.
func Coverage() []Count {
	all := make([]Count, 0, lastMark)
	for m := range lastMark {
		all = append(all, Count{Mark: m.String(), Times: counts[m].Load()})
	}
	return all
}

// slot identifies the value of type T that belongs to owner.
type slot[T any] struct{ owner any }

var kept sync.Map

// Keep returns the state that a mutant attaches to an object whose type has no field for it. It
// returns the same *T for the same owner, initially zero. owner is a pointer.
func Keep[T any](owner any) *T {
	found, _ := kept.LoadOrStore(slot[T]{owner}, new(T))
	return found.(*T)
}
