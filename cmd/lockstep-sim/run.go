package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/chaos/nemesis"
	"lockstep/chaos/plan"
	"lockstep/cmd/internal/render"
	"lockstep/sim/checker"
	"lockstep/sim/swarm"
)

type planSourceFlags struct {
	cmd         *cobra.Command
	configFlags *planConfigFlags
	seed        uint64
	planFile    string
	// scheduleSeed overrides the seed in the plan file.
	scheduleSeed uint64
}

func addPlanSourceFlags(cmd *cobra.Command) *planSourceFlags {
	s := &planSourceFlags{cmd: cmd, configFlags: addPlanConfigFlags(cmd)}
	cmd.Flags().Uint64Var(&s.seed, "seed", 0, "generate the plan from this seed")
	cmd.Flags().StringVar(&s.planFile, "plan", "", "read the plan from this file")
	cmd.Flags().Uint64Var(&s.scheduleSeed, "schedule", 0, "override the schedule seed in the --plan file")
	return s
}

type selectedPlan struct {
	swarm.PlanConfig
	// seed comes from --seed or from the plan file.
	seed          uint64
	name          string
	plan          plan.Plan
	replayCommand string
	fromFile      bool
}

func (s *planSourceFlags) selectPlan() (selectedPlan, error) {
	if err := cmp.Or(checkMutuallyExclusive(s.cmd, "seed", "plan"), checkMutuallyExclusive(s.cmd, "seed", "schedule")); err != nil {
		return selectedPlan{}, err
	}
	if !s.cmd.Flags().Changed("seed") && s.planFile == "" {
		return selectedPlan{}, usageErrorf("%s: nothing to run: specify a --seed or a --plan", s.cmd.CommandPath())
	}
	planConfig, err := s.configFlags.buildPlanConfig(s.cmd)
	if err != nil {
		return selectedPlan{}, err
	}
	if s.planFile == "" {
		return selectedPlan{
			PlanConfig: planConfig, seed: s.seed, name: fmt.Sprintf("seed-%d", s.seed),
			plan: planConfig.GeneratePlan(s.seed), replayCommand: planConfig.SeedReplayCommand(s.seed),
		}, nil
	}
	p, err := readPlan(s.planFile)
	if err != nil {
		return selectedPlan{}, err
	}
	replay := planConfig.PlanReplayCommand(s.planFile)
	if s.cmd.Flags().Changed("schedule") {
		p.Seed = s.scheduleSeed
		replay += fmt.Sprintf(" --schedule %d", s.scheduleSeed)
	}
	name := strings.TrimSuffix(filepath.Base(s.planFile), filepath.Ext(s.planFile))
	return selectedPlan{PlanConfig: planConfig, seed: p.Seed, name: "plan-" + name, plan: p, replayCommand: replay, fromFile: true}, nil
}

func readPlan(file string) (plan.Plan, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return plan.Plan{}, err
	}
	p, err := plan.Parse(string(text))
	if err := cmp.Or(err, p.Validate()); err != nil {
		return p, fmt.Errorf("%s: %w", file, err)
	}
	return p, nil
}

func (p selectedPlan) newFailureCase(run swarm.RunSummary, opts checker.Options) swarm.FailingCase {
	opts.LogOutput, opts.HistoryOutput = nil, nil
	return swarm.FailingCase{
		Name: p.name, Plan: p.plan, Class: swarm.ClassifyFailure(run.Verdict, run.Findings), ReplayCommand: p.replayCommand, Options: opts,
	}
}

