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

// Report prints each item and a summary, and returns the command's final error. stopped is the error
// from Release or Clear.
func (c *Change) Report(ctx context.Context, format render.Format, stopped error) error {
	if stopped != nil {
		stopped = cmp.Or(context.Cause(ctx), stopped) // a signal takes precedence for the exit code
		if c.DryRun || len(c.items) == 0 {
			return stopped
		}
	}
	if err := c.write(format); err != nil {
		return err
	}
	counts := map[Outcome]int{}
	for _, item := range c.items {
		counts[item.Outcome]++
	}
	c.summarize(counts)
	switch {
	case stopped != nil:
		c.Out.Notef("stopped early; to see what is left, run the command again with --dry-run")
		return stopped
	case slices.ContainsFunc(c.items, func(item Item) bool { return item.forbidden }):
		c.Out.Notef("run `lockstep acl` to see your permissions")
		return cli.ExitError(cli.ExitNotPermitted)
	case !c.DryRun && counts[Ended]+counts[Cleared] < len(c.items):
		return cli.ExitError(cli.ExitNotAcquired)
	}
	return nil
}

func (c *Change) write(format render.Format) error {
	if format != render.Table {
		return render.Document(c.Out.Stdout, format, map[string]any{"path": c.Path, "dry_run": c.DryRun, c.noun: append([]Item{}, c.items...)})
	}
	w := bufio.NewWriter(c.Out.Stdout)
	for _, item := range c.items {
		line := item.describe()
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

func (item Item) describe() string {
	g := item.Grant
	if g == nil {
		return fmt.Sprintf("%s (version %v)", item.Path, item.Version)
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

func (c *Change) summarize(counts map[Outcome]int) {
	var parts []string
	for _, o := range []Outcome{Ended, Cleared, Asked, Rejected, Unknown, Untouched} {
		if counts[o] > 0 {
			parts = append(parts, fmt.Sprint(counts[o], " ", o))
		}
	}
	summary := cmp.Or(strings.Join(parts, ", "), "none")
	if c.DryRun {
		summary = fmt.Sprintf("%d; nothing was changed (--dry-run)", len(c.items))
	}
	c.Out.Notef("%s at and below %s: %s", c.noun, c.Path, summary)
	if counts[Asked] > 0 {
		c.Out.Notef("some holders have not released their locks yet; if they are no longer running, add --now")
	}
	if c.newer > 0 {
		c.Out.Notef("skipped grants created after the command started: %d; to list them, run: lockstep locks %s",
			c.newer, prose.SafeShellArg(c.Path, "PATH"))
	}
}
