package lockcmd

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/lockstep/internal/cli"
)

// flockFlagEquivalents maps flock(1) flags to their lockstep equivalents.
var flockFlagEquivalents = map[string]string{"n": "try", "s": "shared", "w": "wait"}

// explainFlagError handles flag errors for commands that run CMD. If the user forgot "--", the flag may be
// meant for CMD.
func explainFlagError(cmd *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return cmdline.NewFlagUsageError(cmd, err)
	}
	if before := cmd.Flags().Args(); len(before) > 1 && !strings.HasPrefix(before[1], "/") {
		return cli.Usagef("%s: missing -- before the command; try: %s %s -- %s ...", cmd.CommandPath(), cmd.CommandPath(), before[0], before[1])
	}
	name := unknown.GetSpecifiedName()
	if known := flockFlagEquivalents[name]; known != "" && cmd.Flags().Lookup(known) != nil {
		return cli.Usagef("%s: unknown flag: -%s (did you mean %q?); run `%s --help` for usage",
			cmd.CommandPath(), name, "--"+known, cmd.CommandPath())
	}
	return cmdline.NewFlagUsageError(cmd, err)
}
