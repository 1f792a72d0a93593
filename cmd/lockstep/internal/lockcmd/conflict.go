package lockcmd

import (
	"context"
	"errors"
	"slices"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/cmd/lockstep/internal/cli"
)

// maxNearby is the maximum number of locks that inUse examines.
const maxNearby = 256

// conflict wraps an error caused only by contention with other holders or waiters.
type conflict struct{ error }

func (c conflict) Unwrap() error { return c.error }

// explainRejection classifies an acquire error and prints the current holders. If --skip is set,
// conflicts are not printed, since they just mean that another host is running the job.
func explainRejection(ctx context.Context, out cli.Output, c *client.Cluster, paths []string, err error, f lockFlags) error {
	if ctx.Err() != nil || !isTaken(err) {
		printHolder(ctx, out, c, paths, err)
		return err
	}
	if hint := handleHint(c, holderOf(err)); hint != "" { // print even with --skip, or the step could be silently skipped every time
		out.Notef("%s", hint)
	}
	used, idle := inUse(ctx, c, paths, err)
	if idle != "" {
		paths = []string{idle}
	}
	if used && f.skip {
		return conflict{err}
	}
	printed := printHolder(ctx, out, c, paths, err)
	switch {
	case used && printed && errors.Is(err, client.ErrHeld):
		return conflict{cli.ExitError(cli.ExitNotAcquired)} // the holder has been printed
	case used:
		return conflict{err}
	case printed: // the default message suggests waiting, which would not help
		return cli.ExitError(cli.ExitNotAcquired)
	default:
		return err
	}
}

// isTaken reports whether a request failed only because of contention.
func isTaken(err error) bool {
	e, is := errors.AsType[*client.Error](err)
	return is && e.Reason == "" && (errors.Is(err, client.ErrHeld) || errors.Is(err, client.ErrTimeout))
}

// inUse reports whether the request is blocked by a live session. If it is blocked by an abandoned
// persistent lock or a lock delay instead, inUse returns that lock's path as idle.
//
// It checks the requested paths, their ancestors and descendants, and the locks that block earlier
// waiters. If a lookup fails, used is false.
func inUse(ctx context.Context, c *client.Cluster, paths []string, err error) (used bool, idle string) {
	if holder := holderOf(err); holder != nil {
		return holder.Session != 0, ""
	}
	near, err := nearby(ctx, c, paths)
	if err != nil {
		return false, ""
	}
	for i := 0; i < len(near); i++ { // the loop appends to near
		x, err := inspect.New(c).Explain(ctx, near[i], inspect.MaxExplained)
		if errors.Is(err, client.ReasonForbidden) { // ignore locks that this principal may not read
			continue
		}
		if err != nil {
			return false, ""
		}
		if isIdle(x.Lock) {
			return false, near[i]
		}
		for _, w := range x.Waiters {
			for _, b := range w.Blockers {
				at := b.Path
				if b.WaiterAhead != nil {
					at = b.WaiterAhead.Path
				}
				if (b.Holder == nil || b.Holder.Session == 0) && !slices.Contains(near, at) && len(near) < maxNearby {
					near = append(near, at)
				}
			}
		}
	}
	return true, ""
}

// isIdle reports whether a lock is unavailable even though no session holds it.
func isIdle(l client.LockInfo) bool {
	return len(l.Holders)+len(l.LockDelays) > 0 && !slices.ContainsFunc(l.Holders, func(g client.GrantInfo) bool { return g.Session != 0 })
}

// nearby returns the locks that could be blocking a request for paths. It considers the paths
// themselves, their ancestors, and any descendants that have waiters or satisfy isIdle.
func nearby(ctx context.Context, c *client.Cluster, paths []string) ([]string, error) {
	near := slices.Clone(paths)
	for _, p := range paths {
		x, err := inspect.New(c).Explain(ctx, p, 1)
		if err != nil {
			return nil, err
		}
		if !x.Rules.Hierarchy {
			continue
		}
		for above := lockpath.Parent(p); above != "/"; above = lockpath.Parent(above) {
			near = append(near, above)
		}
		for l, err := range c.ListLocks(ctx, p).All() {
			if err != nil {
				return nil, err
			}
			if isIdle(l) {
				return []string{l.Path}, nil
			}
			if l.Path != p && l.Waiters > 0 && len(near) < maxNearby {
				near = append(near, l.Path)
			}
		}
	}
	return near, nil
}

// conflictExit applies --skip and --conflict-exit-code to an acquire error.
func conflictExit(out cli.Output, err error, f lockFlags) error {
	switch {
	case !errors.As(err, new(conflict)), !f.skip && f.conflictCode == cli.ExitNotAcquired:
		return err
	case f.skip:
		return nil
	}
	cli.Report(out, err)
	return cli.ExitError(f.conflictCode)
}
