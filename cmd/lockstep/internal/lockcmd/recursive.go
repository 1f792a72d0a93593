package lockcmd

import (
	"context"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/subtree"
)

type recursiveFlags struct{ enabled, dryRun, assumeYes bool }

func (f *recursiveFlags) registerFlags(cmd *cobra.Command, usage string) {
	flags := cmd.Flags()
	flags.BoolVarP(&f.enabled, "recursive", "r", false, usage)
	flags.BoolVar(&f.dryRun, "dry-run", false, "preview a --recursive change without applying it")
	flags.BoolVar(&f.assumeYes, "yes", false, "confirm a --recursive change to /, which affects the entire cluster")
}

// argsValidator returns an argument validator. If --recursive is set, it requires the named arguments, starting
// with PATH. Otherwise it delegates to plain.
func (f *recursiveFlags) argsValidator(plain cobra.PositionalArgs, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case !f.enabled && (f.dryRun || f.assumeYes):
			return cli.Usagef("%s: --dry-run and --yes require --recursive", cmd.CommandPath())
		case !f.enabled:
			return plain(cmd, args)
		}
		for _, name := range []string{"token", "if-version", "until-released"} {
			if cmd.Flags().Changed(name) {
				return cli.Usagef("%s: --%s and --recursive cannot be used together", cmd.CommandPath(), name)
			}
		}
		// Reject a trailing slash, so that "/jobs/$name" with an unset variable does not match every job.
		if len(args) != len(names) || args[0] != "/" {
			return cli.ExactArgs(names...)(cmd, args)
		}
		if !f.dryRun && !f.assumeYes {
			return cli.Usagef("%s: / covers the entire cluster; preview with --dry-run, then confirm with --yes", cmd.CommandPath())
		}
		return nil
	}
}

// applyToSubtree applies the change and prints the result. --timeout applies to each request rather
// than the whole change.
func (f *recursiveFlags) applyToSubtree(
	ctx context.Context, conn *cli.Connector, out cli.Output, path string, format render.Format, do func(*subtree.BulkChange) error,
) error {
	c, err := conn.Open(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	change := &subtree.BulkChange{Client: c, Out: out, RootPath: path, DryRun: f.dryRun, ReleaseTimeout: conn.Timeout}
	return change.PrintReport(ctx, format, do(change))
}
