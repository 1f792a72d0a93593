package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/api/routes"
	"lockstep/client/admin/federation"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/prose"
)

func routesMoveCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var to string
	var moved routes.Range
	cmd := &cobra.Command{
		Use:   "move NAMESPACE --to CLUSTER",
		Short: "Move a namespace or slots to another cluster",
		Long: `Move a namespace to another cluster. Use / to move all namespaces that have no explicit route.

New requests wait while the current holders finish. If locks are still held after --pause, the
move is canceled with exit code 75. If the command is killed, run it again or run "lockstep
routes sync". Back up the destination cluster afterward.`,
		Example: `  lockstep routes move /orders --to b --dry-run     # preview the move
  lockstep routes move /orders --to b
  lockstep routes move /elections --to b --revoke --pause 15s
  lockstep routes move /orders --slots 0-63 --to c`,
		Args: cobra.MatchAll(cli.ExactArgs("NAMESPACE"), namespaceArgValidator(0), func(*cobra.Command, []string) error {
			if to == "" {
				return cli.Usagef("lockstep routes move: --to is missing: specify a cluster from `lockstep routes`")
			}
			return nil
		}),
	}
	cmd.Flags().StringVar(&to, "to", "", "destination `cluster`")
	cmd.Flags().Func("slots", "move only these `slots` of a spread namespace, such as 7 or 0-63", func(text string) (err error) {
		moved, err = parseHashSlotRange(text)
		return err
	})
	opts := addMoveFlags(cmd)
	configureRoutesCommand(conn, out, cmd, func(ctx context.Context, r *routesRunner, args []string) error {
		moved.Prefix = args[0]
		return r.runMove(ctx, opts, func() error { return r.operator.Move(ctx, moved, to, *opts) })
	})
	return cmd
}

// parseHashSlotRange parses a slot or slot range. The caller must set the result's Prefix.
func parseHashSlotRange(text string) (routes.Range, error) {
	from, to, several := strings.Cut(text, "-")
	if !several {
		to = from
	}
	first, errFirst := strconv.ParseUint(from, 10, 32)
	last, errLast := strconv.ParseUint(to, 10, 32)
	if errFirst != nil || errLast != nil || first > last || last >= routes.SlotsPerNamespace {
		return routes.Range{}, fmt.Errorf("expected a slot from 0 to %d, or a range such as 0-63", routes.SlotsPerNamespace-1)
	}
	return routes.Range{FirstSlot: uint32(first), SlotCount: uint32(last - first + 1)}, nil
}

func routesBalanceCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "balance [NAMESPACE]",
		SuggestFor: []string{"rebalance"},
		Short:      "Distribute slots evenly across clusters",
		Long: `Give each cluster an equal number of slots in NAMESPACE, or in every spread namespace. Load is
not taken into account. See "lockstep routes move --help" for the effect on clients.`,
		Example: `  lockstep routes balance --dry-run
  lockstep routes balance /orders`,
		Args: cobra.MatchAll(cli.MinArgs(0, "NAMESPACE"), namespaceArgValidator(routes.SlotsPerNamespace)),
	}
	opts := addMoveFlags(cmd)
	configureRoutesCommand(conn, out, cmd, func(ctx context.Context, r *routesRunner, args []string) error {
		return r.runMove(ctx, opts, func() error { return r.operator.Balance(ctx, cli.OptionalArg(args, 0), *opts) })
	})
	return cmd
}

func removeClusterCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove CLUSTER",
		Short: "Drain a cluster and remove it from the federation",
		Long: `Move all of a cluster's ranges to other clusters, and then remove it. All clusters must be
reachable. Once started, the removal cannot be reversed without wiping the cluster. See
"lockstep routes move --help" for the effect on clients.`,
		Example: `  lockstep routes remove c --dry-run
  lockstep routes remove c --to b`,
		Args: cli.ExactArgs("CLUSTER"),
	}
	to := cmd.Flags().String("to", "", "destination `cluster` for namespaces that are not spread (default: first in alphabetical order)")
	opts := addMoveFlags(cmd)
	configureRoutesCommand(conn, out, cmd, func(ctx context.Context, r *routesRunner, args []string) error {
		err := r.runMove(ctx, opts, func() error { return r.operator.Remove(ctx, args[0], *to, *opts) })
		if err == nil && !opts.DryRun {
			out.Notef("removed cluster %s; you can stop its nodes once no client configuration refers to them", args[0])
		}
		return err
	})
	return cmd
}

