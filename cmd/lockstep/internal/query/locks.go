package query

import (
	"context"
	"errors"
	"slices"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/render"
)

const (
	// maxRelated bounds how many held locks above and below are returned. maxDescribed bounds how many of them are read with
	// their sessions.
	maxRelated   = 100
	maxDescribed = 10
	// maxScanned bounds how many locks below are scanned. Most of them may hold only a value.
	maxScanned = 2000
)

// Collect returns all items of a listing, and stores which node answered in read.
func Collect[T any](list *client.List[T], read *client.ReadInfo) ([]T, error) {
	all, err := list.Collect()
	*read = list.Read()
	return all, err
}

// Lock returns the lock at a path, or the zero value if it is unused, and which node answered.
func Lock(ctx context.Context, c *client.Client, path string, options ...client.ReadOption) (client.LockInfo, client.ReadInfo, error) {
	list := c.ListLocks(ctx, path, append(options, client.ReadPageSize(1))...)
	for l, err := range list.All() {
		if err != nil || l.Path == path {
			return l, list.Read(), err
		}
		break // the lock itself comes first
	}
	return client.LockInfo{}, list.Read(), nil
}

// Explain describes a lock, its first waiters, and the locks around it.
func Explain(
	ctx context.Context, out cli.Output, c *client.Client, path string, waiters int, options []client.ReadOption,
) (render.Explained, error) {
	x, err := c.Explain(ctx, path, waiters, options...)
	if err != nil {
		return render.Explained{}, err
	}
	near, complete, err := relatedLocks(ctx, c, x, options)
	if err != nil {
		return render.Explained{}, err
	}
	if !complete {
		out.Notef(
			"not all locks below %s were checked, because there are more than %d; to see them: lockstep locks %s", path, maxScanned, path)
	}
	return render.Explain(x, x.Read, near...), nil
}

// relatedLocks returns the locks above and below that would block an exclusive request: first the held ones, then those with a
// lock delay or waiters. It adds the holders' sessions to x. complete is false if it stopped at maxScanned.
func relatedLocks(
	ctx context.Context, c *client.Client, x *client.Explanation, options []client.ReadOption,
) (all []client.LockInfo, complete bool, err error) {
	if !x.Rules.Hierarchy {
		return nil, true, nil
	}
	path := x.Lock.Path
	var others []client.LockInfo
	add := func(l client.LockInfo) {
		if len(l.Holders) > 0 {
			all = append(all, l)
		} else if len(l.LockDelays) > 0 || l.Waiters > 0 {
			others = append(others, l)
		}
	}
	for above := cli.ParentPath(path); above != ""; above = cli.ParentPath(above) {
		l, _, err := Lock(ctx, c, above, options...)
		if err != nil && !errors.Is(err, client.ErrNotPermitted) {
			return nil, false, err
		}
		l.Holders = slices.DeleteFunc(l.Holders, func(h client.GrantInfo) bool { return isIntention(h.Mode) })
		l.LockDelays = slices.DeleteFunc(l.LockDelays, func(d client.LockDelayInfo) bool { return isIntention(d.Mode) })
		add(l)
	}
	complete = true
	scanned := 0
	for l, err := range c.ListLocks(ctx, path, append(options, client.ReadPageSize(maxScanned))...).All() {
		if err != nil {
			return nil, false, err
		}
		if l.Path != path {
			add(l)
		}
		if len(all) == maxRelated {
			break
		}
		scanned++
		if scanned == maxScanned {
			complete = false
			break
		}
	}
	for _, l := range all[:min(len(all), maxDescribed)] {
		y, err := c.Explain(ctx, l.Path, 1, options...)
		if err != nil {
			return nil, false, err
		}
		x.Sessions = append(x.Sessions, y.Sessions...)
	}
	return append(all, others...), complete, nil
}

// isIntention reports whether m is an intention mode.
func isIntention(m client.Mode) bool {
	return m == client.ModeIntentShared || m == client.ModeIntentExclusive
}
