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
	// mostAround is how many held locks below the explained one are counted, and described how many of them are read
	// with their sessions.
	mostAround = 100
	described  = 10
	// mostLooked is how many locks below the explained one are listed. Most may only have values.
	mostLooked = 2000
)

// Collect returns all items of a listing, and stores which node answered in read.
func Collect[T any](list *client.List[T], read *client.ReadInfo) ([]T, error) {
	all, err := list.Collect()
	*read = list.Read()
	return all, err
}

// Lock returns the lock at a path, which is zero if nobody uses it, and which node answered.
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
	near, whole, err := around(ctx, c, x, options)
	if err != nil {
		return render.Explained{}, err
	}
	if !whole {
		out.Notef(
			"not all locks below %s were looked at, because there are more than %d; to see them: lockstep locks %s", path, mostLooked, path)
	}
	return render.Explain(x, x.Read, near...), nil
}

// around returns the locks above and below that are in the way of an exclusive request: those that are held, and after them
// those that are closed or waited for. It adds the sessions of the holders to x.
// whole is false if there are so many locks below that it has not looked at all.
func around(
	ctx context.Context, c *client.Client, x *client.Explanation, options []client.ReadOption,
) (all []client.LockInfo, whole bool, err error) {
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
		l.Holders = slices.DeleteFunc(l.Holders, func(h client.GrantInfo) bool { return intends(h.Mode) })
		l.LockDelays = slices.DeleteFunc(l.LockDelays, func(d client.LockDelayInfo) bool { return intends(d.Mode) })
		add(l)
	}
	whole = true
	looked := 0
	for l, err := range c.ListLocks(ctx, path, append(options, client.ReadPageSize(mostLooked))...).All() {
		if err != nil {
			return nil, false, err
		}
		if l.Path != path {
			add(l)
		}
		if len(all) == mostAround {
			break
		}
		looked++
		if looked == mostLooked {
			whole = false
			break
		}
	}
	for _, l := range all[:min(len(all), described)] {
		y, err := c.Explain(ctx, l.Path, 1, options...)
		if err != nil {
			return nil, false, err
		}
		x.Sessions = append(x.Sessions, y.Sessions...)
	}
	return append(all, others...), whole, nil
}

// intends reports whether a mode leaves the locks below to others.
func intends(m client.Mode) bool {
	return m == client.ModeIntentShared || m == client.ModeIntentExclusive
}
