//go:build unix

// Command lockstepd runs a node of a Lockstep cluster, or a whole cluster for development. Package
// nodes implements the service.
package main

import (
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"lockstep/cmd/lockstepd/exits"
	"lockstep/cmd/lockstepd/settings"
	"lockstep/cmd/manual"
	"lockstep/cmd/span"
	"lockstep/cmd/suggest"
	"lockstep/cmd/version"
)

func main() {
	os.Exit(int(run(os.Args[1:], os.Stdout, os.Stderr)))
}

// run executes the command line and returns the exit code.
func run(args []string, stdout, stderr io.Writer) exits.Code {
	root := rootCommand(stdout, stderr)
	root.SetArgs(args)
	err := root.Execute()
	if err == nil {
		return exits.OK
	}
	fmt.Fprintf(stderr, "lockstepd: %v\n", err)
	return codeOf(err)
}

func rootCommand(stdout, stderr io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use:   "lockstepd",
		Short: "Run a Lockstep node or a development cluster",
		Long: `lockstepd is the server of Lockstep, a distributed lock service.

Exit codes: 0 stopped on request; 64 wrong flags; 70 halted to protect its guarantees (start it
again); 73 disk full (free some space first); 74 disk failed or data damaged; 75 port or data
directory in use; 78 configuration, certificates or data directory unusable.`,
		Example: `  lockstepd dev
  lockstepd serve --config /etc/lockstep/node.yaml`,
		Args:          noSubcommand,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return usagef("%s: %w", cmd.Name(), suggest.Flag(cmd, err))
	})
	root.AddCommand(serveCommand(stdout, stderr), healthCommand(stdout, settings.StandardFile), devCommand(stdout), certsCommand(stdout),
		recoverCommand(stdout), manual.Command("lockstepd", version.String()))
	version.AddTo(root, "", nothing)
	span.Everywhere(root)
	return root
}

// noSubcommand reports an argument that is not a subcommand, and suggests one.
func noSubcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return usagef("%w", suggest.Command(cmd, args[0]))
}

// nothing reports any argument as an error.
func nothing(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usagef("%s: unexpected argument %q: %s", cmd.Name(), args[0], cmd.UseLine())
	}
	return nil
}