func addMoveFlags(cmd *cobra.Command) *federation.MoveOptions {
	opts, flags := new(federation.MoveOptions), cmd.Flags()
	flags.BoolVar(&opts.DryRun, "dry-run", false, "show the current holders and the effect on clients without moving anything")
	flags.DurationVar(&opts.MaxPause, "pause", federation.DefaultMaxPause, "maximum time to block new requests while waiting for holders")
	flags.BoolVar(&opts.Revoke, "revoke", false, "revoke held locks, which stops the commands running under them")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if opts.MaxPause <= 0 {
			return cli.Usagef("%s: invalid --pause %v: must be positive", cmd.CommandPath(), opts.MaxPause)
		}
		return nil
	}
	return opts
}

// runMove calls run to move ranges, and prints the progress and result.
func (r *routesRunner) runMove(ctx context.Context, opts *federation.MoveOptions, run func() error) error {
	if err := r.operator.CheckConflicts(ctx); err != nil {
		return err
	}
	p := &rangeMoveProgress{routesRunner: r, result: render.RangeMoveReport{DryRun: opts.DryRun}}
	opts.OnProgress = p.recordStep
	err := run()
	if busy, ok := errors.AsType[*federation.RangeBusyError](err); ok {
		p.result.BlockedStep = &render.MoveStep{Step: busy.Step}
		r.lookUpBlockingSessions(ctx, p.result.BlockedStep)
		err = &cli.Error{Message: cli.FormatError(err), ExitCode: cli.ExitNotAcquired, Hint: "retry with a longer --pause or with --revoke, or " +
			"release the locks with `lockstep release --force`"}
	}
	var targets []string
	for i := range p.result.Steps {
		r.lookUpBlockingSessions(ctx, &p.result.Steps[i])
		targets = append(targets, p.result.Steps[i].TargetCluster)
	}
	slices.Sort(targets)
	writeErr := render.WriteRangeMoves(r.out.Stdout, r.format, p.result)
	switch {
	case len(targets) == 0 && err == nil:
		r.out.Notef("there is nothing to move")
	case len(targets) > 0 && !opts.DryRun:
		for _, name := range slices.Compact(targets) {
			r.out.Notef("existing backups do not include the moved data; take a new one: lockstep backup save DIRECTORY --cluster %s",
				prose.SafeShellArg(name, "CLUSTER"))
		}
	}
	if err != nil && ctx.Err() != nil { // the caller does not print errors after a signal
		r.out.Notef("interrupted after %s (%s); run the command again to resume",
			prose.Pluralize(len(p.result.Steps), "step"), cli.FormatError(err))
	}
	return errors.Join(err, writeErr)
}

// lookUpBlockingSessions looks up the sessions that are blocking a step. If the lookup fails, only
// session IDs are shown.
func (r *routesRunner) lookUpBlockingSessions(ctx context.Context, step *render.MoveStep) {
	if len(step.State.Locks) == 0 {
		return
	}
	s, err := r.operator.Status(ctx)
	if err != nil {
		return
	}
	for _, m := range s.Clusters {
		if m.Name == step.SourceCluster && m.Err == nil {
			step.BlockingSessions, _ = inspect.New(m.Client).FindSessions(ctx, render.CollectSessionIDs(step.State.Locks, nil))
		}
	}
}

type rangeMoveProgress struct {
	*routesRunner
	result render.RangeMoveReport
	// nextPrintAt is the earliest time for another message about the current step.
	nextPrintAt time.Time
}

func (p *rangeMoveProgress) recordStep(s federation.Step) {
	switch s.Phase {
	case federation.PhaseChecked:
		p.nextPrintAt = time.Now().Add(time.Second / 2)
		if p.result.DryRun {
			p.result.Steps = append(p.result.Steps, render.MoveStep{Step: s})
		}
	case federation.PhaseDraining:
		if len(s.State.Locks) > 0 {
			p.printThrottled("%s: waiting for %s to be released, including %s",
				s.Range.String(), prose.Pluralize(s.State.BusyLocks, "lock"), s.State.Locks[0].Path)
		}
	case federation.PhaseCopying:
		p.printThrottled("%s: copied %d of %d records", s.Range.String(), s.CopiedRecords, s.State.RecordCount())
	case federation.PhaseCopied, federation.PhaseTransferred: // do not print: a blocked write would delay the handover
	case federation.PhaseMoved:
		p.result.Steps = append(p.result.Steps, render.MoveStep{Step: s})
		if p.format == render.FormatTable {
			_ = render.WriteCompletedMove(p.out.Stdout, s) // an output error should not stop the move
		}
	case federation.PhaseSyncFailed:
		p.out.Notef("some clusters did not receive the new routes; run `lockstep routes sync` later: %s",
			render.EscapedLines(cli.FormatError(s.Err)))
	}
}

func (p *rangeMoveProgress) printThrottled(format string, args ...any) {
	if now := time.Now(); now.After(p.nextPrintAt) {
		p.nextPrintAt = now.Add(2 * time.Second)
		p.out.Notef(format, args...)
	}
}
