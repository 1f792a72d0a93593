package oracle_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// federationBuilder is a minimal history of clusters a and b for testing the cross-cluster oracles.
type federationBuilder struct {
	history.Log
	recorder history.Recorder
	lastOp   uint64
	// logIndex is the log index of new changes.
	logIndex uint64
}

// newFederationBuilder returns a history in which cluster "a" serves all paths and has granted /x with token 5.
func newFederationBuilder() *federationBuilder {
	f := new(federationBuilder)
	f.recorder = history.NewSequencingRecorder(func() time.Duration { return 0 }, &f.Log)
	f.recordInCluster("", history.Header{Clusters: []history.Cluster{{Name: "a"}, {Name: "b"}}})
	f.setRoutes("a", "a")
	f.setRoutes("b", "a")
	f.recordChange("a", history.ChangeGranted, 5, 4)
	return f
}

func (f *federationBuilder) recordInCluster(cluster string, e history.Event) {
	f.recorder.Record(history.ClusterEvent{Cluster: cluster, Event: e})
}

func (f *federationBuilder) setRoutes(cluster, owner string) {
	routes := history.ListOf(history.Route{Range: history.Range{Prefix: "/"}, Cluster: owner})
	f.recordInCluster(cluster, history.Entry{Table: history.RouteTable{Active: true, Routes: routes}})
}

func (f *federationBuilder) recordChange(cluster string, kind history.ChangeKind, token, floor uint64) history.Change {
	c := history.Change{
		Kind: kind, Path: "/x", Mode: history.Exclusive, Token: token, Floor: floor, Position: history.Position{Index: f.logIndex},
	}
	f.recordInCluster(cluster, history.Entry{Changes: []history.Change{c}})
	return c
}

func (f *federationBuilder) movePaths() {
	f.recordChange("a", history.ChangeGrantEnded, 5, 0)
	f.setRoutes("a", "b")
	f.setRoutes("b", "b")
}

func (f *federationBuilder) recordValueOp(operation history.Operation, v history.Value) {
	f.lastOp++
	f.recordInCluster("", history.Call{Op: f.lastOp, Operation: operation, Path: "/x"})
	f.recordInCluster("", history.Return{Op: f.lastOp, Outcome: history.OutcomeOK, Value: v})
}

// recordOverlappingGrants records a client relying on grants from both clusters that have the same
// session and owner IDs.
func (f *federationBuilder) recordOverlappingGrants() {
	valid := history.ValidityCheck{Client: "c1", Path: "/x", Mode: history.Exclusive, Token: 5, Held: true}
	other := valid
	other.Token = 9
	f.recordInCluster("a", valid)
	f.recordInCluster("b", other)
	f.recordInCluster("a", valid)
}

// loseValue writes a value, wipes a cluster and then records an empty read.
func (f *federationBuilder) loseValue(cluster string) {
	f.recordValueOp(history.OpSetValue, history.Value{Data: "v", Version: 6})
	f.recordInCluster(cluster, history.DataLoss{})
	f.recordValueOp(history.OpReadValue, history.Value{})
}

// loseValueDuringMove writes a value, moves it to b and then records an empty read. The cluster is wiped
// before the given step: 0 (transfer), 1 (accept) or 2 (update of the source's routes).
func (f *federationBuilder) loseValueDuringMove(cluster string, step int) {
	f.recordValueOp(history.OpSetValue, history.Value{Data: "v", Version: 6})
	f.recordInCluster("b", history.Entry{Commands: []history.Command{{Kind: history.CommandCopyValues, FencingNumber: 7}}})
	entry := func(kind history.CommandKind, source string, number uint64) history.Entry {
		routes := history.ListOf(history.Route{Range: history.Range{Prefix: "/"}, Cluster: "b", Version: number, SourceCluster: source})
		return history.Entry{
			Commands: []history.Command{{Kind: kind, DrainNumber: 7, RouteVersion: 7}}, Table: history.RouteTable{Active: true, Routes: routes},
		}
	}
	events := []history.ClusterEvent{
		{Cluster: "a", Event: entry(history.CommandTransferRange, "a", 8)},
		{Cluster: "b", Event: entry(history.CommandAcceptRange, "", 9)},
		{Cluster: "a", Event: entry(history.CommandSetRoutes, "", 9)},
	}
	for _, e := range slices.Insert(events, step, history.ClusterEvent{Cluster: cluster, Event: history.DataLoss{}}) {
		f.recorder.Record(e)
	}
	f.recordValueOp(history.OpReadValue, history.Value{})
}

// recordWatchGap records a watch that misses the last change before a move, followed by the given step.
func (f *federationBuilder) recordWatchGap(step history.WatchStep) {
	f.recordInCluster("", history.Watch{Step: history.WatchBegin, Prefix: "/x"})
	f.recordInCluster("", history.Watch{Step: history.WatchSnapshot})
	f.movePaths()
	f.recordInCluster("", history.Watch{Step: step})
	f.recordInCluster("", history.Watch{Step: history.WatchChange, Change: f.recordChange("b", history.ChangeGranted, 9, 8)})
}

