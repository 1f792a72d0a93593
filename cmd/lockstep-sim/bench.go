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

var benchmarkTargets = []struct {
	name      string
	scene     plan.Scene
	transport plan.Transport
	// virtualDuration is the run duration. Zero uses the scene's default.
	virtualDuration time.Duration
	// minRate is the target rate: virtual seconds per second for an idle cluster, or operations per second
	// under load.
	minRate float64
}{
	{"idle, plain", plan.SceneIdle, plan.TransportPlain, time.Hour, 300},
	{"idle, quic", plan.SceneIdle, plan.TransportQUIC, 0, 20},
	{"load, plain", plan.SceneLoad, plan.TransportPlain, 2 * time.Second, 500},
	{"load, quic", plan.SceneLoad, plan.TransportQUIC, time.Second, 100},
}

// maxModelOracleTimeShare is the maximum share of a run's real time that the reference-model oracle may take.
const maxModelOracleTimeShare = 0.05

// benchmarkResult is the median result for one benchmark target.
type benchmarkResult struct {
	Name          string  `json:"name"`
	Unit          string  `json:"unit"`
	MeasuredValue float64 `json:"value"`
	TargetValue   float64 `json:"target"`
	RatioToTarget float64 `json:"ratio"`
	// OracleTimeShare is the fraction of wall time spent in oracles.
	OracleTimeShare   float64            `json:"oracle_time_share"`
	TimeShareByOracle map[string]float64 `json:"share_by_oracle,omitempty"`
	Operations        int                `json:"operations"`
	VirtualTime       time.Duration      `json:"virtual_time_ns"`
	WallTime          time.Duration      `json:"wall_time_ns"`
}

type benchmarkReport struct {
	CPUs         int               `json:"cpus"`
	GoVersion    string            `json:"go"`
	RunCount     int               `json:"runs"`
	Measurements []benchmarkResult `json:"measurements"`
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
		Args: rejectArguments,
	}
	format := render.AddOutputFlag(cmd)
	var runs int
	cmd.Flags().IntVar(&runs, "runs", 3, "number of runs per benchmark")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if runs < 1 {
			return usageErrorf("%s: --runs %d: must be at least 1", cmd.CommandPath(), runs)
		}
		return a.withPlanRunner(cmd.Context(), func(simulate swarm.SimulateFunc) error {
			b, err := runBenchmarks(cmd, simulate, runs)
			if err != nil {
				return err
			}
			return a.printResult(format, b, b.writeTable)
		})
	}
	return cmd
}

func runBenchmarks(cmd *cobra.Command, simulate swarm.SimulateFunc, runs int) (benchmarkReport, error) {
	b := benchmarkReport{CPUs: runtime.NumCPU(), GoVersion: runtime.Version(), RunCount: runs}
	for _, t := range benchmarkTargets {
		planConfig := swarm.PlanConfig{Limits: plan.GenerateOptions{Scene: t.scene, Transport: t.transport, Duration: t.virtualDuration}}
		var all []benchmarkResult
		for seed := range uint64(runs) {
			result, err := simulate(cmd.Context(), planConfig.GeneratePlan(seed+1), checker.Options{AllowPartialWorkload: true})
			if err != nil {
				return b, err
			}
			if result.Verdict != checker.OK {
				planConfig.NativeBinary = result.NativeBinary
				fmt.Fprint(cmd.ErrOrStderr(), swarm.FormatRun(swarm.NewRunSummary(seed+1, result), planConfig.SeedReplayCommand(seed+1)))
				return b, verdictToError(result.Verdict)
			}
			m := newBenchmarkResult(result, t.scene)
			m.Name = t.name
			m.TargetValue = t.minRate
			m.RatioToTarget = m.MeasuredValue / t.minRate
			all = append(all, m)
			fmt.Fprintf(cmd.ErrOrStderr(), "%s, run %d of %d: %.1f %s\n", m.Name, seed+1, runs, m.MeasuredValue, m.Unit)
		}
		slices.SortFunc(all, func(x, y benchmarkResult) int { return int(x.WallTime - y.WallTime) })
		b.Measurements = append(b.Measurements, all[len(all)/2])
	}
	return b, nil
}

func newBenchmarkResult(result *checker.Result, scene plan.Scene) benchmarkResult {
	m := benchmarkResult{
		Unit: "operations/s", Operations: result.Counts.Operations, VirtualTime: result.RunnerResult.NemesisOutcome.VirtualTime,
		WallTime:          result.WallTime,
		TimeShareByOracle: map[string]float64{},
	}
	m.MeasuredValue = float64(m.Operations) / result.WallTime.Seconds()
	if scene == plan.SceneIdle {
		m.Unit, m.MeasuredValue = "virtual s/s", result.RunnerResult.NemesisOutcome.VirtualTime.Seconds()/result.WallTime.Seconds()
	}
	for name, o := range result.Assessments {
		m.TimeShareByOracle[name] = o.WallTime.Seconds() / result.WallTime.Seconds()
		m.OracleTimeShare += m.TimeShareByOracle[name]
	}
	return m
}

func (b benchmarkReport) writeTable(out io.Writer) error {
	fmt.Fprintf(out, "one core of %d, %s, medians of %d runs\n\n", b.CPUs, b.GoVersion, b.RunCount)
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "BENCHMARK\tRESULT\tUNIT\tTARGET\tRATIO\tORACLES\tMODEL\t")
	for _, m := range b.Measurements {
		fmt.Fprintf(w, "%s\t%.1f\t%s\t%.0f\t%.2f\t%.1f %%\t%.1f %%\t\n",
			m.Name, m.MeasuredValue, m.Unit, m.TargetValue, m.RatioToTarget, 100*m.OracleTimeShare,
			100*m.TimeShareByOracle[history.OracleReferenceModel])
	}
	if err := w.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "\ntargets: every ratio at least 1, and the reference-model oracle below %.0f %% of a run\n",
		100*maxModelOracleTimeShare)
	return err
}
