package lockcmd

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/lockstep/internal/cli"
)

// flockFlags maps flags of flock(1) to those of lockstep lock.
var flockFlags = map[string]string{"n": "try", "s": "shared", "w": "wait"}

// unknownFlag explains an invalid flag of a command that runs CMD. The flag may belong to CMD, if -- is missing.
func unknownFlag(cmd *cobra.Command, err error) error {
	unknown, is := errors.AsType[*pflag.NotExistError](err)
	if !is {
		return cmdline.FlagError(cmd, err)
	}
	if before := cmd.Flags().Args(); len(before) > 1 && !strings.HasPrefix(before[1], "/") {
		return cli.Usagef("%s: write -- before the command: %s %s -- %s ...", cmd.CommandPath(), cmd.CommandPath(), before[0], before[1])
	}
	name := unknown.GetSpecifiedName()
	if known := flockFlags[name]; known != "" && cmd.Flags().Lookup(known) != nil {
		return cli.Usagef("%s: no such flag: -%s (did you mean %q?); %s --help lists all flags",
			cmd.CommandPath(), name, "--"+known, cmd.CommandPath())
	}
	return cmdline.FlagError(cmd, err)
}
