package main

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lockstep/chaos/plan"
	"lockstep/cmd/internal/render"
	"lockstep/linearizability/history"
	"lockstep/sim/checker"
	"lockstep/sim/swarm"
)

// targets lists the single-core performance goals.
var targets = []struct {
	name      string
	scene     plan.Scene
	transport plan.Transport
	// virtual is the run duration. Zero uses the scene's default.
	virtual time.Duration
	// least is the target rate: virtual seconds per second for an idle cluster, or operations per second
	// under load.
	least float64
}{
	{"idle, plain", plan.SceneIdle, plan.TransportPlain, time.Hour, 300},
	{"idle, quic", plan.SceneIdle, plan.TransportQUIC, 0, 20},
	{"load, plain", plan.SceneLoad, plan.TransportPlain, 2 * time.Second, 500},
	{"load, quic", plan.SceneLoad, plan.TransportQUIC, time.Second, 100},
}

// maxShare is the maximum share of a run's real time that the reference-model oracle may take.
const maxShare = 0.05

// measurement is the median result for one benchmark target.
type measurement struct {
	Name string `json:"name"`
	Unit string `json:"unit"`
	// Ratio is Figure divided by Target.
	Value  float64 `json:"value"`
	Target float64 `json:"target"`
	Ratio  float64 `json:"ratio"`
	// OraclesShare is the fraction of wall time spent in oracles. ShareByOracle breaks it down by oracle.
	OraclesShare  float64            `json:"oracles_share"`
	ShareByOracle map[string]float64 `json:"share_by_oracle,omitempty"`
	Operations    int                `json:"operations"`
	VirtualTime   time.Duration      `json:"virtual_time_ns"`
	WallTime      time.Duration      `json:"wall_time_ns"`
}

// benchmark holds all results and a description of the machine.
type benchmark struct {
	CPUs         int           `json:"cpus"`
	Go           string        `json:"go"`
	Runs         int           `json:"runs"`
	Measurements []measurement `json:"measurements"`
}

func (a *app) benchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark the simulator on one core",
		Long: `Measures single-core simulator performance on two transports: virtual seconds per real second
for an idle three-node cluster, and operations per real second under load. It also reports the
time spent in oracles.

Results are medians, and RATIO is the result divided by its target. Use an idle machine.`,
		Example: `  lockstep-sim bench
  lockstep-sim bench --runs 5 -o json`,
		Args: noArguments,
	}
	format := render.OutputFlag(cmd)
	var runs int
	cmd.Flags().IntVar(&runs, "runs", 3, "number of runs per benchmark")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if runs < 1 {
			return usage("%s: --runs %d: must be at least 1", cmd.CommandPath(), runs)
		}
		return a.withRunner(cmd.Context(), func(play swarm.SimulateFunc) error {
			b, err := measure(cmd, play, runs)
			if err != nil {
				return err
			}
			return a.show(format, b, b.write)
		})
	}
	return cmd
}

func measure(cmd *cobra.Command, play swarm.SimulateFunc, runs int) (benchmark, error) {
	b := benchmark{CPUs: runtime.NumCPU(), Go: runtime.Version(), Runs: runs}
	for _, t := range targets {
		recipe := swarm.PlanConfig{Limits: plan.GenerateOptions{Scene: t.scene, Transport: t.transport, Duration: t.virtual}}
		var all []measurement
		for seed := range uint64(runs) {
			j, err := play(cmd.Context(), recipe.GeneratePlan(seed+1), checker.Options{AllowPartialWorkload: true})
			if err != nil {
				return b, err
			}
			if j.Verdict != checker.OK {
				fmt.Fprint(cmd.ErrOrStderr(), swarm.FormatRun(swarm.NewRunSummary(seed+1, j), recipe.SeedReplayCommand(seed+1)))
				return b, errorOf(j.Verdict)
			}
			m := figure(j, t.scene)
			m.Name = t.name
			m.Target = t.least
			m.Ratio = m.Value / t.least
			all = append(all, m)
			fmt.Fprintf(cmd.ErrOrStderr(), "%s, run %d of %d: %.1f %s\n", m.Name, seed+1, runs, m.Value, m.Unit)
		}
		slices.SortFunc(all, func(x, y measurement) int { return int(x.WallTime - y.WallTime) })
		b.Measurements = append(b.Measurements, all[len(all)/2])
	}
	return b, nil
}

func figure(j *checker.Result, scene plan.Scene) measurement {
	m := measurement{
		Unit: "operations/s", Operations: j.Counts.Operations, VirtualTime: j.RunnerResult.World.VirtualTime, WallTime: j.WallTime,
		ShareByOracle: map[string]float64{},
	}
	m.Value = float64(m.Operations) / j.WallTime.Seconds()
	if scene == plan.SceneIdle {
		m.Unit, m.Value = "virtual s/s", j.RunnerResult.World.VirtualTime.Seconds()/j.WallTime.Seconds()
	}
	for name, o := range j.Assessments {
		m.ShareByOracle[name] = o.WallTime.Seconds() / j.WallTime.Seconds()
		m.OraclesShare += m.ShareByOracle[name]
	}
	return m
}

func (b benchmark) write(out io.Writer) error {
	fmt.Fprintf(out, "one core of %d, %s, medians of %d runs\n\n", b.CPUs, b.Go, b.Runs)
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "BENCHMARK\tRESULT\tUNIT\tTARGET\tRATIO\tORACLES\tMODEL\t")
	for _, m := range b.Measurements {
		fmt.Fprintf(w, "%s\t%.1f\t%s\t%.0f\t%.2f\t%.1f %%\t%.1f %%\t\n",
			m.Name, m.Value, m.Unit, m.Target, m.Ratio, 100*m.OraclesShare, 100*m.ShareByOracle[history.OracleReferenceModel])
	}
	if err := w.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "\ntargets: every ratio at least 1, and the reference-model oracle below %.0f %% of a run\n", 100*maxShare)
	return err
}
