package inspectcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/once"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/prose"
)

func jobRunsCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "runs [PREFIX]",
		SuggestFor: []string{"jobs"},
		Short:      "List run-once job history",
		Long: `List the latest attempt for each run ID under PREFIX, oldest first. Runs are recorded by
"lockstep lock --once", "lockstep lock --once-per" and the client libraries.

A run is marked unfinished if it was interrupted by a crash, a signal or a lost lock. If its host
is "unknown (restore)", it was not allowed to start, because it may have started before the cluster
was restored.`,
		Example: `  lockstep runs /cron/report
  lockstep runs -o json | jq '.runs[] | select(.state == "failed")'
  lockstep lock /migrations --once v4.2 --rerun -- ./migrate.sh     # run an ID again`,
		Args:              cli.CheckPrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	flags, limit := cli.AddReadFlags(conn, cmd), addLimitFlag(cmd, out)
	cmd.RunE = conn.WrapRunE(func(_ context.Context, c *client.Client, args []string) error {
		ctx, options := flags.PagedOptions(conn.Timeout)
		runs, read, err := once.List(ctx, c, cli.PrefixFromArgs(args), options...)
		if err != nil {
			return err
		}
		slices.SortStableFunc(runs, func(a, b once.Run) int { return a.StartTime.Compare(b.StartTime) })
		total := len(runs)
		if n := limit.effectiveLimit(*flags.Format); n > 0 && n < total {
			runs = runs[total-n:]
		}
		if err := render.WriteJobRuns(out.Stdout, *flags.Format, render.JobRunList{Runs: runs, ReadInfo: read},
			cli.PrefixFromArgs(args)); err != nil {
			return err
		}
		printOmittedCount(out, len(runs), uint64(total), "PREFIX")
		return nil
	})
	cmd.AddCommand(deleteJobRunCommand(conn, out), pruneJobRunsCommand(conn, out))
	return cmd
}

func deleteJobRunCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	return &cobra.Command{
		Use:   "delete PATH ID",
		Short: "Delete a run record",
		Long: `Delete a run record so that the same ID can run again. Requires the force permission on PATH. A
run that is in progress cannot be deleted. To free capacity, use "lockstep runs prune" instead.

A scheduled time from before the last restore still needs --retry to run again.`,
		Example:           `  lockstep runs delete /migrations v4.2`,
		Args:              cli.ExactArgs("PATH", "ID"),
		ValidArgsFunction: cli.CompletePath(conn),
		RunE: conn.WrapRunE(func(ctx context.Context, c *client.Client, args []string) error {
			path, id := args[0], args[1]
			deleted, err := once.Delete(ctx, c, path, id)
			if err != nil {
				return err
			}
			if !deleted {
				return &cli.Error{
					Message:  fmt.Sprintf("%s has no run %q", path, id),
					ExitCode: cli.ExitFailure,
					Hint:     "to list its runs: lockstep runs " + prose.SafeShellArg(path, "PATH"),
				}
			}
			return render.Fprintf(out.Stdout, "Deleted run %s of %s.\n", id, path)
		}),
	}
}

func pruneJobRunsCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var options once.PruneOptions
	cmd := &cobra.Command{
		Use:   "prune PATH",
		Short: "Delete a job's run history",
		Long: `Delete the scheduled runs of the job at PATH, for example after retiring it. Requires the read and
force permissions. A run in progress is kept, and jobs below PATH are not affected.

The job keeps one record, its floor, which prevents the deleted times from running again.`,
		Example: `  lockstep runs prune /cron/report
  lockstep runs prune /cron/report --named --floor     # remove the job completely`,
		Args:              cli.ExactArgs("PATH"),
		ValidArgsFunction: cli.CompletePath(conn),
	}
	cmd.Flags().BoolVar(&options.DeleteNamed, "named", false, "also delete named runs, so that their IDs can run again")
	cmd.Flags().BoolVar(&options.DeleteFloor, "floor", false, "also delete the floor, so that all past scheduled times can run again")
	cmd.RunE = conn.WrapRunE(func(_ context.Context, c *client.Client, args []string) error {
		path := args[0]
		pruned, err := once.Prune(cmd.Context(), c, path, options) // --timeout applies to each request
		if err != nil {
			return err
		}
		if pruned == (once.PruneResult{}) && !options.DeleteFloor {
			out.Notef("%s has no run history; to list the jobs below it, run: lockstep runs %s", path, prose.SafeShellArg(path, "PATH"))
		}
		if pruned.KeptRunning > 0 {
			out.Notef("kept a run that is in progress")
		}
		if pruned.KeptNamed > 0 {
			out.Notef("kept %s; to delete named runs, add --named", prose.Pluralize(pruned.KeptNamed, "named run"))
		}
		floor := prose.TextIf(pruned.Floor != "", " Scheduled times up to "+pruned.Floor+" cannot run again.")
		return render.Fprintf(out.Stdout, "Deleted %s of %s.%s\n", prose.Pluralize(pruned.DeletedRuns, "run"), path, floor)
	})
	return cmd
}
