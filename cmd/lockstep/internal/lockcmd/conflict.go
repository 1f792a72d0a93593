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

// maxNearby bounds how many locks inUse examines.
const maxNearby = 256

// conflict is the error of a request that failed only because others hold the locks now, or wait for them.
type conflict struct{ error }

func (c conflict) Unwrap() error { return c.error }

// explainRejection classifies the error of a request for locks, and prints who holds them. With --skip it prints nothing
// about a conflict, because another host is running the job.
func explainRejection(ctx context.Context, out cli.Output, c *client.Cluster, paths []string, err error, f lockFlags) error {
	if ctx.Err() != nil || !isTaken(err) {
		printHolder(ctx, out, c, paths, err)
		return err
	}
	if hint := handleHint(c, holderOf(err)); hint != "" { // also with --skip: the step might never run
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
	case printed: // the service's message would suggest waiting, which does not help
		return cli.ExitError(cli.ExitNotAcquired)
	default:
		return err
	}
}

// isTaken reports whether a request failed only because the locks were not free.
func isTaken(err error) bool {
	e, is := errors.AsType[*client.Error](err)
	return is && e.Reason == "" && (errors.Is(err, client.ErrHeld) || errors.Is(err, client.ErrTimeout))
}

// inUse reports whether a live session uses the locks. A lock that a failed command has left locked is not in use, nor is
// one in its lock delay: no job is running, and the user must be told. Such a lock may also be above or below, or block an
// earlier request. idle is its path. If the lookup fails, the locks do not count as used.
func inUse(ctx context.Context, c *client.Cluster, paths []string, err error) (used bool, idle string) {
	if holder := holderOf(err); holder != nil {
		return holder.Session != 0, ""
	}
	near, err := nearby(ctx, c, paths)
	if err != nil {
		return false, ""
	}
	for i := 0; i < len(near); i++ { // near grows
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
				if b.Ahead != nil {
					at = b.Ahead.Path
				}
				if (b.Holder == nil || b.Holder.Session == 0) && !slices.Contains(near, at) && len(near) < maxNearby {
					near = append(near, at)
				}
			}
		}
	}
	return true, ""
}

// isIdle reports whether a lock is closed although no session holds it.
func isIdle(l client.LockInfo) bool {
	return len(l.Holders)+len(l.LockDelays) > 0 && !slices.ContainsFunc(l.Holders, func(g client.GrantInfo) bool { return g.Session != 0 })
}

// nearby returns the paths, those above them, and those below them that are idle or waited for.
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

// conflictExit applies --skip and --conflict-exit-code to the error of a failed acquire.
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
