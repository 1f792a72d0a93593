package admincmd

import (
	"context"

	"github.com/spf13/cobra"

	"lockstep/api/routes"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/prose"
)

const maxSpreadPreviewLocks = 10_000

const spreadWarningFormat = `Spreading %[1]s cannot be undone. Afterward, clients will not be able to:
  - Lock %[1]s itself or store a value there.
  - Acquire locks from different slots in one request, such as %[1]s/1 and %[1]s/2. Use a common tag: %[1]s/{x}1 and %[1]s/{x}2.
  - Use %[1]s itself as the root of a group or other recipe. Recipes at %[1]s/x and below are not affected.
Sampled %[2]s in %[3]d of %[4]d slots. The slot is determined by the second path segment.
To check whether any client has used %[1]s itself, run: lockstep history %[5]s --exact
`

var errSpreadNeedsYesFlag error = &cli.Error{
	Message: "nothing was changed", ExitCode: cli.ExitNotAcquired, Hint: "if your applications can work with these restrictions, run the " +
		"command again with --yes",
}

func routesSpreadCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "spread NAMESPACE",
		SuggestFor: []string{"split", "shard"},
		Short:      "Split a large namespace into slots",
		Long: `Split a namespace into 256 slots that can be moved to different clusters. The slot is determined
by the second path segment, or by its {tag} if it has one.

This cannot be undone, and some requests will no longer be allowed. Use --dry-run to see which
ones.`,
		Example: `  lockstep routes spread /orders --dry-run
  lockstep routes spread /orders --yes && lockstep routes balance`,
		Args: cobra.MatchAll(cli.ExactArgs("NAMESPACE"), namespaceArgValidator(routes.SlotsPerNamespace)),
	}
	dryRun := cmd.Flags().Bool("dry-run", false, "show the restrictions that would apply without changing anything")
	yes := cmd.Flags().Bool("yes", false, "confirm that you want to spread the namespace permanently")
	configureRoutesCommand(conn, out, cmd, func(ctx context.Context, r *routesRunner, args []string) error {
		s, err := r.operator.Status(ctx)
		if err != nil {
			return err
		}
		if *dryRun || !*yes && !s.Routes.IsSpread(args[0]) {
			if err := r.printSpreadPreview(ctx, args[0]); err != nil || *dryRun {
				return err
			}
			return errSpreadNeedsYesFlag
		}
		if err := r.operator.CheckConflicts(ctx); err != nil {
			return err
		}
		if err := r.operator.Spread(ctx, args[0]); err != nil {
			return err
		}
		defer out.Notef("run `lockstep routes balance` to distribute the slots across clusters")
		return r.showRoutes(ctx, "/")
	})
	return cmd
}

func (r *routesRunner) printSpreadPreview(ctx context.Context, namespace string) error {
	locks, slots := 0, map[uint32]bool{}
	for l, err := range r.client.ListLocks(ctx, namespace).All() {
		if err != nil {
			return err
		}
		slots[routes.SlotForPath(l.Path)] = true
		locks++
		if locks == maxSpreadPreviewLocks {
			break
		}
	}
	if r.format != render.FormatTable {
		return render.EncodeDocument(r.out.Stdout, r.format, map[string]any{"dry_run": true, "sampled_locks": locks, "used_slots": len(slots)})
	}
	return render.Fprintf(r.out.Stdout, spreadWarningFormat, namespace, prose.Pluralize(locks, "lock"), len(slots), routes.SlotsPerNamespace,
		prose.SafeShellArg(namespace, "NAMESPACE"))
}

// namespaceArgValidator returns a validator for the optional NAMESPACE argument. If slots is nonzero, the
// namespace must also be one that can be spread across slots.
func namespaceArgValidator(slots uint32) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		if err := checkRulePath(cmd, args[0]); err != nil {
			return err
		}
		return toUsageError(cmd, routes.Range{Prefix: args[0], SlotCount: slots}.Validate())
	}
}
