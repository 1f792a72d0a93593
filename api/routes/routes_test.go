package routes

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestSlotMatchesRedisCluster(t *testing.T) {
	const checkValue = 0x31C3 // the standard CRC-16/XMODEM check value
	for _, path := range []string{"/a/123456789", "/b/123456789/items", "/a/x{123456789}y{z}"} {
		require.EqualValues(t, checkValue/64, SlotForPath(path), path)
	}
	for _, path := range []string{"/a/{}{123456789}", "/a/{123456789", "/a/x/{123456789}", "/123456789"} {
		require.NotEqualValues(t, checkValue/64, SlotForPath(path), path)
	}
	require.Zero(t, SlotForPath("/a"))
}

// samplePaths returns sample paths for each namespace that generateRoute uses, plus one other namespace.
func samplePaths() (all []string) {
	for _, namespace := range []string{"/a", "/a-b", "/b", "/other"} {
		all = append(all, namespace)
		for i := range 24 {
			all = append(all, fmt.Sprint(namespace, "/", i))
		}
	}
	return all
}

func generateRoute(t *rapid.T) Route {
	r := Route{Version: rapid.Uint64Range(0, 9).Draw(t, "number")}
	r.Cluster = []string{"x", "y"}[r.Version%2]
	r.Prefix = rapid.SampledFrom([]string{Root, "/a", "/a-b", "/b"}).Draw(t, "prefix")
	if r.Prefix != Root && rapid.Bool().Draw(t, "spread") {
		r.FirstSlot = 64 * rapid.Uint32Range(0, 3).Draw(t, "first")
		r.SlotCount = min(64*rapid.Uint32Range(1, 4).Draw(t, "slots"), SlotsPerNamespace-r.FirstSlot)
	}
	return r
}

func generateRoutes(t *rapid.T) Routes {
	all := Routes{{Range: Range{Prefix: Root}, Cluster: "x"}}
	for _, r := range rapid.SliceOfN(rapid.Custom(generateRoute), 0, 6).Draw(t, "routes") {
		all = all.WithRoute(r)
	}
	return all
}

func TestProp_WithRouteChangesOnlyItsRange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		before, route := generateRoutes(t), generateRoute(t)
		after := before.WithRoute(route)
		require.NoError(t, after.validate())
		for _, path := range samplePaths() {
			want := before.Find(path)
			if before.RangeContains(route.Range, path) {
				require.True(t, slices.ContainsFunc(before.ClipToRange(route.Range), want.hasSameOwnership), path)
				want = route
			}
			require.True(t, want.hasSameOwnership(after.Find(path)), path)
		}
	})
}

func TestProp_MergePicksHigherRouteNumberPerPath(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := generateRoutes(t), generateRoutes(t)
		merged := a.Merge(b)
		require.NoError(t, merged.validate())
		require.Equal(t, merged, b.Merge(a))
		require.Equal(t, merged, merged.Merge(a).Merge(nil))
		require.Equal(t, a, Routes(nil).Merge(a))
		for _, path := range samplePaths() {
			require.Equal(t, max(a.Find(path).Version, b.Find(path).Version), merged.Find(path).Version, path)
		}
	})
}

func TestProp_AffectsPrefixCoversAddedAndRemovedPaths(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		generate := func() *Table { return &Table{Cluster: "x", Active: true, Routes: generateRoutes(t)} }
		c := TableChange{generate(), generate()}
		for _, prefix := range append(samplePaths(), Root) {
			want := slices.ContainsFunc(samplePaths(), func(path string) bool {
				return strings.HasPrefix(path+"/", strings.TrimSuffix(prefix, "/")+"/") && c.Before.ServesPath(path) != c.After.ServesPath(path)
			})
			require.Equal(t, want, c.AffectsPrefix(prefix), prefix)
		}
	})
}

func TestValidateRejectsMalformedTables(t *testing.T) {
	for name, corrupt := range map[string]func(*Table){
		"no root":           func(t *Table) { t.Routes = t.Routes[1:] },
		"no routes":         func(t *Table) { t.Routes = nil },
		"gap":               func(t *Table) { t.Routes[1].SlotCount-- },
		"overlap":           func(t *Table) { t.Routes[1].SlotCount++ },
		"missing last slot": func(t *Table) { t.Routes[2].SlotCount-- },
		"too many slots":    func(t *Table) { t.Routes[2].SlotCount++ },
		"out of order":      func(t *Table) { t.Routes = append(t.Routes, t.Routes[0]) },
		"unknown owner":     func(t *Table) { t.Routes[0].Cluster = "z" },
		"cluster twice":     func(t *Table) { t.Clusters = append(t.Clusters, t.Clusters[0]) },
		"high counter":      func(t *Table) { t.LastToken = 1 << 53 },
		"too large": func(t *Table) {
			for i := range 2000 {
				t.Routes = append(t.Routes, Route{Range: Range{Prefix: fmt.Sprintf("/b%0500d", i)}, Cluster: "x"})
			}
		},
	} {
		table := &Table{Federation: "f", Cluster: "x", Active: true, Clusters: Clusters{{Name: "x"}}, Routes: Routes{
			{Range: Range{Root, 0, 0}, Cluster: "x", Version: 0},
			{Range: Range{"/a", 0, 16}, Cluster: "x", Version: 1},
			{Range: Range{"/a", 16, 240}, Cluster: "x", Version: 2},
		}}
		require.NoError(t, table.Validate())
		corrupt(table)
		require.Error(t, table.Validate(), name)
	}
}
