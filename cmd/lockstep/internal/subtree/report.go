package subtree

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/prose"
)

// PrintReport prints each item and a summary, and returns the command's final error. stopErr is the
// error from ReleaseGrants or ClearValues.
func (c *BulkChange) PrintReport(ctx context.Context, format render.Format, stopErr error) error {
	if stopErr != nil {
		stopErr = cmp.Or(context.Cause(ctx), stopErr) // a signal takes precedence for the exit code
		if c.DryRun || len(c.items) == 0 {
			return stopErr
		}
	}
	if err := c.printItems(format); err != nil {
		return err
	}
	counts := map[Outcome]int{}
	for _, item := range c.items {
		counts[item.Outcome]++
	}
	c.printSummary(counts)
	switch {
	case stopErr != nil:
		c.Out.Notef("stopped early; to see what is left, run the command again with --dry-run")
		return stopErr
	case slices.ContainsFunc(c.items, func(item Item) bool { return item.permissionDenied }):
		c.Out.Notef("run `lockstep acl` to see your permissions")
		return cli.ExitError(cli.ExitNotPermitted)
	case !c.DryRun && counts[OutcomeReleased]+counts[OutcomeCleared] < len(c.items):
		return cli.ExitError(cli.ExitNotAcquired)
	}
	return nil
}

func (c *BulkChange) printItems(format render.Format) error {
	if format != render.FormatTable {
		return render.EncodeDocument(c.Out.Stdout, format,
			map[string]any{"path": c.RootPath, "dry_run": c.DryRun, c.itemNoun: append([]Item{}, c.items...)})
	}
	w := bufio.NewWriter(c.Out.Stdout)
	for _, item := range c.items {
		line := item.formatLine()
		if !c.DryRun {
			line += ": " + string(item.Outcome)
		}
		if item.Error != "" {
			line += ": " + item.Error
		}
		_ = render.Fprintf(w, "%s\n", line) // Flush returns the error
	}
	return w.Flush()
}

func (item Item) formatLine() string {
	g := item.Grant
	if g == nil {
		return fmt.Sprintf("%s (version %v)", item.Path, item.ValueVersion)
	}
	holder := fmt.Sprint("session ", g.Session)
	switch {
	case g.IsLease:
		holder = fmt.Sprint("lease ", g.Session)
	case g.Session == 0:
		holder = "a closed session"
	}
	return fmt.Sprintf("%s (%v, token %v, held by %s)", item.Path, g.Mode, g.Token, holder)
}

func (c *BulkChange) printSummary(counts map[Outcome]int) {
	var parts []string
	for _, o := range []Outcome{OutcomeReleased, OutcomeCleared, OutcomeRevoking, OutcomeRejected, OutcomeUnknown, OutcomeUntouched} {
		if counts[o] > 0 {
			parts = append(parts, fmt.Sprint(counts[o], " ", o))
		}
	}
	summary := cmp.Or(strings.Join(parts, ", "), "none")
	if c.DryRun {
		summary = fmt.Sprintf("%d; nothing was changed (--dry-run)", len(c.items))
	}
	c.Out.Notef("%s at and below %s: %s", c.itemNoun, c.RootPath, summary)
	if counts[OutcomeRevoking] > 0 {
		c.Out.Notef("some holders have not released their locks yet; if they are stuck, stop their processes (see: lockstep explain %s)",
			prose.SafeShellArg(c.RootPath, "PATH"))
		c.Out.Notef("--now releases the locks immediately, but only fencing tokens then protect your data from a running holder")
	}
	if c.IsForced && counts[OutcomeReleased] > 0 {
		c.Out.Notef("--now does not stop the holders: each runs until its work ends or its process is stopped (see: lockstep history %s)",
			prose.SafeShellArg(c.RootPath, "PATH"))
	}
	if c.skippedNewGrantCount > 0 {
		c.Out.Notef("skipped grants created after the command started: %d; to list them, run: lockstep locks %s",
			c.skippedNewGrantCount, prose.SafeShellArg(c.RootPath, "PATH"))
	}
}
