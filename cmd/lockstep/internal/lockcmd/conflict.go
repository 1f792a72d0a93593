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

const maxBlockerCandidates = 256

type contentionError struct{ error }

func (c contentionError) Unwrap() error { return c.error }

// explainAcquireError classifies an acquire error and prints the current holders. If --skip is set,
// conflicts are not printed, since they just mean that another host is running the job.
func explainAcquireError(ctx context.Context, out cli.Output, c *client.Cluster, paths []string, err error, f lockFlags) error {
	if ctx.Err() != nil || !isContention(err) {
		printHolders(ctx, out, c, paths, err)
		return err
	}
	// print even with --skip, or the step could be silently skipped every time
	if hint := ownLeaseConflictHint(c, holderFromError(err)); hint != "" {
		out.Notef("%s", hint)
	}
	contended, orphanedPath := isBlockedByLiveSession(ctx, c, paths, err)
	if orphanedPath != "" {
		paths = []string{orphanedPath}
	}
	if contended && f.skipIfHeld {
		return contentionError{err}
	}
	printed := printHolders(ctx, out, c, paths, err)
	switch {
	case contended && printed && errors.Is(err, client.ErrHeld):
		return contentionError{cli.ExitError(cli.ExitNotAcquired)} // the holder has been printed
	case contended:
		return contentionError{err}
	case printed: // the default message suggests waiting, which would not help
		return cli.ExitError(cli.ExitNotAcquired)
	default:
		return err
	}
}

func isContention(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Reason == "" && (errors.Is(err, client.ErrHeld) || errors.Is(err, client.ErrTimeout))
}

// isBlockedByLiveSession reports whether a live session blocks the request. If an abandoned persistent
// lock or a lock delay blocks it instead, orphanedPath is that lock's path.
//
// It checks the requested paths, their ancestors and descendants, and the locks that block earlier
// waiters. If a lookup fails, blocked is false.
func isBlockedByLiveSession(ctx context.Context, c *client.Cluster, paths []string, err error) (blocked bool, orphanedPath string) {
	if holder := holderFromError(err); holder != nil {
		return holder.Session != 0, ""
	}
	candidates, err := findBlockerCandidates(ctx, c, paths)
	if err != nil {
		return false, ""
	}
	for i := 0; i < len(candidates); i++ { // the loop appends to candidates
		x, err := inspect.New(c).Explain(ctx, candidates[i], inspect.MaxExplainedWaiters)
		if errors.Is(err, client.ReasonForbidden) { // ignore locks that this principal may not read
			continue
		}
		if err != nil {
			return false, ""
		}
		if isBlockedWithoutSession(x.Lock) {
			return false, candidates[i]
		}
		for _, w := range x.Waiters {
			for _, b := range w.Blockers {
				blockerPath := b.Path
				if b.WaiterAhead != nil {
					blockerPath = b.WaiterAhead.Path
				}
				if (b.Holder == nil || b.Holder.Session == 0) && !slices.Contains(candidates, blockerPath) && len(candidates) < maxBlockerCandidates {
					candidates = append(candidates, blockerPath)
				}
			}
		}
	}
	return true, ""
}

func isBlockedWithoutSession(l client.LockInfo) bool {
	return len(l.Holders)+len(l.LockDelays) > 0 && !slices.ContainsFunc(l.Holders, func(g client.GrantInfo) bool { return g.Session != 0 })
}

// findBlockerCandidates returns the locks that could be blocking a request for paths. It considers the paths
// themselves, their ancestors, and any descendants that have waiters or satisfy isBlockedWithoutSession.
func findBlockerCandidates(ctx context.Context, c *client.Cluster, paths []string) ([]string, error) {
	candidates := slices.Clone(paths)
	for _, p := range paths {
		x, err := inspect.New(c).Explain(ctx, p, 1)
		if err != nil {
			return nil, err
		}
		if !x.Rules.Hierarchy {
			continue
		}
		for ancestor := lockpath.Parent(p); ancestor != "/"; ancestor = lockpath.Parent(ancestor) {
			candidates = append(candidates, ancestor)
		}
		for l, err := range c.ListLocks(ctx, p).All() {
			if err != nil {
				return nil, err
			}
			if isBlockedWithoutSession(l) {
				return []string{l.Path}, nil
			}
			if l.Path != p && l.Waiters > 0 && len(candidates) < maxBlockerCandidates {
				candidates = append(candidates, l.Path)
			}
		}
	}
	return candidates, nil
}

func applySkipAndExitCodeFlags(out cli.Output, err error, f lockFlags) error {
	switch {
	case !errors.As(err, new(contentionError)), !f.skipIfHeld && f.conflictExitCode == cli.ExitNotAcquired:
		return err
	case f.skipIfHeld:
		return nil
	}
	cli.ReportError(out, err)
	return cli.ExitError(f.conflictExitCode)
}
