package members

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"

	"lockstep/client"
)

// Member describes a process in a group.
type Member struct {
	Name string
	// Data is shared between views, and must not be changed.
	Data []byte
	// Token increases each time a process joins under this name.
	Token client.Token
}

// View is a snapshot of a group at one log position.
type View struct {
	Position client.Position
	// Members are sorted by name.
	Members []Member
}

type memberIndex struct {
	group  string
	byName map[string]Member
}

func newMemberIndex(group string, locks []client.LockInfo) memberIndex {
	r := memberIndex{group: group, byName: map[string]Member{}}
	for _, l := range locks {
		r.applyValue(l.Path, l.Value)
	}
	return r
}

// applyValue records a lock's value, which may be nil, and reports whether the group changed.
func (i memberIndex) applyValue(path string, value *client.Value) bool {
	name, inGroup := strings.CutPrefix(path, i.group+"/")
	if !inGroup || !isValidMemberName(name) {
		return false
	}
	if value == nil || value.GrantToken == 0 {
		_, existed := i.byName[name]
		delete(i.byName, name)
		return existed
	}
	i.byName[name] = Member{Name: name, Data: value.Data, Token: value.GrantToken}
	return true
}

func (i memberIndex) sortedMembers() []Member {
	return slices.SortedFunc(maps.Values(i.byName), func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
}

// List returns the members of a group, sorted by name. It does not require a session, and returns the
// same errors as [client.Client.ListLocks].
func List(ctx context.Context, c *client.Client, group string, opts ...client.ReadOption) ([]Member, error) {
	locks, err := c.ListLocks(ctx, group, opts...).Collect()
	if err != nil {
		return nil, err
	}
	return newMemberIndex(group, locks).sortedMembers(), nil
}

// Watch returns an iterator that yields the current view of a group and a new view after every change. The first
// view may lag behind the leader. If events are missed, Watch skips to the current view. Otherwise it behaves
// like [client.Client.Watch]. Positions increase unless the cluster is restored or the group moves to another one.
func Watch(ctx context.Context, c *client.Client, group string) iter.Seq2[View, error] {
	return func(yield func(View, error) bool) {
		r := newMemberIndex(group, nil)
		incomplete := false // don't report members in an unavailable cluster as having left
		for e, err := range c.Watch(ctx, group, client.WatchListing()) {
			if compacted, ok := errors.AsType[*client.CompactedError](err); ok {
				e, err = client.Event{Kind: client.EventListing, Position: compacted.Position, Locks: compacted.Locks}, nil
				incomplete = len(compacted.UnavailableClusters) > 0
			}
			changed := false
			switch {
			case err != nil:
				yield(View{}, err)
				return
			case e.Kind == client.EventListing:
				r, changed = newMemberIndex(group, e.Locks), true
			case e.Kind == client.EventValueSet:
				changed = r.applyValue(e.Path, e.Value)
			case e.Kind == client.EventValueCleared:
				changed = r.applyValue(e.Path, nil)
			}
			if changed && !incomplete && !yield(View{Position: e.Position, Members: r.sortedMembers()}, nil) {
				return
			}
		}
	}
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
