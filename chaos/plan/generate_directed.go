package plan

import (
	"cmp"
	"embed"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

// directedPlansFS embeds small handwritten plans that cover branches rarely reached by random plans. Each
// file lists the branches it covers and can be run with lockstep-sim run --plan.
//
//go:embed directed/*.plan
var directedPlansFS embed.FS

const (
	// A generated plan includes one of the handwritten plans with probability 1/directedPlanOneIn.
	directedPlanOneIn = 2
	// simCapabilities is what the simulator supports with every transport. Directed plans need all of
	// it.
	simCapabilities = fault.AllCapabilities &^ (fault.CanMangleDatagrams | fault.CanDropIdleConns | fault.CanBlockProtocol)
)

func (o GenerateOptions) allowsExtraFaults() bool {
	restricted := o.NoFaults || len(o.FaultKinds) > 0 || o.MaxClients > 0 || o.MaxOpsPerSecond > 0
	return !o.NoDirectedPlans && !restricted && o.Scene == SceneMixed && o.Capabilities.Has(simCapabilities)
}

// addDirectedPlan merges a handwritten plan into some generated plans, and reports whether it did so.
func (g *generator) addDirectedPlan(r *rand.Rand) bool {
	if !g.opts.allowsExtraFaults() || !random.OneIn(r, directedPlanOneIn) {
		return false
	}
	files := must(directedPlansFS.ReadDir("directed"))
	// Use rendezvous hashing, so that adding a directed plan only affects the seeds that select it.
	rank := func(f fs.DirEntry) uint64 { return random.SplitMix64(g.seed ^ hashName(f.Name())) }
	g.mergePlanText(readDirectedPlan(slices.MaxFunc(files, func(a, b fs.DirEntry) int { return cmp.Compare(rank(a), rank(b)) }).Name()))
	return true
}

func readDirectedPlan(file string) string {
	return string(must(directedPlansFS.ReadFile("directed/" + file)))
}

// must panics on error. It is only used for built-in plans, where an error is a bug.
func must[T any](value T, err error) T {
	if err != nil {
		panic(fmt.Sprintf("plan: invalid built-in plan: %v", err))
	}
	return value
}

// mergePlanText merges a plan's text into the generated plan. Its workers and faults are appended, and
// its settings override the generated ones. The longer duration is used unless the options set one.
func (g *generator) mergePlanText(text string) {
	base := g.plan
	extra := must(parseWithDefaults(base.Settings, text))
	s := &g.plan.Settings
	*s = extra.Settings
	s.Duration = cmp.Or(g.opts.Duration, max(s.Duration, base.Settings.Duration))
	s.OldVersionVoters = 0 // directed plans assume the current version
	s.adjustForLiveness()
	if !allFaultsApply(extra.Faults, g.plan.FirstClusterSpec()) {
		s.Voters = DefaultSettings().Voters
	}
	g.plan.Workers = append(slices.Clip(base.Workers), extra.Workers...)
	g.plan.Faults = slices.Clip(base.Faults)
	for _, f := range extra.Faults {
		f.ID = len(g.plan.Faults) + 1
		g.plan.Faults = append(g.plan.Faults, f)
	}
	g.raiseLockLimit()
}

func allFaultsApply(faults []Fault, c fault.ClusterSpec) bool {
	return !slices.ContainsFunc(faults, func(f Fault) bool { return !fault.KindOf(f.Effect).AppliesTo(c) })
}
