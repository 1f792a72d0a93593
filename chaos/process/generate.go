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
	// maxClients and maxOpsPerSecond keep the clients from starving the nodes on a small machine.
	maxClients      = 4
	maxOpsPerSecond = 60
	// A plan uses one fault kind for each planDurationPerFaultKind of its duration, and at least
	// minFaultKinds.
	planDurationPerFaultKind = 4 * time.Second
	minFaultKinds            = 8
)

// requiredFaultKinds lists the fault kinds included in every generated plan.
var requiredFaultKinds = []string{"crash-leader", "pause-leader", "partition shape=isolate-leader", "slow-link"}

// GeneratePlan deterministically generates a plan for real processes.
func GeneratePlan(seed uint64, duration time.Duration) plan.Plan {
	rng := random.New(seed, random.StreamRuntime, 0)
	kinds := slices.Clone(requiredFaultKinds)
	var others []string
	for _, k := range fault.Kinds() {
		if Capabilities.Has(k.RequiredCaps) && !slices.Contains(requiredFaultKinds, k.Name) {
			others = append(others, k.Name)
		}
	}
	rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	extraCount := max(minFaultKinds, int(duration/planDurationPerFaultKind)) - len(kinds)
	kinds = append(kinds, others[:min(extraCount, len(others))]...)
	opts := plan.GenerateOptions{
		Duration: duration, Capabilities: Capabilities, Transport: plan.TransportAuto, FaultKinds: kinds,
		MaxClients: maxClients, MaxOpsPerSecond: maxOpsPerSecond, UseAllAPIs: true,
	}
	for {
		p := plan.Generate(seed, opts)
		if p.Settings.Voters >= 3 && len(p.Clients()) > 1 && len(plan.ActionsOfType[*plan.Watch](p)) > 0 {
			return AdaptPlan(limitConcurrentFaults(p))
		}
		seed = rng.Uint64() // the plan was too small, so try another seed
	}
}

// Testing an unavailable cluster finds few bugs, and real-time runs are expensive.
const maxConcurrentFaults = 2

// limitConcurrentFaults drops faults that would exceed maxConcurrentFaults. It keeps the first fault of
// each required kind.
func limitConcurrentFaults(p plan.Plan) plan.Plan {
	faults := slices.Clone(p.Faults)
	slices.SortStableFunc(faults, func(a, b plan.Fault) int { return cmp.Compare(a.StartAt, b.StartAt) })
	p.Faults = nil
	for _, f := range faults {
		activeCount, required := 0, slices.Contains(requiredFaultKinds, f.KindName())
		for _, earlier := range p.Faults {
			if earlier.StartAt+earlier.Duration > f.StartAt {
				activeCount++
			}
			required = required && earlier.KindName() != f.KindName()
		}
		if activeCount < maxConcurrentFaults || required {
			p.Faults = append(p.Faults, f)
		}
	}
	return p
}
