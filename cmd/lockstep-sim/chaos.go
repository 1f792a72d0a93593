//go:build unix

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lockstep/chaos/plan"
	"lockstep/chaos/process"
	"lockstep/chaos/process/agent"
	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/sim/checker"
	"lockstep/sim/monitors"
	"lockstep/sim/runner"
	"lockstep/sim/world"
)

func (a *app) chaosCommands() []*cobra.Command {
	return []*cobra.Command{a.chaosCommand(), a.chaosAgentCommand()}
}

// chaosAgentCommand returns the command that runs one client process of `lockstep-sim chaos`.
func (a *app) chaosAgentCommand() *cobra.Command {
	return &cobra.Command{
		Use: "agent", Short: "Run a client process for lockstep-sim chaos", Hidden: true, Args: rejectArguments,
		Long: `Runs a client process on behalf of lockstep-sim chaos. It reads instructions from standard
input and writes recorded events to standard output.`,
		Example: "  lockstep-sim chaos --time 1m",
		RunE:    func(*cobra.Command, []string) error { return agent.Run(os.Stdin, a.stdout, a.stderr) },
	}
}

type chaosOptions struct {
	app                    *app
	seed                   uint64
	faultDuration          time.Duration
	planFile               string
	lockstepdPath          string
	failureDir             string
	historyFile            string
	mutants                []string
	requirePlannedActivity bool
}

func (a *app) chaosCommand() *cobra.Command {
	r := &chaosOptions{app: a}
	cmd := &cobra.Command{
		Use:   "chaos",
		Short: "Run a plan on real processes: kill -9, SIGSTOP, network faults, disk swaps",
		Long: `Runs a plan against a real cluster on loopback, with real disks, QUIC and mutual TLS. While the
clients run their workload, the command kills and pauses processes, swaps disks, and injects
network faults through a relay. It then heals a quorum and checks the history with the same
oracles as the simulator.

A seed always generates the same plan, but real processes are not deterministic. If a run fails,
its history, plan and node logs are saved in the --out directory.`,
		Example: `  lockstep-sim chaos --time 2m
  lockstep-sim chaos --seed 7 --time 1m
  lockstep-sim chaos --plan my.plan --history run.jsonl`,
		Args: rejectArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return r.run(cmd) },
	}
	flags := cmd.Flags()
	flags.Uint64Var(&r.seed, "seed", 0, "generate the plan from this seed (default: a random seed)")
	flags.DurationVar(&r.faultDuration, "time", 2*time.Minute, "how long to inject faults")
	flags.StringVar(&r.planFile, "plan", "", "read the plan from this file, skipping simulator-only steps and faults")
	flags.BoolVar(&r.requirePlannedActivity, "strict", false, "fail if the grants, leases, keys and faults in --plan do not occur")
	flags.StringVar(&r.lockstepdPath, "lockstepd", "", "a lockstepd built with probes (default chaos/lockstepd next to this binary)")
	flags.StringVar(&r.failureDir, "out", "chaos-failures", "directory to save failed runs in")
	flags.StringVar(&r.historyFile, "history", "", "save the history to this file, even if the run passes")
	flags.StringSliceVar(&r.mutants, "with-mutant", nil, "enable these mutants in the nodes (see lockstep-sim mutants list)")
	return cmd
}

func (o *chaosOptions) loadOrGeneratePlan(cmd *cobra.Command) (plan.Plan, error) {
	if err := checkMutuallyExclusive(cmd, "seed", "plan"); err != nil {
		return plan.Plan{}, err
	}
	if o.planFile != "" {
		p, err := readPlan(o.planFile)
		if err != nil {
			return p, err
		}
		p = process.AdaptPlan(p)
		o.seed = p.Seed
		return p, p.Validate()
	}
	if !cmd.Flags().Changed("seed") {
		o.seed = uint64(rand.Uint32())
	}
	if o.faultDuration < time.Second {
		return plan.Plan{}, usageErrorf("%s: --time %v: must be at least 1s", cmd.CommandPath(), o.faultDuration)
	}
	return process.GeneratePlan(o.seed, o.faultDuration), nil
}

