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

// enableFederation makes the generator act as cluster a in a federation with b and c.
func (g *logGenerator) enableFederation(oneIn int) {
	g.rangeMoveOneIn = oneIn
	g.paths = append(g.paths, "/s/1", "/s/x{1}", "/s/1/y", "/s/2", "/s/{}3")
}

// routingCommand generates a routing or move command, which is usually valid for the current state.
func (g *logGenerator) routingCommand(r engine.Request) engine.Command {
	e, name := g.currentEngine(), "f"
	table, d := e.Routes(), e.ActiveDrain()
	if table != nil && g.oneIn(10) {
		name = "g"
	}
	switch n := g.rng.IntN(20); {
	case table == nil || n == 0:
		return pickOne[engine.Command](g,
			&engine.RequireRoutes{Federation: name, Cluster: "a"},
			&engine.InitRoutes{Request: r, Federation: name, Cluster: pickOne(g, "a", "a", "")})
	case len(table.Routes) == 0 && g.oneIn(4):
		return &engine.ActivateCluster{Request: r, Table: *table, NewFederation: true, OldClusterStopped: g.oneIn(2), Token: g.recentToken()}
	case len(table.Clusters) == 1 || n == 1:
		return &engine.SetClusters{
			Request: r, Federation: name, Clusters: routes.Clusters{g.randomClusterUpdate(table)}, AboveToken: pickOne(g, 0, g.recentToken()),
			ExpectedClusters: pickOne(g, nil, table.Clusters, table.Clusters[:1]),
		}
	case n < 6 || !table.Active && g.oneIn(2):
		if table.Active == g.oneIn(8) {
			return &engine.ActivateCluster{
				Request: r, Table: g.modifiedRouteTable(*table, name), OldClusterStopped: !g.oneIn(3), Token: g.recentToken(),
			}
		}
		return &engine.SetRoutes{Request: r, Table: g.modifiedRouteTable(*table, name)}
	case slices.ContainsFunc(table.Routes, table.IsMoveTarget) && g.oneIn(2):
		return g.handoffCommand(r, table)
	case n == 6 && d.DrainNumber != 0:
		return &engine.SpreadNamespace{Request: r, Path: d.Range.Prefix}
	case n < 8:
		return &engine.SpreadNamespace{Request: r, Path: pickOne(g, "/s", "/s", "/a", "/b", pickOne(g, "/", "/redis", "/a/b"))}
	case n == 8 && g.oneIn(3):
		return &engine.RaiseRestoreTime{Request: r, RestoredAtMs: pickOne(g, g.randomRestoreTime(g.rng), 1<<62)}
	case n < 12:
		return g.copyValues(&engine.CopyValues{Request: r, Range: g.randomRange(table), FencingNumber: g.recentToken()}, table)
	case n < 13 || n < 17 && d.DrainNumber != 0:
		return &engine.TransferRange{Request: r, DrainNumber: pickOne(g, d.DrainNumber, d.DrainNumber, d.DrainNumber, g.recentToken())}
	case d.DrainNumber == 0 || g.oneIn(3):
		d = engine.ActiveDrain{
			Range: g.randomRange(table), TargetCluster: pickOne(g, table.Clusters...).Name, DrainNumber: pickOne(g, 0, 0, 0, g.recentToken()),
		}
	}
	length := pickOne(g, 0, time.Second, 5*time.Second, time.Minute, time.Minute, time.Minute+1)
	return &engine.Drain{
		Request: r, Range: d.Range, TargetCluster: d.TargetCluster, DrainNumber: d.DrainNumber, Timeout: length, Writable: g.oneIn(2),
	}
}

