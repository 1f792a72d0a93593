package members

import (
	"context"
	"slices"

	"lockstep/client"
)

// List returns the members of a group, sorted by name. It does not require a session, and returns the
// same errors as [client.Client.ListLocks].
func List(ctx context.Context, c *client.Client, group string, opts ...client.ReadOption) ([]Member, error) {
	var all []Member
	for l, err := range c.ListLocks(ctx, group, opts...).All() {
		if err != nil {
			return nil, err
		}
		if m := memberAt(group, l.Path, l.Value); m.Token != 0 {
			all = append(all, m)
		}
	}
	slices.SortFunc(all, compareNames)
	return slices.CompactFunc(all, func(a, b Member) bool { return a.Name == b.Name }), nil
}

// Freeze blocks joins and leaves while it calls fn with the current members, for example to rebalance
// work. Members can still crash or withdraw. Only one Freeze runs at a time, and fn can use the grant
// to fence its writes. See [client.Client.Do] for the context, options and errors.
func Freeze(
	ctx context.Context, c *client.Client, group string, fn func(context.Context, *client.Grant, []Member) error, opts ...client.LockOption,
) error {
	return c.Do(ctx, group+"/"+freezeGateLockName, func(ctx context.Context, g *client.Grant) error {
		all, err := List(ctx, c, group)
		if err != nil {
			return err
		}
		return fn(ctx, g, all)
	}, opts...)
}
