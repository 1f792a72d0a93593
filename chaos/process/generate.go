//go:build unix

package process

import (
	"cmp"
	"slices"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/random"
)

const (
	// maxClients and maxRate keep the clients from starving the nodes on a small machine.
	maxClients = 4
	maxRate    = 60
	// A plan uses one fault kind for each kindEvery interval in its duration, and at least minKinds kinds in total.
	kindEvery = 4 * time.Second
	minKinds  = 8
)

// always lists the fault kinds included in every generated plan.
var always = []string{"crash-leader", "pause-leader", "partition shape=isolate-leader", "slow-link"}

// GeneratePlan deterministically generates a plan for real processes.
func GeneratePlan(seed uint64, duration time.Duration) plan.Plan {
	chance := random.New(seed, random.StreamRuntime, 0)
	kinds := slices.Clone(always)
	var others []string
	for _, k := range fault.Kinds() {
		if Can.Has(k.Needs) && !slices.Contains(always, k.Name) {
			others = append(others, k.Name)
		}
	}
	chance.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	some := max(minKinds, int(duration/kindEvery)) - len(kinds)
	kinds = append(kinds, others[:min(some, len(others))]...)
	limits := plan.GenerateOptions{
		Duration: duration, Capabilities: Can, Transport: plan.TransportAuto, FaultKinds: kinds,
		MaxClients: maxClients, MaxOpsPerSecond: maxRate, UseAllAPIs: true,
	}
	for {
		p := plan.Generate(seed, limits)
		if p.Settings.Voters >= 3 && len(p.Clients()) > 1 && len(plan.ActionsOfType[*plan.Watch](p)) > 0 {
			return Fit(reducePlan(p))
		}
		seed = chance.Uint64() // the plan was too small, so try another seed
	}
}

// maxAtOnce is the maximum number of concurrent faults. Testing an unavailable cluster finds few bugs, and real-time runs are expensive.
const maxAtOnce = 2

// reducePlan returns the plan without faults that would exceed maxAtOnce. It keeps the first fault of
// each kind in always.
func reducePlan(p plan.Plan) plan.Plan {
	faults := slices.Clone(p.Faults)
	slices.SortStableFunc(faults, func(a, b plan.Fault) int { return cmp.Compare(a.StartAt, b.StartAt) })
	p.Faults = nil
	for _, f := range faults {
		busy, needed := 0, slices.Contains(always, f.KindName())
		for _, before := range p.Faults {
			if before.StartAt+before.Duration > f.StartAt {
				busy++
			}
			needed = needed && before.KindName() != f.KindName()
		}
		if busy < maxAtOnce || needed {
			p.Faults = append(p.Faults, f)
		}
	}
	return p
}
