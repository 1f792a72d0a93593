package members

import (
	"bytes"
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

func compareNames(a, b Member) int { return strings.Compare(a.Name, b.Name) }

// View is an immutable snapshot of a group at one log position.
type View struct {
	Position client.Position
	// Joined, Updated and Left are the differences from the previous view, sorted by name. In the first view,
	// all members have joined. An updated member has new data or a new token.
	Joined, Updated, Left []Member

	size int
	// Consecutive views share a sorted base and a prefix of the changes since, so that an update copies neither.
	// A change with token 0 is a departure.
	base, changes []Member
}

// Len returns the number of members.
func (v View) Len() int { return v.size }

// Members returns a new slice of the members, sorted by name. To follow a large group, use the view's differences instead.
func (v View) Members() []Member {
	changes := slices.Clone(v.changes)
	slices.SortStableFunc(changes, compareNames)
	all, rest := make([]Member, 0, v.size), v.base
	for i, change := range changes {
		if i+1 < len(changes) && changes[i+1].Name == change.Name {
			continue
		}
		at, exists := slices.BinarySearchFunc(rest, change, compareNames)
		all, rest = append(all, rest[:at]...), rest[at:]
		if exists {
			rest = rest[1:]
		}
		if change.Token != 0 {
			all = append(all, change)
		}
	}
	return append(all, rest...)
}

// A view gets a new base once it has more than one change for every membersPerChange members. That keeps the
// amortized cost of an update constant, and the cost of View.Members close to that of a copy.
const membersPerChange = 16

// viewBuilder turns a group's events into views.
type viewBuilder struct {
	group string
	// current has all events applied, and reported matches lastView. They differ only in changedNames.
	current, reported map[string]Member
	changedNames      []string
	lastView          *View
}

// memberAt returns the member with a lock's value, which may be nil. Its token is 0 if the value is not
// a member's, and its name is empty if the path is not.
func memberAt(group, path string, value *client.Value) Member {
	name, inGroup := strings.CutPrefix(path, group+"/")
	switch {
	case !inGroup || !isValidMemberName(name):
		return Member{}
	case value == nil:
		return Member{Name: name}
	}
	return Member{Name: name, Data: value.Data, Token: value.GrantToken}
}

func (b *viewBuilder) applyListing(locks []client.LockInfo) {
	b.changedNames = slices.Collect(maps.Keys(b.reported))
	clear(b.current)
	for _, l := range locks {
		b.applyValue(l.Path, l.Value)
	}
}

func (b *viewBuilder) applyValue(path string, value *client.Value) {
	if m := memberAt(b.group, path, value); m.Name != "" {
		storeMember(b.current, m)
		b.changedNames = append(b.changedNames, m.Name)
	}
}

func storeMember(byName map[string]Member, m Member) {
	if m.Token == 0 {
		delete(byName, m.Name)
	} else {
		byName[m.Name] = m
	}
}

// nextView returns the view after the events so far. hasChanged is true for the first one, even if it is empty.
func (b *viewBuilder) nextView(position client.Position) (view View, hasChanged bool) {
	view = View{Position: position, size: len(b.current)}
	if b.lastView != nil {
		view.base, view.changes = b.lastView.base, b.lastView.changes
	}
	slices.Sort(b.changedNames)
	for _, name := range b.changedNames {
		before, after := b.reported[name], b.current[name]
		after.Name = name
		switch {
		case before.Token == after.Token && bytes.Equal(before.Data, after.Data):
			continue
		case before.Token == 0:
			view.Joined = append(view.Joined, after)
		case after.Token == 0:
			view.Left = append(view.Left, before)
		default:
			view.Updated = append(view.Updated, after)
		}
		storeMember(b.reported, after)
		view.changes, hasChanged = append(view.changes, after), true
	}
	b.changedNames = b.changedNames[:0]
	if len(view.changes)*membersPerChange > view.size {
		view.base, view.changes = view.Members(), nil
	}
	hasChanged = hasChanged || b.lastView == nil
	b.lastView = &View{base: view.base, changes: view.changes}
	return view, hasChanged
}
