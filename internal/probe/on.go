//go:build probes

package probe

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Enabled reports whether this build has probes.
const Enabled = true

// sentinel is a string that TestProductionHasNoProbes looks for in binaries.
const sentinel = "lockstep: this build has probes"

var (
	// woven lists the mutants compiled into this build.
	woven []string
	// active and seed are written before anything else runs, and only read afterwards.
	active    map[string]bool
	seed      uint64
	counts    [lastMark]atomic.Uint64
	listeners [lastMark]atomic.Pointer[func()]
)

// weave registers mutants. The file that sim/mutants/weave adds to this package calls it.
func weave(mutants ...string) {
	woven = mutants
	if list := os.Getenv(Variable); list != "" {
		if err := Activate(0, strings.Split(list, ",")...); err != nil {
			panic(err)
		}
	}
}

// Activate switches mutants on. It must be called before anything else runs. Rarely draws from
// runSeed, the seed of the run. Activate returns an error if this build lacks one of the mutants.
func Activate(runSeed uint64, mutants ...string) error {
	seed, active = runSeed, make(map[string]bool, len(mutants))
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

// Rarely returns true in one run of a hundred. The result depends only on the run's seed (by
// splitmix64), not on other random draws.
func Rarely() bool {
	z := seed + 0x9e3779b97f4a7c15
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return (z^z>>31)%100 == 0
}

var clock struct {
	sync.Once
	began time.Time
}

// Now returns the time since its first call on the process's own clock. Mutants use it where the
// mutated code has no clock.
func Now() time.Duration {
	clock.Do(func() { clock.began = time.Now() }) //nolint:forbidigo // that is the fault
	return time.Since(clock.began)                //nolint:forbidigo // that is the fault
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