// drainCommand starts, aborts or commits a drain. If the range has moved away, the next step moves it back.
func (g *logGenerator) drainCommand(r engine.Request) engine.Command {
	table, d := g.currentEngine().Routes(), g.currentEngine().ActiveDrain()
	switch {
	case table == nil:
		return &engine.InitRoutes{Request: r, Federation: "f", Cluster: "a"}
	case len(table.Clusters) == 1:
		return &engine.SetClusters{Request: r, Federation: "f", Clusters: routes.Clusters{{Name: "b"}}}
	case !table.Active:
		return g.routingCommand(r)
	case len(table.Routes.OwnedBy("b")) > 0:
		back, gone := *table, table.Routes.OwnedBy("b")[0]
		back.Routes = table.Routes.WithRoute(routes.Route{Range: gone.Range, Cluster: "a", Version: gone.Version + 1})
		return &engine.SetRoutes{Request: r, Table: back}
	case d.DrainNumber == 0:
		return &engine.Drain{Request: r, Range: g.randomRange(table), TargetCluster: "b", Timeout: time.Minute, Writable: g.oneIn(2)}
	case g.oneIn(6):
		return &engine.TransferRange{Request: r, DrainNumber: d.DrainNumber}
	}
	return &engine.Drain{Request: r, Range: d.Range, TargetCluster: d.TargetCluster, Timeout: pickOne(g, 0, time.Second), Writable: g.oneIn(2)}
}

// handoffCommand generates a command that copies data for an incoming range or accepts the range.
func (g *logGenerator) handoffCommand(r engine.Request, table *routes.Table) engine.Command {
	route := table.Routes[slices.IndexFunc(table.Routes, table.IsMoveTarget)]
	number := engine.Token(route.Version)
	if g.oneIn(8) {
		route.Range, number = g.randomRange(table), pickOne(g, number, g.recentToken())
	}
	if g.oneIn(3) {
		return g.copyValues(&engine.CopyValues{Request: r, Range: route.Range, FencingNumber: number}, table)
	}
	recopies := g.currentEngine().View().SummarizeRange(route.Range).CopyRequests
	return &engine.AcceptRange{
		Request: r, Range: route.Range, RouteVersion: number, Digest: g.rng.Uint64N(2), CopyRequests: pickOne(g, recopies, 0),
		AllowLoss: g.oneIn(3),
	}
}

func (g *logGenerator) recentToken() engine.Token {
	return max(g.currentEngine().LastToken(), 5) - 4 + engine.Token(g.rng.IntN(12))
}

func (g *logGenerator) randomClusterUpdate(table *routes.Table) routes.Cluster {
	name := pickOne(g, "a", "b", "b", "c")
	c, _ := table.Clusters.Find(name)
	return routes.Cluster{
		Name: name, Epoch: c.Epoch + pickOne[uint64](g, 0, 0, 1), StateChanges: c.StateChanges + pickOne[uint32](g, 0, 0, 0, 0, 1, 2),
		Addresses: []string{pickOne(g, "x:1", "y:1")}, AddressRevision: g.rng.Uint32N(3), FormerAddresses: pickOne(g, nil, []string{"z:1"}),
	}
}

func (g *logGenerator) randomRange(table *routes.Table) routes.Range {
	path := pickOne(g, g.paths...)
	switch r := (routes.Range{Prefix: lockpath.Namespace(path)}); {
	case g.oneIn(5):
		return routes.Range{Prefix: routes.Root}
	case table.Routes.IsSpread(r.Prefix) == g.oneIn(10):
		return r
	default:
		r.SlotCount = pickOne[uint32](g, 1, 16, 128)
		r.FirstSlot = routes.SlotForPath(path) / r.SlotCount * r.SlotCount
		return r
	}
}

