package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/cmd/internal/cmdline"
	"lockstep/linearizability/history"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/swarm"
)

const transportHelp = "transport of all processes: plain (TCP without TLS), tcp, quic or auto"

// recipeFlags set how plans are generated and which mutants are enabled.
type recipeFlags struct {
	given swarm.PlanConfig
	scene string
}

func addRecipeFlags(cmd *cobra.Command) *recipeFlags {
	r := new(recipeFlags)
	flags, limits := cmd.Flags(), &r.given.Limits
	flags.Var(&limits.Transport, "transport", transportHelp+" (default: chosen by the seed)")
	flags.StringVar(&r.scene, "scene", "", "workload and faults of the run: "+strings.Join(scenes(), ", ")+" (default: mostly mixed)")
	flags.DurationVar(&limits.Duration, "time", 0, "virtual time under faults (default: chosen by the seed)")
	flags.StringSliceVar(&limits.FaultKinds, "kinds", nil, "inject faults of exactly these kinds (see lockstep-sim kinds)")
	flags.BoolVar(&limits.NoFaults, "calm", false, "inject no faults")
	flags.IntVar(&limits.MaxClients, "clients", 0, "maximum number of client processes (default: set by the scene)")
	flags.IntVar(&limits.MaxOpsPerSecond, "rate", 0, "maximum planned operations per second (default: set by the scene)")
	flags.StringSliceVar(&r.given.Mutants, "with-mutant", nil, "enable these mutants (see lockstep-sim mutants list)")
	flags.StringSliceVar(&r.given.DisabledOracles, "disable-oracles", nil, "disable these oracles")
	flags.IntVar(&r.given.MaxOracleSteps, "steps", 0,
		"maximum linearizability search steps per lock (default: same as lockstep-sim check)")
	for flag, words := range map[string][]string{
		"scene": scenes(), "transport": plan.TransportNames(),
		"kinds": kindNames(), "with-mutant": mutantNames(), "disable-oracles": history.OracleNames(),
	} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
	}
	return r
}

// recipe validates the flags and builds a recipe from them.
func (r *recipeFlags) recipe(cmd *cobra.Command) (swarm.PlanConfig, error) {
	recipe := r.given
	l := &recipe.Limits
	for flag, c := range map[string]struct{ words, of []string }{
		"kinds": {l.FaultKinds, kindNames()}, "with-mutant": {recipe.Mutants, mutantNames()}, "disable-oracles": {recipe.DisabledOracles, history.OracleNames()},
	} {
		if err := checkNames(cmd, flag, c.words, c.of); err != nil {
			return swarm.PlanConfig{}, err
		}
	}
	// Zero means that the flag was not given, so an explicit zero is an error.
	for flag, n := range map[string]int64{
		"time": int64(l.Duration), "clients": int64(l.MaxClients), "rate": int64(l.MaxOpsPerSecond), "steps": int64(recipe.MaxOracleSteps),
	} {
		if n <= 0 && cmd.Flags().Changed(flag) {
			return swarm.PlanConfig{}, usage("%s: --%s %v: must be greater than 0", cmd.CommandPath(), flag, cmd.Flag(flag).Value)
		}
	}
	if r.scene != "" {
		var err error
		l.Scene, err = plan.ParseScene(r.scene)
		if err != nil {
			return swarm.PlanConfig{}, usage("%s: --scene: %w", cmd.CommandPath(), err)
		}
	}
	return recipe, nil
}

// checkNames returns an error for the first word that is not a known name.
func checkNames(cmd *cobra.Command, flag string, words, of []string) error {
	for _, w := range words {
		if !slices.Contains(of, w) {
			return usage("%s: --%s: unknown name %q%s", cmd.CommandPath(), flag, w, cmdline.DidYouMean(w, of))
		}
	}
	return nil
}

func scenes() []string {
	var names []string
	for s := plan.SceneMixed; s <= plan.SceneDegraded; s++ {
		names = append(names, s.String())
	}
	return names
}

func kindNames() []string {
	var names []string
	for _, k := range fault.Kinds() {
		names = append(append(names, k.Name), strings.Fields(k.Name)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func mutantNames() []string {
	var ids []string
	for _, d := range catalog.All() {
		ids = append(ids, d.Name)
	}
	return ids
}
