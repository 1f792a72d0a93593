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

// chaosCommands returns the commands that run plans on real processes.
func (a *app) chaosCommands() []*cobra.Command {
	return []*cobra.Command{a.chaosCommand(), a.agentCommand()}
}

// agentCommand returns the command that runs one client process of `lockstep-sim chaos`.
func (a *app) agentCommand() *cobra.Command {
	return &cobra.Command{
		Use: "agent", Short: "Run a client process for lockstep-sim chaos", Hidden: true, Args: noArguments,
		Long: `Runs a client process on behalf of lockstep-sim chaos. It reads instructions from standard
input and writes recorded events to standard output.`,
		Example: "  lockstep-sim chaos --time 1m",
		RunE:    func(*cobra.Command, []string) error { return agent.Run(os.Stdin, a.stdout, a.stderr) },
	}
}

// chaosRun holds the flags of `lockstep-sim chaos`.
type chaosRun struct {
	app       *app
	seed      uint64
	duration  time.Duration
	plan      string
	lockstepd string
	out       string
	keep      string
	mutants   []string
	strict    bool
}

func (a *app) chaosCommand() *cobra.Command {
	r := &chaosRun{app: a}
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
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return r.run(cmd) },
	}
	flags := cmd.Flags()
	flags.Uint64Var(&r.seed, "seed", 0, "generate the plan from this seed (default: a random seed)")
	flags.DurationVar(&r.duration, "time", 2*time.Minute, "how long to inject faults")
	flags.StringVar(&r.plan, "plan", "", "read the plan from this file, skipping simulator-only steps and faults")
	flags.BoolVar(&r.strict, "strict", false, "fail if the grants, leases, keys and faults in --plan do not occur")
	flags.StringVar(&r.lockstepd, "lockstepd", "", "a lockstepd built with probes (default chaos/lockstepd next to this binary)")
	flags.StringVar(&r.out, "out", "chaos-failures", "directory to save failed runs in")
	flags.StringVar(&r.keep, "history", "", "save the history to this file, even if the run passes")
	flags.StringSliceVar(&r.mutants, "with-mutant", nil, "enable these mutants in the nodes (see lockstep-sim mutants list)")
	return cmd
}

// choose returns the plan to run.
func (r *chaosRun) choose(cmd *cobra.Command) (plan.Plan, error) {
	if err := chooseOne(cmd, "seed", "plan"); err != nil {
		return plan.Plan{}, err
	}
	if r.plan != "" {
		p, err := readPlan(r.plan)
		if err != nil {
			return p, err
		}
		p = process.AdaptPlan(p)
		r.seed = p.Seed
		return p, p.Validate()
	}
	if !cmd.Flags().Changed("seed") {
		r.seed = uint64(rand.Uint32())
	}
	if r.duration < time.Second {
		return plan.Plan{}, usage("%s: --time %v: must be at least 1s", cmd.CommandPath(), r.duration)
	}
	return process.GeneratePlan(r.seed, r.duration), nil
}

func (r *chaosRun) run(cmd *cobra.Command) error {
	p, err := r.choose(cmd)
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	daemon, err := r.app.findProgram(r.lockstepd, filepath.Join("chaos", "lockstepd"))
	if err != nil {
		return fmt.Errorf("%w: build it with `make chaos` (`make mutants-chaos` for mutants), or set its path with --lockstepd", err)
	}
	dir, err := os.MkdirTemp("", "lockstep-chaos-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	out := r.app.stdout
	fmt.Fprintf(out, "seed %d: %d nodes, %d client processes with %d workers, %d faults in %v\n",
		r.seed, len(p.Settings.Nodes()), len(p.Clients()), len(p.Workers), len(p.Faults), p.Settings.Duration)
	j, err := r.simulate(cmd.Context(), p, process.Config{
		LockstepdPath: daemon, AgentCommand: []string{self, "agent"}, Dir: dir, StateLimits: world.HistoryLimits(engine.DefaultLimits()),
		Mutants: r.mutants, ProgressWriter: out,
	})
	if err != nil {
		return err
	}
	if r.keep != "" {
		if err := writeHistory(r.keep, j.History); err != nil {
			return err
		}
	}
	if err := writeChaosReport(out, j); err != nil {
		return err
	}
	if j.Verdict != checker.OK {
		if err := r.keepFailure(out, dir, j); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "seed=%d verdict=%v\n", r.seed, j.Verdict)
	return errorOf(j.Verdict)
}

// simulate runs a plan on real processes and checks the history.
func (r *chaosRun) simulate(ctx context.Context, p plan.Plan, cfg process.Config) (*checker.Result, error) {
	w, err := process.New(p, cfg)
	if err != nil {
		return nil, err
	}
	played, err := w.Run(ctx)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if played.History == nil {
		return nil, err
	}
	known := runner.RunResult{World: played.Outcome}
	known.Monitors = monitors.Report{CheckCountByOracle: map[string]uint64{history.OracleReplicaState: played.ComparisonCount}}
	for _, says := range played.Mismatches {
		known.Monitors.Findings = append(known.Monitors.Findings, history.Finding{Oracle: history.OracleReplicaState, Message: says})
	}
	if len(played.UnexpectedExits) > 0 {
		err = errors.Join(err, errors.New(strings.Join(played.UnexpectedExits, "; ")))
	}
	if err != nil {
		known.SimulatorError = err.Error()
	}
	return checker.Check(played.History, p, known, checker.Options{Mutants: r.mutants, AllowPartialWorkload: r.plan != "" && !r.strict}), nil
}

// writeChaosReport prints which faults fired and what the oracles found.
func writeChaosReport(w io.Writer, j *checker.Result) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	r := j.RunnerResult.World
	fmt.Fprintf(w, "\nthe cluster recovered %v after healing, with %d log entries\n", r.SettleTime.Round(100*time.Millisecond), r.Entries)
	fmt.Fprintf(w, "clients acquired %d leases, %d of them over HTTP\n", j.Counts.Leases, j.Counts.OverHTTP)
	fmt.Fprintf(w, "Redis clients acquired keys %d times\n\n", j.Counts.OverRedis)
	fmt.Fprintln(t, "FAULT\tPLANNED\tFIRED\tMISSED")
	for _, f := range r.Faults {
		fmt.Fprintf(t, "%s\t%d\t%d\t%d\n", f.Kind, f.Planned, f.Fired, f.Missed+f.Unable)
	}
	fmt.Fprintln(t)
	return errors.Join(t.Flush(), j.Report().WriteText(w, "history"))
}

// keepFailure saves a failed run's history, plan and logs, and prints their location.
func (r *chaosRun) keepFailure(w io.Writer, dir string, j *checker.Result) error {
	to := filepath.Join(r.out, fmt.Sprintf("seed-%d", r.seed))
	file := filepath.Join(to, "history.jsonl")
	if err := errors.Join(
		os.RemoveAll(to), os.CopyFS(filepath.Join(to, "logs"), os.DirFS(filepath.Join(dir, "logs"))),
		os.WriteFile(filepath.Join(to, "plan"), []byte(j.Plan.String()), 0o644), writeHistory(file, j.History),
	); err != nil {
		return err
	}
	fmt.Fprintf(w, "saved the history, plan and logs in %s\n"+
		"to check the history again: lockstep-sim check %s\nto run the plan again: lockstep-sim chaos --plan %s\n",
		to, file, filepath.Join(to, "plan"))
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