// modifiedRouteTable returns a routing table with a moved range. The table may predate a namespace spread or
// belong to another epoch.
func (g *logGenerator) modifiedRouteTable(table routes.Table, federation string) routes.Table {
	owner := func() string { return pickOne(g, "a", pickOne(g, table.Clusters...).Name) }
	if len(table.Routes) == 0 || g.oneIn(6) {
		table.Routes = routes.Routes{
			{Range: routes.Range{Prefix: routes.Root}, Cluster: owner(), Version: pickOne(g, 0, uint64(g.recentToken()))},
		}
	}
	table.Routes = table.Routes.WithRoute(routes.Route{
		Range: g.randomRange(&table), Cluster: owner(), Version: uint64(g.recentToken()), SourceCluster: pickOne(g, "", "b"),
	})
	if g.oneIn(8) {
		table.Clusters = table.Clusters.Merge(g.randomClusterUpdate(&table))
	}
	table.Federation = federation
	table.Active = !g.oneIn(10)
	table.LastToken = uint64(g.recentToken())
	return table
}

func (g *logGenerator) copyValues(c *engine.CopyValues, table *routes.Table) engine.Command {
	for _, path := range slices.Sorted(slices.Values(g.paths)) {
		if table.Routes.RangeContains(c.Range, path) && g.oneIn(2) || g.oneIn(60) {
			v := engine.CopiedValue{Path: path, Data: pickOne(g, "", "a", "bbb"), Principal: g.principalOf(pickOne(g, g.clients...))}
			if v.Data != "" || g.oneIn(20) {
				v.Version = engine.Version(g.recentToken())
			}
			c.Values = append(c.Values, v)
		}
	}
	if g.recordOneIn > 0 {
		g.addCopiedRecords(c)
	}
	return c
}

func requireSameRoutes(t *testing.T, where string, e *engine.Engine, m *model.Service) {
	t.Helper()
	want := historyconv.Convert[history.RouteTable](e.Routes())
	if all, confirmed := m.Routes(); confirmed != want.Active || !all.Equal(model.RoutesFromTable(want)) {
		t.Fatalf("%s: the model does not have the table %+v", where, want)
	}
}

// TestProp_ModelAgreesOnRoutes moves ranges while sessions, leases and keys are using them.
func TestProp_ModelAgreesOnRoutes(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	coverage := make(map[string]int)
	for seed := range uint64(80) {
		checkModelMatchesEngine(t, 40_000+seed,
			commandMix{aclOneIn: []int{0, 0, 0, 20}[seed%4], leaseOneIn: 12, keyOneIn: 12, rangeMoveOneIn: 3}, coverage)
	}
	for commands, responses := range map[string]string{
		"acquire acquire-lease change-keys":                                               "moved moving cross-shard spread-root",
		"set-value revoke spread-namespace":                                               "moved moving",
		"init-routes set-clusters set-routes spread-namespace copy-values transfer-range": "done route-conflict",
		"activate-cluster accept-range raise-restore-time":                                "done route-conflict",
		"copy-values": "resource-exhausted invalid",
		"drain":       "drained route-conflict invalid forbidden",
	} {
		for command := range strings.FieldsSeq(commands) {
			for response := range strings.FieldsSeq(responses) {
				assert.Positive(t, coverage[command+" "+response], "never happened: %s %s", command, response)
			}
		}
	}
}

// TestProp_ModelAgreesOnDrains drains ranges that have long queues.
func TestProp_ModelAgreesOnDrains(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	coverage := make(map[string]int)
	for seed := range uint64(150) {
		checkModelMatchesEngine(t, 45_000+seed, commandMix{leaseOneIn: 12, recordOneIn: 30, rangeMoveOneIn: 10, onlyDrainCommands: true},
			coverage)
	}
	assert.Positive(t, coverage["wait-ended for moved"])
}

func TestModelAgreesOnSlots(t *testing.T) {
	assert.Equal(t, 0x31C3/64, model.HashSlot("/s/123456789"), "the example of the Redis Cluster specification")
	for _, key := range []string{"", "/1", "/1/2", "/{1}", "/a{1}{2}", "/{}{1}", "/{{1}}", "/}{", "/{1/2}", "/ä"} {
		assert.EqualValues(t, routes.SlotForPath("/s"+key), model.HashSlot("/s"+key), key)
	}
}
