//go:build unix

// Command lockstepd runs a Lockstep node or a local development cluster. The server itself is
// implemented in package nodes.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/internal/version"
	"lockstep/cmd/lockstepd/internal/exitcode"
)

func main() {
	os.Exit(int(runCommandLine(os.Args[1:], os.Stdout, os.Stderr)))
}

func runCommandLine(args []string, stdout, stderr io.Writer) exitcode.Code {
	root := rootCommand(stdout, stderr)
	root.SetArgs(args)
	err := root.Execute()
	if err == nil {
		return exitcode.OK
	}
	if errors.As(err, new(cmdline.UsageError)) { // already prefixed with the command name
		fmt.Fprintln(stderr, err)
		return exitcode.Usage
	}
	printStderrf(stderr, "%s", render.EscapedLines(err.Error()))
	return exitCodeForError(err)
}

// printStderrf prints a message. It escapes the arguments, which may come from a file or another node.
func printStderrf(stderr io.Writer, format string, args ...any) {
	_ = render.Fprintf(stderr, "lockstepd: "+format+"\n", args...) // there is nowhere to report the failure
}

func rootCommand(stdout, stderr io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use:   "lockstepd",
		Short: "Run a Lockstep node or a development cluster",
		Long:  `lockstepd is the server for Lockstep, a distributed lock service.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
   0  clean shutdown
   1  other error
  64  invalid flags or arguments
  70  halted for safety; restart the node
  73  disk full; free some space before restarting
  74  disk failure or corrupt data
  75  port or data directory in use
  78  invalid configuration, certificates or data directory`),
		Example: `  lockstepd dev
  lockstepd serve --config /etc/lockstep/node.yaml`,
	}
	root.PersistentPreRunE = checkPathFlags
	cmdline.ConfigureRootCommand(root, stdout, stderr)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return usageErrorf("%s: %w", cmd.Name(), cmdline.AddFlagSuggestion(cmd, err))
	})
	root.AddCommand(serveCommand(stdout, stderr), healthCommand(stdout, nodeconfig.DefaultFilePath), devCommand(stdout), certsCommand(stdout),
		prestopCommand(stdout), recoverCommand(stdout), backupCommand(stdout, stderr), cmdline.ManPagesCommand("lockstepd", version.String()))
	version.AddToCommand(root, "", noArgs)
	cmdline.AllowDayAndWeekUnits(root)
	cmdline.DisableOctalIntegers(root)
	return root
}

// checkPathFlags rejects a path such as --data=~/lockstep, which the shell does not expand.
func checkPathFlags(cmd *cobra.Command, _ []string) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !nodeconfig.IsPathFlag(f.Name) && f.Name != "dir" && f.Name != "rehearse" {
			return
		}
		if pathErr := nodeconfig.CheckPath(f.Value.String()); pathErr != nil {
			err = usageErrorf("%s: --%s: %w", cmd.Name(), f.Name, pathErr)
		}
	})
	return err
}

// requireArgCount validates the argument count. name identifies a missing argument in error messages.
func requireArgCount(minArgs, maxArgs int, name string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < minArgs:
			return usageErrorf("%s: %s is missing: %s", cmd.Name(), name, cmd.UseLine())
		case len(args) > maxArgs:
			return usageErrorf("%s: unexpected argument %q: %s", cmd.Name(), args[maxArgs], cmd.UseLine())
		}
		return nil
	}
}

var noArgs = requireArgCount(0, 0, "")
