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

// source holds the flags that select one plan: a seed or a file.
type source struct {
	cmd    *cobra.Command
	recipe *recipeFlags
	seed   uint64
	plan   string
	// schedule overrides the seed in the plan file.
	schedule uint64
}

func addSourceFlags(cmd *cobra.Command) *source {
	s := &source{cmd: cmd, recipe: addRecipeFlags(cmd)}
	cmd.Flags().Uint64Var(&s.seed, "seed", 0, "generate the plan from this seed")
	cmd.Flags().StringVar(&s.plan, "plan", "", "read the plan from this file")
	cmd.Flags().Uint64Var(&s.schedule, "schedule", 0, "override the schedule seed in the --plan file")
	return s
}

// selection is a plan with everything needed to run it.
type selection struct {
	swarm.PlanConfig
	// seed comes from --seed or from the plan file.
	seed uint64
	name string
	plan plan.Plan
	// replay is the command that runs the plan again.
	replay   string
	fromFile bool
}

func (s *source) resolve() (selection, error) {
	if err := cmp.Or(chooseOne(s.cmd, "seed", "plan"), chooseOne(s.cmd, "seed", "schedule")); err != nil {
		return selection{}, err
	}
	if !s.cmd.Flags().Changed("seed") && s.plan == "" {
		return selection{}, usage("%s: nothing to run: specify a --seed or a --plan", s.cmd.CommandPath())
	}
	recipe, err := s.recipe.recipe(s.cmd)
	if err != nil {
		return selection{}, err
	}
	if s.plan == "" {
		return selection{
			PlanConfig: recipe, seed: s.seed, name: fmt.Sprintf("seed-%d", s.seed),
			plan: recipe.GeneratePlan(s.seed), replay: recipe.SeedReplayCommand(s.seed),
		}, nil
	}
	p, err := readPlan(s.plan)
	if err != nil {
		return selection{}, err
	}
	replay := recipe.PlanReplayCommand(s.plan)
	if s.cmd.Flags().Changed("schedule") {
		p.Seed = s.schedule
		replay += fmt.Sprintf(" --schedule %d", s.schedule)
	}
	name := strings.TrimSuffix(filepath.Base(s.plan), filepath.Ext(s.plan))
	return selection{PlanConfig: recipe, seed: p.Seed, name: "plan-" + name, plan: p, replay: replay, fromFile: true}, nil
}

// readPlan parses and validates a plan file.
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

// failure builds the swarm.FailingCase for a failed run.
func (o selection) failure(run swarm.RunSummary, opts checker.Options) swarm.FailingCase {
	opts.LogOutput, opts.HistoryOutput = nil, nil
	return swarm.FailingCase{Name: o.name, Plan: o.plan, Class: swarm.ClassifyFailure(run.Verdict, run.Findings), ReplayCommand: o.replay, Options: opts}
}

func (a *app) runCommand() *cobra.Command {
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
		Args: noArguments,
	}
	src := addSourceFlags(cmd)
	format := render.OutputFlag(cmd)
	cfg := swarm.DefaultConfig(1)
	var history string
	var log, once, noShrink bool
	flags := cmd.Flags()
	flags.StringVar(&history, "history", "", "save the history to this file")
	flags.StringVar(&cfg.TimelineFile, "timeline", "", "write the run's timeline to this HTML file")
	flags.BoolVar(&log, "log", false, "print the logs of nodes and clients to standard error")
	flags.BoolVar(&once, "once", false, "skip the second run that checks determinism")
	flags.BoolVar(&noShrink, "no-shrink", false, "do not shrink or save a failed run")
	failureFlags(cmd, &cfg)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		o, err := src.resolve()
		if err != nil {
			return err
		}
		cfg.PlanConfig = o.PlanConfig
		cfg.Seeds = []uint64{o.seed}
		cfg.Workers = a.workers
		if o.fromFile && !flags.Changed("shrink-runs") {
			cfg.MaxShrinkRuns = 0
		}
		return a.withRunner(cmd.Context(), func(play swarm.SimulateFunc) error {
			opts := checker.Options{Mutants: o.Mutants, DisabledOracles: o.DisabledOracles, MaxSearchSteps: o.MaxOracleSteps, Timeout: cfg.RunTimeout, AllowPartialWorkload: o.fromFile}
			if log {
				opts.LogOutput = a.stderr
			}
			var kept bytes.Buffer
			opts.HistoryOutput = &kept
			j, run, err := swarm.RunOne(cmd.Context(), play, o.seed, o.plan, opts, !once)
			if err == nil && history != "" {
				err = os.WriteFile(history, kept.Bytes(), 0o644)
			}
			out := a.progress(format)
			if err == nil && cfg.TimelineFile != "" {
				err = swarm.WriteTimeline(cfg.TimelineFile, a.deps(play, out), j)
			}
			if err != nil {
				return err
			}
			fmt.Fprint(out, swarm.FormatRun(run, o.replay))
			var failure *swarm.Failure
			if run.Verdict.IsShrinkable() && !noShrink {
				f, err := swarm.InvestigateFailure(cmd.Context(), a.deps(play, out), cfg, o.failure(run, opts))
				if err != nil {
					return err
				}
				failure = &f
			}
			return a.writeRun(format, runOutput{RunSummary: run, Failure: failure, Timeline: cfg.TimelineFile}, j)
		})
	}
	return cmd
}

// runOutput is the JSON or YAML output for one run.
type runOutput struct {
	swarm.RunSummary
	Failure  *swarm.Failure       `json:"failure,omitempty"`
	Faults   []nemesis.FaultTally `json:"faults,omitempty"`
	Marks    map[string]uint64    `json:"marks,omitempty"`
	Checks   map[string]uint64    `json:"checks,omitempty"`
	Timeline string               `json:"timeline,omitempty"`
}

func (a *app) writeRun(format *render.Format, r runOutput, j *checker.Result) error {
	r.Faults, r.Checks, r.Marks = j.RunnerResult.World.Faults, map[string]uint64{}, map[string]uint64{}
	for name, o := range j.Assessments {
		r.Checks[name] = o.Checks
	}
	for _, m := range j.RunnerResult.Marks {
		if m.Hits > 0 {
			r.Marks[m.Mark] = m.Hits
		}
	}
	if err := a.show(format, r, r.writeSummary); err != nil {
		return err
	}
	fmt.Fprintln(a.progress(format), r.FormatResultLine())
	return errorOf(r.Verdict)
}

// writeSummary prints the run's statistics.
func (r runOutput) writeSummary(w io.Writer) error {
	c := r.Counts
	fmt.Fprintf(w, "    %d grants, %d expiries, %d waits, %d leaderships, %d marks reached\n",
		c.Grants, c.Expiries, c.Waits, c.Leaderships, len(r.Marks))
	var fired []string
	for _, t := range r.Faults {
		if t.Fired > 0 {
			fired = append(fired, fmt.Sprintf("%s %d", t.Kind, t.Fired))
		}
	}
	_, err := fmt.Fprintf(w, "    faults: %s\n", cmp.Or(strings.Join(fired, ", "), "none"))
	if err == nil && r.Timeline != "" {
		_, err = fmt.Fprintf(w, "    timeline: %s\n", r.Timeline)
	}
	return err
}
