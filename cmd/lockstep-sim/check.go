package main

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"lockstep/chaos/plan"
	"lockstep/cmd/internal/render"
	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
	"lockstep/sim/checker"
	"lockstep/sim/runner"
	"lockstep/sim/timeline"
)

const stdinArgument = "-"

type checkCmdOutput struct {
	File string `json:"file"`
	checker.Report
	Timeline string `json:"timeline,omitempty"`
}

func (a *app) checkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check FILE",
		Short: "Check and visualize a saved history",
		Long: `Checks a saved history offline and prints each oracle's results. Oracles that require a live run
are listed but skipped. The run and chaos commands save a history on failure, or when you pass
--history. Use - as FILE to read from standard input.

The check also fails if the history is truncated or has nothing to check, or if an oracle reaches
its search limit.

Use --page to write an HTML report with the violations and a timeline of faults, nodes, locks and
clients. The report links to a Porcupine visualization of any non-linearizable operations.

Exit codes:
  0   no violations
  10  safety violation
  11  liveness violation
  14  not enough activity to check
  15  inconclusive
  64  usage error or malformed history
  66  file not found`,
		Example: `  lockstep-sim check run.jsonl
  lockstep-sim check sim-failures/seed-7/history.jsonl --page why.html
  lockstep-sim check run.jsonl -o json | jq '.oracles[] | select(.outcome != "ok")'`,
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return []string{"jsonl"}, cobra.ShellCompDirectiveFilterFileExt
		},
		Args: func(cmd *cobra.Command, args []string) error {
			switch len(args) {
			case 0:
				return usageErrorf("%s: FILE is missing: specify a history written by lockstep-sim run --history", cmd.CommandPath())
			case 1:
				return nil
			}
			return usageErrorf("%s: unexpected argument %q: check one history at a time", cmd.CommandPath(), args[1])
		},
	}
	format := render.AddOutputFlag(cmd)
	flags := cmd.Flags()
	page := flags.String("page", "", "write an HTML report to this file")
	steps := flags.Int("steps", oracle.DefaultMaxSteps, "maximum linearizability search steps per lock")
	_ = cmd.MarkFlagFilename("page", "html")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *steps <= 0 {
			return usageErrorf("%s: --steps %v: must be at least 1", cmd.CommandPath(), *steps)
		}
		return a.checkHistoryFile(args[0], *page, *steps, format)
	}
	return cmd
}

func (a *app) checkHistoryFile(file, page string, steps int, format *render.Format) error {
	log, name, err := readHistory(file)
	if err != nil {
		return err
	}
	j := checker.Check(log, plan.Plan{}, runner.RunResult{}, checker.Options{Mutants: log.Header().Mutants, MaxSearchSteps: steps})
	if page != "" {
		var text bytes.Buffer
		if err := timeline.WritePage(&text, j); err != nil {
			return err
		}
		if err := os.WriteFile(page, text.Bytes(), 0o644); err != nil {
			return err
		}
	}
	result := checkCmdOutput{File: file, Report: j.Report(), Timeline: page}
	if err := a.printResult(format, result, func(w io.Writer) error { return result.WriteText(w, name) }); err != nil {
		return err
	}
	if page != "" && *format == render.FormatTable {
		fmt.Fprintf(a.stdout, "report written to %s\n", page)
	}
	fmt.Fprintf(a.progressWriter(format), "verdict=%v\n", j.Verdict)
	return verdictToError(j.Verdict)
}

// readHistory reads a history from a file or standard input. It also returns a name to use in messages.
func readHistory(file string) (log *history.Log, name string, err error) {
	in, name := os.Stdin, "standard input"
	if file != stdinArgument {
		in, err = os.Open(file)
		if err != nil {
			return nil, "", err
		}
		defer in.Close()
		name = file
	}
	log, err = history.ReadAll(in)
	if err != nil {
		return nil, "", fmt.Errorf("%s: %w", name, err)
	}
	return log, name, nil
}
