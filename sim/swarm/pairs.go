package swarm

import (
	"maps"
	"slices"

	"lockstep/chaos/plan"
)

const candidateSeedCount = 8

// FeatureFaultCounts counts runs by feature and fault kind. See plan.Plan.Features.
type FeatureFaultCounts map[string]map[string]int

func (c FeatureFaultCounts) add(features, kinds []string) {
	for _, feature := range features {
		if c[feature] == nil {
			c[feature] = map[string]int{}
		}
		for _, kind := range kinds {
			c[feature][kind]++
		}
	}
}

func (c FeatureFaultCounts) coveredPairCount() (n int) {
	for _, kinds := range c {
		n += len(kinds)
	}
	return n
}

// possiblePairCount returns the number of feature and fault combinations, including event-triggered kinds that
// are not in listed.
func (c FeatureFaultCounts) possiblePairCount(listed []FaultKindStats) int {
	all := map[string]int{}
	for _, kinds := range c {
		maps.Copy(all, kinds)
	}
	for _, k := range listed {
		all[k.Kind] = 0
	}
	return len(c) * len(all)
}

// rarityScore scores a plan higher if its combinations have been tested less often. It averages over fault
// kinds, because a sum would favor runs with too many faults to make progress.
func (c FeatureFaultCounts) rarityScore(features, kinds []string) int {
	const untestedWeight = 1 << 16 // weight of an untested pair; integer math is deterministic across CPUs
	sum := 0
	for _, feature := range features {
		for _, kind := range kinds {
			sum += untestedWeight / (1 + c[feature][kind])
		}
	}
	return sum / max(len(kinds), 1)
}

// A SeedBalancer picks seeds that cover rarely tested combinations of features and faults. It never
// modifies plans, so any run can be replayed from its seed. It is deterministic and not safe for
// concurrent use.
type SeedBalancer struct {
	planConfig           PlanConfig
	plannedFeatureFaults FeatureFaultCounts
	chosenSeedCount      int
}

// NewSeedBalancer returns a SeedBalancer for the plans that cfg generates.
func NewSeedBalancer(cfg PlanConfig) *SeedBalancer {
	return &SeedBalancer{planConfig: cfg, plannedFeatureFaults: FeatureFaultCounts{}}
}

// ChooseSeed returns seed or a nearby seed that uses the same transport and covers rarer pairs. Every third call
// returns seed unchanged, because some bugs only appear in runs with few features or no faults.
func (b *SeedBalancer) ChooseSeed(seed uint64) uint64 {
	b.chosenSeedCount++
	choices := uint64(candidateSeedCount)
	if b.chosenSeedCount%3 == 0 {
		choices = 1
	}
	var chosen plan.Plan
	best, highest := seed, -1
	for i := range choices {
		candidate := seed + i*seedsPerTransportCycle
		p := b.planConfig.GeneratePlan(candidate)
		if rarity := b.plannedFeatureFaults.rarityScore(p.Features(), plannedFaultKinds(p)); rarity > highest {
			chosen = p
			best = candidate
			highest = rarity
		}
	}
	b.plannedFeatureFaults.add(chosen.Features(), plannedFaultKinds(chosen))
	return best
}

func plannedFaultKinds(p plan.Plan) (kinds []string) {
	for _, f := range p.Faults {
		kinds = append(kinds, f.KindName())
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}