func (a *app) runSubcommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run one seed or one plan twice, and analyze a failure",
		Long: `Runs and checks a generated plan or a plan file, then runs it again to verify determinism. On
failure, it shrinks the plan, saves it in the --out directory and prints a report. Plan files are
only shrunk if you set --shrink-runs.

Use --history to save the recorded events for lockstep-sim check, and --log to see node and
client logs.`,
		Example: `  lockstep-sim run --seed 7
  lockstep-sim run --seed 7 --transport quic --log 2> log.txt
  lockstep-sim run --seed 7 --with-mutant valid-until-told --no-shrink
  lockstep-sim run --plan sim-failures/seed-7/shrunk.plan --history run.jsonl`,
		Args: rejectArguments,
	}
	src := addPlanSourceFlags(cmd)
	format := render.AddOutputFlag(cmd)
	cfg := swarm.DefaultConfig(1)
	var history string
	var log, once, noShrink bool
	flags := cmd.Flags()
	flags.StringVar(&history, "history", "", "save the history to this file")
	flags.StringVar(&cfg.TimelineFile, "timeline", "", "write the run's timeline to this HTML file")
	flags.BoolVar(&log, "log", false, "print the logs of nodes and clients to standard error")
	flags.BoolVar(&once, "once", false, "skip the second run that checks determinism")
	flags.BoolVar(&noShrink, "no-shrink", false, "do not shrink or save a failed run")
	addShrinkAndSaveFlags(cmd, &cfg)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		o, err := src.selectPlan()
		if err != nil {
			return err
		}
		cfg.PlanConfig = o.PlanConfig
		cfg.Seeds = []uint64{o.seed}
		cfg.Workers = a.workerCount
		if o.fromFile && !flags.Changed("shrink-runs") {
			cfg.MaxShrinkRuns = 0
		}
		return a.withPlanRunner(cmd.Context(), func(simulate swarm.SimulateFunc) error {
			opts := checker.Options{
				Mutants: o.Mutants, DisabledOracles: o.DisabledOracles, MaxSearchSteps: o.MaxOracleSteps,
				Timeout: cfg.RunTimeout, AllowPartialWorkload: o.fromFile,
			}
			if log {
				opts.LogOutput = a.stderr
			}
			var historyBuf bytes.Buffer
			opts.HistoryOutput = &historyBuf
			result, run, err := swarm.RunOne(cmd.Context(), simulate, o.seed, o.plan, opts, !once)
			if err == nil && history != "" {
				err = os.WriteFile(history, historyBuf.Bytes(), 0o644)
			}
			out := a.progressWriter(format)
			if err == nil && cfg.TimelineFile != "" {
				if !o.fromFile {
					result.Seed, result.SeedReplayCommand = o.seed, o.replayCommand
				}
				err = swarm.WriteTimeline(cfg.TimelineFile, a.newSwarmDeps(simulate, out), result)
			}
			if err != nil {
				return err
			}
			fmt.Fprint(out, swarm.FormatRun(run, o.replayCommand))
			var failure *swarm.Failure
			if run.Verdict.IsShrinkable() && !noShrink {
				f, err := swarm.InvestigateFailure(cmd.Context(), a.newSwarmDeps(simulate, out), cfg, o.newFailureCase(run, opts))
				if err != nil {
					return err
				}
				failure = &f
			}
			return a.printRunResult(format, runCmdOutput{RunSummary: run, Failure: failure, Timeline: cfg.TimelineFile}, result)
		})
	}
	return cmd
}

type runCmdOutput struct {
	swarm.RunSummary
	Failure           *swarm.Failure       `json:"failure,omitempty"`
	Faults            []nemesis.FaultTally `json:"faults,omitempty"`
	CoverageMarks     map[string]uint64    `json:"marks,omitempty"`
	OracleCheckCounts map[string]uint64    `json:"checks,omitempty"`
	Timeline          string               `json:"timeline,omitempty"`
}

func (a *app) printRunResult(format *render.Format, r runCmdOutput, result *checker.Result) error {
	r.Faults, r.OracleCheckCounts, r.CoverageMarks = result.RunnerResult.NemesisOutcome.Faults, map[string]uint64{}, map[string]uint64{}
	for name, o := range result.Assessments {
		r.OracleCheckCounts[name] = o.Checks
	}
	for _, m := range result.RunnerResult.MarkCounts {
		if m.Hits > 0 {
			r.CoverageMarks[m.Mark] = m.Hits
		}
	}
	if err := a.printResult(format, r, r.writeSummary); err != nil {
		return err
	}
	fmt.Fprintln(a.progressWriter(format), r.FormatResultLine())
	return verdictToError(r.Verdict)
}

func (r runCmdOutput) writeSummary(w io.Writer) error {
	c := r.Counts
	fmt.Fprintf(w, "    %d grants, %d expiries, %d waits, %d leaderships, %d marks reached\n",
		c.Grants, c.ExpiredSessions, c.QueuedRequests, c.LeaderTerms, len(r.CoverageMarks))
	var fired []string
	for _, t := range r.Faults {
		if t.InjectedCount > 0 {
			fired = append(fired, fmt.Sprintf("%s %d", t.Kind, t.InjectedCount))
		}
	}
	_, err := fmt.Fprintf(w, "    faults: %s\n", cmp.Or(strings.Join(fired, ", "), "none"))
	if err == nil && r.Timeline != "" {
		_, err = fmt.Fprintf(w, "    timeline: %s\n", r.Timeline)
	}
	return err
}