func (o *chaosOptions) run(cmd *cobra.Command) error {
	p, err := o.loadOrGeneratePlan(cmd)
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	daemon, err := o.app.findBinary(o.lockstepdPath, filepath.Join("chaos", "lockstepd"))
	if err != nil {
		return fmt.Errorf("%w: build it with `make chaos` (`make mutants-chaos` for mutants), or set its path with --lockstepd", err)
	}
	dir, err := os.MkdirTemp("", "lockstep-chaos-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	out := o.app.stdout
	fmt.Fprintf(out, "seed %d: %d nodes, %d client processes with %d workers, %d faults in %v\n",
		o.seed, len(p.Settings.Nodes()), len(p.Clients()), len(p.Workers), len(p.Faults), p.Settings.Duration)
	result, err := o.runAndCheckPlan(cmd.Context(), p, process.Config{
		LockstepdPath: daemon, AgentCommand: []string{self, "agent"}, Dir: dir, StateLimits: world.HistoryLimits(engine.DefaultLimits()),
		Mutants: o.mutants, ProgressWriter: out,
	})
	if err != nil {
		return err
	}
	if o.historyFile != "" {
		if err := writeHistory(o.historyFile, result.History); err != nil {
			return err
		}
	}
	if err := writeChaosReport(out, result); err != nil {
		return err
	}
	if result.Verdict != checker.OK {
		if err := o.saveFailedRun(out, dir, result); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "seed=%d verdict=%v\n", o.seed, result.Verdict)
	return verdictToError(result.Verdict)
}

// runAndCheckPlan runs a plan on real processes and checks the history.
func (o *chaosOptions) runAndCheckPlan(ctx context.Context, p plan.Plan, cfg process.Config) (*checker.Result, error) {
	w, err := process.New(p, cfg)
	if err != nil {
		return nil, err
	}
	run, err := w.Run(ctx)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if run.History == nil {
		return nil, err
	}
	runResult := runner.RunResult{NemesisOutcome: run.Outcome}
	runResult.MonitorReport = monitors.Report{CheckCountByOracle: map[string]uint64{history.OracleReplicaState: run.EntryComparisonCount}}
	for _, message := range run.EntryMismatches {
		runResult.MonitorReport.Findings = append(runResult.MonitorReport.Findings,
			history.Finding{Oracle: history.OracleReplicaState, Message: message})
	}
	if len(run.UnexpectedExits) > 0 {
		err = errors.Join(err, errors.New(strings.Join(run.UnexpectedExits, "; ")))
	}
	if err != nil {
		runResult.SimulatorError = err.Error()
	}
	return checker.Check(run.History, p, runResult,
		checker.Options{Mutants: o.mutants, AllowPartialWorkload: o.planFile != "" && !o.requirePlannedActivity}), nil
}

func writeChaosReport(w io.Writer, result *checker.Result) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	r := result.RunnerResult.NemesisOutcome
	fmt.Fprintf(w, "\nthe cluster recovered %v after healing, with %d log entries\n", r.SettleTime.Round(100*time.Millisecond), r.LastLogIndex)
	fmt.Fprintf(w, "clients acquired %d leases, %d of them over HTTP\n", result.Counts.Leases, result.Counts.HTTPLeases)
	fmt.Fprintf(w, "Redis clients acquired keys %d times\n\n", result.Counts.RedisAcquires)
	fmt.Fprintln(t, "FAULT\tPLANNED\tFIRED\tMISSED")
	for _, f := range r.Faults {
		fmt.Fprintf(t, "%s\t%d\t%d\t%d\n", f.Kind, f.PlannedCount, f.InjectedCount, f.SkippedCount+f.UnsupportedCount)
	}
	fmt.Fprintln(t)
	return errors.Join(t.Flush(), result.Report().WriteText(w, "history"))
}

// saveFailedRun saves a failed run's history, plan and logs, and prints their location.
func (o *chaosOptions) saveFailedRun(w io.Writer, dir string, result *checker.Result) error {
	failureDir := filepath.Join(o.failureDir, fmt.Sprintf("seed-%d", o.seed))
	file := filepath.Join(failureDir, "history.jsonl")
	if err := errors.Join(
		os.RemoveAll(failureDir), os.CopyFS(filepath.Join(failureDir, "logs"), os.DirFS(filepath.Join(dir, "logs"))),
		os.WriteFile(filepath.Join(failureDir, "plan"), []byte(result.Plan.String()), 0o644), writeHistory(file, result.History),
	); err != nil {
		return err
	}
	fmt.Fprintf(w, "saved the history, plan and logs in %s\n"+
		"to check the history again: lockstep-sim check %s\nto run the plan again: lockstep-sim chaos --plan %s\n",
		failureDir, file, filepath.Join(failureDir, "plan"))
	return nil
}

func writeHistory(path string, log *history.Log) error {
	var text bytes.Buffer
	writer := history.NewWriter(&text)
	for _, l := range log.Lines {
		if err := writer.WriteLine(l); err != nil {
			return err
		}
	}
	return os.WriteFile(path, text.Bytes(), 0o644)
}
