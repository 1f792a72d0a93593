package main

import (
	"context"
	_ "embed"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/sim/checker"
	"lockstep/sim/swarm"
)

//go:embed demo.plan
var demoPlanText string

const demoBugDescription = `
Now the same run with a bug in the Go client: it keeps using a lock until the server reports the
loss, instead of tracking its own deadline (sim/mutants/catalog/valid-until-told.patch). The
protocol-rules oracle is disabled, because it would report the bug before it does any damage.
`

func (a *app) demoCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Plant a bug, catch it, and shrink the failure",
		Long: `Enables a deliberate bug in the Go client, and runs a fixed plan in which the bug lets two clients
hold the same lock. It then shrinks the failure and saves its timeline in the --out directory.
Exits with 0 if the bug was caught.

The demo needs the guest that includes mutants. "make sim-demo" builds it and runs this command.`,
		Example: "  lockstep-sim demo",
		Args:    rejectArguments,
	}
	cfg := swarm.DefaultConfig(2) // a fixed number of workers gives the same result on every machine
	// This is enough to remove the irrelevant faults and steps. More runs would only shorten the
	// durations, until the overlap is too brief to see in the timeline.
	cfg.MaxShrinkRuns = 36
	cfg.PlanConfig = swarm.PlanConfig{
		Mutants:         []string{"valid-until-told"},
		DisabledOracles: []string{history.OracleProtocolRules},
	}
	addShrinkAndSaveFlags(cmd, &cfg)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		a.useMutantBinaries, cfg.NativeBinary = true, a.nativeBinaryPath
		return a.withPlanRunner(cmd.Context(), func(simulate swarm.SimulateFunc) error { return a.runDemo(cmd.Context(), cfg, simulate) })
	}
	return cmd
}

func (a *app) runDemo(ctx context.Context, cfg swarm.Config, simulate swarm.SimulateFunc) error {
	p, err := plan.Parse(demoPlanText)
	if err != nil {
		return err
	}
	fmt.Fprintln(a.stdout, "Running three nodes and three clients through a partition, crashes and pauses.")
	control, err := simulate(ctx, p, checker.Options{Timeout: cfg.RunTimeout})
	if err != nil {
		return err
	}
	fmt.Fprint(a.stdout, swarm.FormatRun(swarm.NewRunSummary(p.Seed, control), "" /* replay */))
	if control.Verdict != checker.OK {
		return verdictToError(control.Verdict)
	}
	fmt.Fprint(a.stdout, demoBugDescription)
	result, err := simulate(ctx, p, cfg.CheckerOptions())
	if err != nil {
		return err
	}
	fmt.Fprint(a.stdout, swarm.FormatRun(swarm.NewRunSummary(p.Seed, result), "" /* replay */))
	if result.Verdict != checker.SafetyViolation || result.Counts.OverlappingGrants == 0 {
		return fmt.Errorf("%w: the run did not have two holders", errUnexpectedResult)
	}
	const name = "demo"
	failure, err := swarm.InvestigateFailure(ctx, a.newSwarmDeps(keepOnlyOverlapFailures(simulate), a.stdout), cfg, swarm.FailingCase{
		Name: name, Plan: p, Options: cfg.CheckerOptions(), Class: swarm.ClassifyFailure(result.Verdict, result.Findings),
		ReplayCommand: cfg.PlanReplayCommand(filepath.Join(cfg.FailureDir, name, swarm.GeneratedPlanFile)),
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(a.stdout, "\nCAUGHT: open %s in a browser to see the two holders.\n", failure.TimelineFile())
	return nil
}

// keepOnlyOverlapFailures discards failures that lack overlapping grants or a write that the fence
// rejected. Otherwise the shrinker would remove both, because one client that considers an expired
// grant valid already violates exclusion.
func keepOnlyOverlapFailures(simulate swarm.SimulateFunc) swarm.SimulateFunc {
	return func(ctx context.Context, p plan.Plan, opts checker.Options) (*checker.Result, error) {
		result, err := simulate(ctx, p, opts)
		if err == nil && (result.Counts.OverlappingGrants == 0 || result.Counts.RejectedWrites == 0) {
			result.Verdict, result.Findings = checker.OK, nil
		}
		return result, err
	}
}
