package modeltest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/api/lockpath"
	"lockstep/api/routes"
	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
	"lockstep/sim/historyconv"
)

// federate sets up the world as cluster a in a federation with b and c.
func (w *world) federate(moves int) {
	w.moves = moves
	w.paths = append(w.paths, "/s/1", "/s/x{1}", "/s/1/y", "/s/2", "/s/{}3")
}

// move generates a routing or move command, which is usually valid for the current state.
func (w *world) move(r engine.Request) engine.Command {
	e, name := w.engine(), "f"
	table, d := e.Routes(), e.ActiveDrain()
	if table != nil && w.chance(10) {
		name = "g"
	}
	switch n := w.rng.IntN(20); {
	case table == nil || n == 0:
		return pick[engine.Command](w,
			&engine.RequireRoutes{Federation: name, Cluster: "a"}, &engine.InitRoutes{Request: r, Federation: name, Cluster: pick(w, "a", "a", "")})
	case len(table.Routes) == 0 && w.chance(4):
		return &engine.ActivateCluster{Request: r, Table: *table, NewFederation: true, OldClusterStopped: w.chance(2), Token: w.recentToken()}
	case len(table.Clusters) == 1 || n == 1:
		return &engine.SetClusters{
			Request: r, Federation: name, Clusters: routes.Clusters{w.news(table)}, AboveToken: pick(w, 0, w.recentToken()),
			ExpectedClusters: pick(w, nil, table.Clusters, table.Clusters[:1]),
		}
	case n < 6 || !table.Active && w.chance(2):
		if table.Active == w.chance(8) {
			return &engine.ActivateCluster{Request: r, Table: w.otherTable(*table, name), OldClusterStopped: !w.chance(3), Token: w.recentToken()}
		}
		return &engine.SetRoutes{Request: r, Table: w.otherTable(*table, name)}
	case slices.ContainsFunc(table.Routes, table.Awaits) && w.chance(2):
		return w.finishHandoff(r, table)
	case n == 6 && d.DrainNumber != 0:
		return &engine.SpreadNamespace{Request: r, Path: d.Range.Prefix}
	case n < 8:
		return &engine.SpreadNamespace{Request: r, Path: pick(w, "/s", "/s", "/a", "/b", pick(w, "/", "/redis", "/a/b"))}
	case n < 12:
		return w.copyValues(&engine.CopyValues{Request: r, Range: w.someRange(table), FencingNumber: w.recentToken()}, table)
	case n < 13 || n < 17 && d.DrainNumber != 0:
		return &engine.TransferRange{Request: r, DrainNumber: pick(w, d.DrainNumber, d.DrainNumber, d.DrainNumber, w.recentToken())}
	case d.DrainNumber == 0 || w.chance(3):
		d = engine.ActiveDrain{
			Range: w.someRange(table), TargetCluster: pick(w, table.Clusters...).Name, DrainNumber: pick(w, 0, 0, 0, w.recentToken()),
		}
	}
	length := pick(w, 0, time.Second, 5*time.Second, time.Minute, time.Minute, time.Minute+1)
	return &engine.Drain{
		Request: r, Range: d.Range, TargetCluster: d.TargetCluster, DrainNumber: d.DrainNumber, Timeout: length, Writable: w.chance(2),
	}
}

// drainStep starts, aborts or commits a drain. If the range has moved away, the next step moves it back.
func (w *world) drainStep(r engine.Request) engine.Command {
	table, d := w.engine().Routes(), w.engine().ActiveDrain()
	switch {
	case table == nil:
		return &engine.InitRoutes{Request: r, Federation: "f", Cluster: "a"}
	case len(table.Clusters) == 1:
		return &engine.SetClusters{Request: r, Federation: "f", Clusters: routes.Clusters{{Name: "b"}}}
	case !table.Active:
		return w.move(r)
	case len(table.Routes.OwnedBy("b")) > 0:
		back, gone := *table, table.Routes.OwnedBy("b")[0]
		back.Routes = table.Routes.With(routes.Route{Range: gone.Range, Cluster: "a", Version: gone.Version + 1})
		return &engine.SetRoutes{Request: r, Table: back}
	case d.DrainNumber == 0:
		return &engine.Drain{Request: r, Range: w.someRange(table), TargetCluster: "b", Timeout: time.Minute, Writable: w.chance(2)}
	case w.chance(6):
		return &engine.TransferRange{Request: r, DrainNumber: d.DrainNumber}
	}
	return &engine.Drain{Request: r, Range: d.Range, TargetCluster: d.TargetCluster, Timeout: pick(w, 0, time.Second), Writable: w.chance(2)}
}

// finishHandoff generates a command that copies data for an incoming range or accepts the range.
func (w *world) finishHandoff(r engine.Request, table *routes.Table) engine.Command {
	route := table.Routes[slices.IndexFunc(table.Routes, table.Awaits)]
	number := engine.Token(route.Version)
	if w.chance(8) {
		route.Range, number = w.someRange(table), pick(w, number, w.recentToken())
	}
	if w.chance(3) {
		return w.copyValues(&engine.CopyValues{Request: r, Range: route.Range, FencingNumber: number}, table)
	}
	recopies := w.engine().View().SummarizeRange(route.Range).CopyRequests
	return &engine.AcceptRange{
		Request: r, Range: route.Range, RouteVersion: number, Digest: w.rng.Uint64N(2), CopyRequests: pick(w, recopies, 0),
		AllowLoss: w.chance(3),
	}
}

