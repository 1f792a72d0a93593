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

const transportFlagHelp = "transport of all processes: plain (TCP without TLS), tcp, quic or auto"

// planConfigFlags set how plans are generated and which mutants are enabled.
type planConfigFlags struct {
	baseConfig swarm.PlanConfig
	sceneName  string
}

func addPlanConfigFlags(cmd *cobra.Command) *planConfigFlags {
	r := new(planConfigFlags)
	flags, limits := cmd.Flags(), &r.baseConfig.Limits
	flags.Var(&limits.Transport, "transport", transportFlagHelp+" (default: chosen by the seed)")
	flags.StringVar(&r.sceneName, "scene", "", "workload and faults of the run: "+strings.Join(sceneNames(), ", ")+" (default: mostly mixed)")
	flags.DurationVar(&limits.Duration, "time", 0, "virtual time under faults (default: chosen by the seed)")
	flags.StringSliceVar(&limits.FaultKinds, "kinds", nil, "inject faults of exactly these kinds (see lockstep-sim kinds)")
	flags.BoolVar(&limits.NoFaults, "calm", false, "inject no faults")
	flags.IntVar(&limits.MaxClients, "clients", 0, "maximum number of client processes (default: set by the scene)")
	flags.IntVar(&limits.MaxOpsPerSecond, "rate", 0, "maximum planned operations per second (default: set by the scene)")
	flags.StringSliceVar(&r.baseConfig.Mutants, "with-mutant", nil, "enable these mutants (see lockstep-sim mutants list)")
	flags.StringSliceVar(&r.baseConfig.DisabledOracles, "disable-oracles", nil, "disable these oracles")
	flags.IntVar(&r.baseConfig.MaxOracleSteps, "steps", 0,
		"maximum linearizability search steps per lock (default: same as lockstep-sim check)")
	for flag, words := range map[string][]string{
		"scene": sceneNames(), "transport": plan.TransportNames(),
		"kinds": faultKindNames(), "with-mutant": mutantNames(), "disable-oracles": history.OracleNames(),
	} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
	}
	return r
}

func (f *planConfigFlags) buildPlanConfig(cmd *cobra.Command) (swarm.PlanConfig, error) {
	planConfig := f.baseConfig
	planConfig.NativeBinary = cmd.Flag("native").Value.String()
	l := &planConfig.Limits
	for flag, c := range map[string]struct{ words, known []string }{
		"kinds": {l.FaultKinds, faultKindNames()}, "with-mutant": {planConfig.Mutants, mutantNames()},
		"disable-oracles": {planConfig.DisabledOracles, history.OracleNames()},
	} {
		if err := checkFlagValues(cmd, flag, c.words, c.known); err != nil {
			return swarm.PlanConfig{}, err
		}
	}
	// Zero means that the flag was not given, so an explicit zero is an error.
	for flag, n := range map[string]int64{
		"time": int64(l.Duration), "clients": int64(l.MaxClients), "rate": int64(l.MaxOpsPerSecond), "steps": int64(planConfig.MaxOracleSteps),
	} {
		if n <= 0 && cmd.Flags().Changed(flag) {
			return swarm.PlanConfig{}, usageErrorf("%s: --%s %v: must be greater than 0", cmd.CommandPath(), flag, cmd.Flag(flag).Value)
		}
	}
	if f.sceneName != "" {
		var err error
		l.Scene, err = plan.ParseScene(f.sceneName)
		if err != nil {
			return swarm.PlanConfig{}, usageErrorf("%s: --scene: %w", cmd.CommandPath(), err)
		}
	}
	return planConfig, nil
}

func checkFlagValues(cmd *cobra.Command, flag string, words, known []string) error {
	for _, w := range words {
		if !slices.Contains(known, w) {
			return usageErrorf("%s: --%s: unknown name %q%s", cmd.CommandPath(), flag, w, cmdline.DidYouMean(w, known))
		}
	}
	return nil
}

func sceneNames() []string {
	var names []string
	for s := plan.SceneMixed; s <= plan.SceneDegraded; s++ {
		names = append(names, s.String())
	}
	return names
}

func faultKindNames() []string {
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
