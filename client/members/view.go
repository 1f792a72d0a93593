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

// Member is a process of a group.
type Member struct {
	Name string
	// Data is shared between views, and must not be changed.
	Data []byte
	// Token is higher each time a process joins under this name.
	Token client.Token
}

// View is a whole group at one position of the log.
type View struct {
	Position client.Position
	// Members are sorted by name.
	Members []Member
}

// roster has the members of a group by name.
type roster struct {
	group  string
	byName map[string]Member
}

func rosterOf(group string, locks []client.LockInfo) roster {
	r := roster{group: group, byName: map[string]Member{}}
	for _, l := range locks {
		r.set(l.Path, l.Value)
	}
	return r
}

// set notes the value of a lock, or nil for none. It reports whether the group has changed.
func (r roster) set(path string, value *client.Value) bool {
	name, inside := strings.CutPrefix(path, r.group+"/")
	if !inside || !isName(name) {
		return false
	}
	if value == nil || value.Grant == 0 {
		_, was := r.byName[name]
		delete(r.byName, name)
		return was
	}
	r.byName[name] = Member{Name: name, Data: value.Data, Token: value.Grant}
	return true
}

func (r roster) members() []Member {
	return slices.SortedFunc(maps.Values(r.byName), func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
}

// List returns the members of a group, sorted by name. It needs no session, and returns the errors of client.Client.ListLocks.
func List(ctx context.Context, c *client.Client, group string, opts ...client.ReadOption) ([]Member, error) {
	locks, err := c.ListLocks(ctx, group, opts...).Collect()
	if err != nil {
		return nil, err
	}
	return rosterOf(group, locks).members(), nil
}

// Watch yields a view of the group, and another one after each change, with rising positions. The first view may lag behind the
// leader. After a gap in the history, Watch continues with the present view. It ends, and fails otherwise, as client.Client.Watch does.
// In a federation, the positions begin anew when the group moves to another cluster.
func Watch(ctx context.Context, c *client.Client, group string) iter.Seq2[View, error] {
	return func(yield func(View, error) bool) {
		r := rosterOf(group, nil)
		incomplete := false // the members in an unavailable cluster have not left
		for e, err := range c.Watch(ctx, group, client.WatchListing()) {
			if gap, is := errors.AsType[*client.CompactedError](err); is {
				e, err = client.Event{Kind: client.EventListing, Position: gap.Position, Locks: gap.Locks}, nil
				incomplete = len(gap.Unavailable) > 0
			}
			changed := false
			switch {
			case err != nil:
				yield(View{}, err)
				return
			case e.Kind == client.EventListing:
				r, changed = rosterOf(group, e.Locks), true
			case e.Kind == client.EventValueSet:
				changed = r.set(e.Path, e.Value)
			case e.Kind == client.EventValueCleared:
				changed = r.set(e.Path, nil)
			}
			if changed && !incomplete && !yield(View{Position: e.Position, Members: r.members()}, nil) {
				return
			}
		}
	}
}

// Freeze calls fn with the members of a group, while nobody joins or leaves it, for example to divide work anew. Members may still
// die or withdraw. Calls exclude each other, and the grant fences what fn writes.
// Context, options and errors are those of client.Client.Do.
func Freeze(
	ctx context.Context, c *client.Client, group string, fn func(context.Context, *client.Grant, []Member) error, opts ...client.LockOption,
) error {
	return c.Do(ctx, group+"/"+gateName, func(ctx context.Context, g *client.Grant) error {
		all, err := List(ctx, c, group)
		if err != nil {
			return err
		}
		return fn(ctx, g, all)
	}, opts...)
}
