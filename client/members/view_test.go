package members

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/client"
)

func newViewBuilder() *viewBuilder {
	return &viewBuilder{group: "/g", current: map[string]Member{}, reported: map[string]Member{}}
}

func TestProp_ViewsMatchSortedMapAndNeverChange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b, model, fromChanges := newViewBuilder(), map[string]Member{}, map[string]Member{}
		var views []View
		var want [][]Member
		set := func(i int, data string, token client.Token) {
			m := Member{Name: fmt.Sprint(i), Data: []byte(data), Token: token}
			storeMember(model, m)
			b.applyValue("/g/"+m.Name, &client.Value{Data: m.Data, GrantToken: token})
		}
		for i := range rapid.IntRange(0, 200).Draw(t, "size") {
			set(i, "a", 1)
		}
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				name, data := rapid.IntRange(0, 20).Draw(t, "name"), rapid.StringMatching("[ab]").Draw(t, "data")
				set(name, data, client.Token(rapid.IntRange(0, 2).Draw(t, "token")))
			},
			"gap": func(t *rapid.T) {
				delete(model, fmt.Sprint(rapid.IntRange(0, 20).Draw(t, "missed")))
				var locks []client.LockInfo
				for _, m := range model {
					locks = append(locks, client.LockInfo{Path: "/g/" + m.Name, Value: &client.Value{Data: m.Data, GrantToken: m.Token}})
				}
				b.applyListing(locks)
			},
			"view": func(t *rapid.T) {
				view, hasChanged := b.nextView(client.Position{})
				require.Equal(t, len(views) == 0 || len(view.Joined)+len(view.Updated)+len(view.Left) > 0, hasChanged)
				for _, m := range view.Left {
					require.Equal(t, fromChanges[m.Name], m)
					delete(fromChanges, m.Name)
				}
				for i, m := range slices.Concat(view.Joined, view.Updated) {
					before, existed := fromChanges[m.Name]
					require.Equal(t, i >= len(view.Joined), existed)
					require.NotEqual(t, before, m)
					fromChanges[m.Name] = m
				}
				require.Equal(t, model, fromChanges)
				views, want = append(views, view), append(want, slices.SortedFunc(maps.Values(model), compareNames))
			},
		})
		for i, view := range views {
			require.Equal(t, len(want[i]), view.Len())
			require.Equal(t, fmt.Sprint(want[i]), fmt.Sprint(view.Members()))
		}
	})
}

func TestUpdateDoesNotCopyTheGroup(t *testing.T) {
	const size, updates = 2000, 4000
	b := newViewBuilder()
	update := func(i int) {
		b.applyValue(fmt.Sprint("/g/", i%size), &client.Value{Data: []byte("x"), GrantToken: client.Token(i + 1)})
		b.nextView(client.Position{})
	}
	for i := range size {
		update(i)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range updates {
		update(size + i)
	}
	runtime.ReadMemStats(&after)
	require.Less(t, (after.TotalAlloc-before.TotalAlloc)/updates, uint64(4000), "bytes per update; a copy has 96,000")
}
