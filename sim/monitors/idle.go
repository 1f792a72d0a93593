package monitors

import (
	"cmp"
	_ "embed" // for idle.txt
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"lockstep/sim/leakcheck"
)

// Without work, each table, queue and counter of a process returns to its idle value, and so do its goroutines, timers and streams.
var nothingLeaks = newRule("NothingLeaks")

//go:embed idle.txt
var idleText string

// Idleness follows the processes of a cluster that has no work. Heartbeats and retries go on, so a value has leaked only if it is too
// high in every sample. Only one goroutine may use an Idleness.
type Idleness struct {
	checker *Checker
	// limits has the idle values as idle.txt states them, and units the values of their units.
	limits map[string]string
	units  map[string]int
	// skipped has the patterns of what is not measured, and skips caches the response for each name.
	skipped []string
	skips   map[string]bool
	// excess has, for each series, the values that were too high in all its samples.
	excess map[series]leakcheck.Counts
}

// A series consists of the samples of one kind from one process.
type series struct{ process, kind string }

// Idleness begins to follow a cluster with that many machines for nodes, unhealed nodes, and connections of open clients.
func (i *Checker) Idleness(nodes, unhealed, connections int) *Idleness {
	d := &Idleness{checker: i, limits: map[string]string{}, skips: map[string]bool{}, excess: map[series]leakcheck.Counts{}}
	d.units = map[string]int{"": 1, "n": nodes, "u": unhealed, "c": connections, "o": min(connections, 1)}
	for line := range strings.Lines(idleText) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		switch {
		case len(words) == 0:
		case words[0] == "skip":
			d.skipped = append(d.skipped, words[1:]...)
		default:
			for _, field := range words[2:] {
				d.limits[words[1]+"."+field] = words[0]
			}
		}
	}
	return d
}

// AllowSessions says that each open client may keep a session of its own, as after Client.Acquire.
func (d *Idleness) AllowSessions() { d.units["i"] = d.units["c"] }

// isIdle reports whether n is within the limit for a name.
func (d *Idleness) isIdle(name string, n int) bool {
	text, limit := cmp.Or(d.limits[name], "0"), 0
	switch text {
	case "any":
		return true
	case "open":
		return n > 0 && d.units["o"] > 0
	}
	for term := range strings.SplitSeq(text, "+") {
		digits := strings.TrimRight(term, "nucoksdi")
		factor, err := strconv.Atoi(digits)
		if err != nil {
			panic(fmt.Sprintf("monitors: idle.txt has the invalid limit %q", text))
		}
		limit += factor * d.units[term[len(digits):]]
	}
	return 0 <= n && n <= limit
}

// Skips reports whether the census leaves out a type, field or function.
func (d *Idleness) Skips(name string) bool {
	skips, known := d.skips[name]
	if !known {
		skips = slices.ContainsFunc(d.skipped, func(pattern string) bool {
			before, after, wild := strings.Cut(pattern, "*")
			return name == pattern || wild && strings.HasPrefix(name, before) && strings.HasSuffix(name, after)
		})
		d.skips[name] = skips
	}
	return skips
}

// Sample calls measure, unless all values of that kind in t's process have been idle already. It reports whether they have by now.
func (d *Idleness) Sample(t *Transport, kind string, measure func() leakcheck.Counts) bool {
	earlier, sampled := d.excess[series{t.Host, kind}]
	if sampled && len(earlier) == 0 {
		return true
	}
	open, counts := t.Open(), measure()
	d.units["k"], d.units["s"] = open["open.connections"], open["open.streams"]
	d.units["d"] = 0
	if t.IsNode {
		d.units["d"] = 1
	}
	maps.DeleteFunc(counts, func(name string, n int) bool { return sampled && earlier[name] == 0 || d.isIdle(name, n) })
	d.excess[series{t.Host, kind}] = counts
	return len(counts) == 0
}

// Check reports the values that have never been idle. when describes the state of the cluster.
func (d *Idleness) Check(when string) {
	var leaks []string
	for s, counts := range d.excess {
		for name, n := range counts {
			leaks = append(leaks, fmt.Sprintf("%s of %s is %d (idle: %s)", name, s.process, n, cmp.Or(d.limits[name], "0")))
		}
	}
	slices.Sort(leaks)
	d.checker.mu.Lock()
	defer d.checker.mu.Unlock()
	d.checker.require(nothingLeaks, len(leaks) == 0, "%s, %s; see sim/monitors/idle.txt", when, strings.Join(leaks, ", "))
}