func (w *world) recentToken() engine.Token {
	return max(w.engine().LastToken(), 5) - 4 + engine.Token(w.rng.IntN(12))
}

func (w *world) news(table *routes.Table) routes.Cluster {
	name := pick(w, "a", "b", "b", "c")
	c, _ := table.Clusters.Find(name)
	return routes.Cluster{
		Name: name, Epoch: c.Epoch + pick[uint64](w, 0, 0, 1), StateChanges: c.StateChanges + pick[uint32](w, 0, 0, 0, 0, 1, 2),
		Addresses: []string{pick(w, "x:1", "y:1")}, AddressRevision: w.rng.Uint32N(3), FormerAddresses: pick(w, nil, []string{"z:1"}),
	}
}

func (w *world) someRange(table *routes.Table) routes.Range {
	path := pick(w, w.paths...)
	switch r := (routes.Range{Prefix: lockpath.Namespace(path)}); {
	case w.chance(5):
		return routes.Range{Prefix: routes.Root}
	case table.Routes.IsSpread(r.Prefix) == w.chance(10):
		return r
	default:
		r.SlotCount = pick[uint32](w, 1, 16, 128)
		r.FirstSlot = routes.Slot(path) / r.SlotCount * r.SlotCount
		return r
	}
}

// otherTable returns a routing table with a moved range. The table may predate a namespace spread or
// belong to another epoch.
func (w *world) otherTable(table routes.Table, federation string) routes.Table {
	owner := func() string { return pick(w, "a", pick(w, table.Clusters...).Name) }
	if len(table.Routes) == 0 || w.chance(6) {
		table.Routes = routes.Routes{{Range: routes.Range{Prefix: routes.Root}, Cluster: owner(), Version: pick(w, 0, uint64(w.recentToken()))}}
	}
	table.Routes = table.Routes.With(routes.Route{
		Range: w.someRange(&table), Cluster: owner(), Version: uint64(w.recentToken()), SourceCluster: pick(w, "", "b"),
	})
	if w.chance(8) {
		table.Clusters = table.Clusters.Merge(w.news(&table))
	}
	table.Federation = federation
	table.Active = !w.chance(10)
	table.LastToken = uint64(w.recentToken())
	return table
}

func (w *world) copyValues(c *engine.CopyValues, table *routes.Table) engine.Command {
	for _, path := range slices.Sorted(slices.Values(w.paths)) {
		if table.Routes.Contains(c.Range, path) && w.chance(2) || w.chance(60) {
			v := engine.CopiedValue{Path: path, Data: pick(w, "", "a", "bbb"), Principal: w.principalOf(pick(w, w.people...))}
			if v.Data != "" || w.chance(20) {
				v.Version = engine.Version(w.recentToken())
			}
			c.Values = append(c.Values, v)
		}
	}
	if w.records > 0 {
		w.copyRecords(c)
	}
	return c
}

func routesAgree(t *testing.T, where string, e *engine.Engine, m *model.Service) {
	t.Helper()
	want := historyconv.To[history.RouteTable](e.Routes())
	if all, confirmed := m.Routes(); confirmed != want.Active || !all.Equal(model.RoutesOf(want)) {
		t.Fatalf("%s: the model does not have the table %+v", where, want)
	}
}

// TestProp_ModelAgreesOnRoutes moves ranges while sessions, leases and keys are using them.
func TestProp_ModelAgreesOnRoutes(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	happened := make(map[string]int)
	for seed := range uint64(80) {
		agree(t, 40_000+seed, mix{acls: []int{0, 0, 0, 20}[seed%4], leases: 12, keys: 12, moves: 3}, happened)
	}
	for commands, responses := range map[string]string{
		"acquire acquire-lease change-keys":                                               "moved moving cross-shard spread-root",
		"set-value revoke spread-namespace":                                               "moved moving",
		"init-routes set-clusters set-routes spread-namespace copy-values transfer-range": "done route-conflict",
		"activate-cluster accept-range":                                                   "done route-conflict",
		"copy-values":                                                                     "resource-exhausted invalid",
		"drain":                                                                           "drained route-conflict invalid forbidden",
	} {
		for command := range strings.FieldsSeq(commands) {
			for response := range strings.FieldsSeq(responses) {
				assert.Positive(t, happened[command+" "+response], "never happened: %s %s", command, response)
			}
		}
	}
}

// TestProp_ModelAgreesOnDrains drains ranges that have long queues.
func TestProp_ModelAgreesOnDrains(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	happened := make(map[string]int)
	for seed := range uint64(150) {
		agree(t, 45_000+seed, mix{leases: 12, records: 30, moves: 10, onlyDrains: true}, happened)
	}
	assert.Positive(t, happened["wait-ended for moved"])
}

func TestModelAgreesOnSlots(t *testing.T) {
	assert.Equal(t, 0x31C3/64, model.Slot("/s/123456789"), "the example of the Redis Cluster specification")
	for _, key := range []string{"", "/1", "/1/2", "/{1}", "/a{1}{2}", "/{}{1}", "/{{1}}", "/}{", "/{1/2}", "/ä"} {
		assert.EqualValues(t, routes.Slot("/s"+key), model.Slot("/s"+key), key)
	}
}