func (f *federationBuilder) restrictACL(t *testing.T, cluster string) {
	t.Helper()
	r := newHistoryBuilder(t)
	r.startClient("c1").setACL(0, operatorRule)
	header := f.Header()
	header.Limits = r.log.Header().Limits
	f.Lines[0].Event = header
	for _, l := range r.log.Lines[1:] {
		f.recordInCluster(cluster, l.Event)
	}
	f.logIndex = uint64(len(r.log.Lines))
}

func TestOraclesCheckAcrossClusters(t *testing.T) {
	settled := history.Phase{Name: history.PhaseSettled}
	for _, c := range []struct {
		name, oracle, want string
		record             func(f *federationBuilder)
	}{
		{"a move", "path-ownership", "", func(f *federationBuilder) { f.movePaths(); f.recordInCluster("", settled) }},
		{"two owners", "path-ownership", "2 clusters [a b] serve", func(f *federationBuilder) { f.setRoutes("b", "b") }},
		{"no owner", "path-ownership", "0 clusters", func(f *federationBuilder) {
			f.recordInCluster("a", history.Epoch{})
			f.recordInCluster("", settled)
		}},
		{"a foreign grant", "path-ownership", "does not serve /x", func(f *federationBuilder) {
			f.recordChange("b", history.ChangeGranted, 9, 8)
		}},
		{"a held lock moves", "path-ownership", "transferred /x while", func(f *federationBuilder) { f.setRoutes("a", "b") }},
		{
			"a lock delay moves", "path-ownership", "still in use",
			func(f *federationBuilder) { f.recordChange("a", history.ChangeDelayStarted, 5, 0); f.movePaths() },
		},
		{"a waiter stays behind", "path-ownership", "but has a waiter", func(f *federationBuilder) {
			f.recordInCluster("a", history.Entry{Changes: []history.Change{{Kind: history.ChangeQueued, Path: "/x", Waiter: 1}}})
			f.movePaths()
			f.recordInCluster("", settled)
		}},
		{"tokens rise", "fencing", "", func(f *federationBuilder) { f.recordChange("b", history.ChangeGranted, 9, 5) }},
		{"a low floor", "fencing", "below token 5", func(f *federationBuilder) { f.recordChange("b", history.ChangeGranted, 9, 4) }},
		{"the same token", "fencing", "token 5 after token 5", func(f *federationBuilder) { f.recordChange("b", history.ChangeGranted, 5, 4) }},
		{"two holders", "exclusion", "both consider it valid", (*federationBuilder).recordOverlappingGrants},
		{"a lost grant", "exclusion", "", func(f *federationBuilder) { f.recordInCluster("a", history.DataLoss{}); f.recordOverlappingGrants() }},
		{"loss elsewhere exempts no holder", "exclusion", "both consider", func(f *federationBuilder) {
			f.recordInCluster("b", history.DataLoss{})
			f.recordOverlappingGrants()
		}},
		{"a lost value", "linearizability", "", func(f *federationBuilder) { f.loseValue("a") }},
		{"loss elsewhere exempts no value", "linearizability", "reads no value", func(f *federationBuilder) { f.loseValue("b") }},
		{"target restored before the transfer", "linearizability", "reads no value", func(f *federationBuilder) {
			f.loseValueDuringMove("b", 0)
		}},
		{"target restored before accepting", "linearizability", "reads no value", func(f *federationBuilder) { f.loseValueDuringMove("b", 1) }},
		{"target restored after accepting", "linearizability", "", func(f *federationBuilder) { f.loseValueDuringMove("b", 2) }},
		{"source restored before the acceptance", "linearizability", "", func(f *federationBuilder) { f.loseValueDuringMove("a", 1) }},
		{"source restored after the acceptance", "linearizability", "reads no value", func(f *federationBuilder) {
			f.loseValueDuringMove("a", 2)
		}},
		{"a version falls after a loss", "linearizability", "version 3", func(f *federationBuilder) {
			f.loseValue("a")
			f.recordValueOp(history.OpSetValue, history.Value{Data: "w", Version: 3})
		}},
		{"a watch starts over", "watches", "", func(f *federationBuilder) { f.recordWatchGap(history.WatchHistoryCompacted) }},
		{"a watch has a gap", "watches", "skipped", func(f *federationBuilder) { f.recordWatchGap(0) }},
		{"the ACL hides a change", "watches", "", func(f *federationBuilder) { f.restrictACL(t, "a"); f.recordWatchGap(0) }},
		{"a watch ignores the ACL", "watches", "may not read", func(f *federationBuilder) {
			f.restrictACL(t, "b")
			f.recordWatchGap(history.WatchHistoryCompacted)
		}},
		{"each cluster is checked", "replica-state", "in cluster b", func(f *federationBuilder) {
			f.recordInCluster("a", history.Applied{Digest: "1"})
			f.recordInCluster("b", history.Applied{Digest: "2"})
			f.recordInCluster("b", history.Applied{Digest: "3"})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFederationBuilder()
			c.record(f)
			oracles := oracle.ForHistory(f.Header(), 0 /* steps */)
			v := oracles[slices.IndexFunc(oracles, func(o oracle.Oracle) bool { return o.Name == c.oracle })].Check(&f.Log)
			assert.Equal(t, c.want == "", v.OK(), "%v", v.Findings)
			assert.Contains(t, fmt.Sprint(v.Findings), c.want)
		})
	}
}
