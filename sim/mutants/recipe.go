package mutants

import (
	"fmt"
	"slices"
	"time"

	"lockstep/chaos/plan"
	"lockstep/sim/swarm"
)

// RecipeOf returns a recipe whose runs often contain what a mutant needs to take effect. Their safety phase is cut off after
// the virtual time until, unless that is 0.
func RecipeOf(bug string, until time.Duration) swarm.Recipe {
	h := hint{}
	for _, of := range []map[string]hint{hints, modeHints, valueHints, revocationHints, rulesHints, severalHints, directedHints, rightsHints} {
		if known, is := of[bug]; is {
			h = known
		}
	}
	r := swarm.Recipe{Limits: h.limits, Mutants: []string{bug}, Flags: " --mutant " + bug}
	r.Limits.NoDirected = true // mutants choose their own directed plans
	r.Adjust = h.adjust
	if until > 0 {
		r.Flags += fmt.Sprintf(" --time %v", until)
		r.Adjust = func(p *plan.Plan) {
			if h.adjust != nil {
				h.adjust(p)
			}
			p.Settings.Duration = min(p.Settings.Duration, until)
			p.Faults = slices.DeleteFunc(p.Faults, func(f plan.Fault) bool { return f.At >= until })
		}
	}
	return r
}
