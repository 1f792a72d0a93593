package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lockstep/chaos/fault"
	"lockstep/cmd/internal/render"
	"lockstep/internal/testprobe"
	"lockstep/sim/mutants/catalog"
)

func (a *app) newListCommand(use, short, long string, table func(w io.Writer), document any) *cobra.Command {
	words := strings.Fields(use)
	cmd := &cobra.Command{
		Use: words[len(words)-1], Short: short, Long: long, Args: rejectArguments,
		Example: "  lockstep-sim " + use + "\n  lockstep-sim " + use + " -o json",
	}
	format := render.AddOutputFlag(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		return a.printResult(format, document, func(out io.Writer) error {
			w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
			table(w)
			return w.Flush()
		})
	}
	return cmd
}

type faultKindOutput struct {
	Name               string             `json:"name"`
	Family             string             `json:"family"`
	Description        string             `json:"description"`
	HealingDescription string             `json:"healing"`
	Requirements       string             `json:"requirements"`
	MinDuration        time.Duration      `json:"min_duration_ns"`
	TestedGuarantee    fault.GuaranteeRef `json:"tested_guarantee"`
}

func (a *app) faultKindsCommand() *cobra.Command {
	var all []faultKindOutput
	for _, k := range fault.Kinds() {
		all = append(all, faultKindOutput{
			k.Name, k.Family, k.Description, k.HealDescription, k.RequiredCaps.String(), k.MinDuration, k.Guarantee,
		})
	}
	return a.newListCommand("kinds", "List the kinds of faults",
		`Lists the kinds of faults that plans can use. The --kinds flag accepts a full name or a single
word. For example, "partition" selects all partitions and "shape=ring" selects one shape.
MIN is the minimum duration. TESTS shows the guarantee that the fault stresses (see
docs/concepts/guarantees.md) and the oracle that checks it. JSON output also includes the
guarantee's text and the required target capabilities.`,
		func(w io.Writer) {
			fmt.Fprintln(w, "KIND\tFAMILY\tMIN\tTESTS\tDESCRIPTION")
			for _, k := range all {
				fmt.Fprintf(w, "%s\t%s\t%v\t%d %s\t%s\n", k.Name, k.Family, k.MinDuration, k.TestedGuarantee.Guarantee,
					k.TestedGuarantee.Oracle, k.Description)
			}
		}, all)
}

func (a *app) listMutantsCommand() *cobra.Command {
	return a.newListCommand("mutants list", "List the mutants",
		`Lists the mutants, which are deliberate bugs, with the rule or oracle that must catch each one.
To try one, run "make mutant-guest" and pass its name to --with-mutant.`,
		func(w io.Writer) {
			fmt.Fprintln(w, "MUTANT\tCAUGHT BY\tDESCRIPTION")
			for _, m := range catalog.All() {
				fmt.Fprintf(w, "%s\t%s\t%s\n", m.Name, m.CaughtBy, m.Description)
			}
		}, catalog.All())
}

func (a *app) coverageMarksCommand() *cobra.Command {
	var marks []string
	for _, m := range testprobe.AllMarks() {
		marks = append(marks, m.String())
	}
	return a.newListCommand("marks", "List the coverage marks that a swarm must reach",
		`Lists the coverage marks, which count how often rare code paths are executed. Use
lockstep-sim swarm --details to see which marks were not reached.`,
		func(w io.Writer) { fmt.Fprintln(w, strings.Join(marks, "\n")) }, marks)
}
