package inspectcmd

import (
	"math"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

const defaultTerminalRowLimit = 100

type limitFlag struct {
	cmd   *cobra.Command
	out   cli.Output
	value uint32
}

func addLimitFlag(cmd *cobra.Command, out cli.Output) *limitFlag {
	f := &limitFlag{cmd: cmd, out: out}
	cmd.Flags().Uint32Var(&f.value, "limit", 0,
		"show at most `N` entries, or 0 for all (default: 100 for tables on a terminal, otherwise all)")
	return f
}

// effectiveLimit returns the limit, or 0 for no limit. Output for scripts is never truncated unless
// --limit is set.
func (f *limitFlag) effectiveLimit(format render.Format) int {
	if !f.cmd.Flags().Changed("limit") && format == render.FormatTable && cli.IsTerminal(f.out.Stdout) {
		return defaultTerminalRowLimit
	}
	return int(min(f.value, math.MaxInt32))
}

// printOmittedCount prints the number of omitted entries, if any. narrow lists the filters to suggest.
func printOmittedCount(out cli.Output, limit int, total uint64, narrow string) {
	if limit > 0 && uint64(limit) < total {
		out.Notef("%d more not shown (%d total); filter with %s, or use --limit 0 to show all", total-uint64(limit), total, narrow)
	}
}
