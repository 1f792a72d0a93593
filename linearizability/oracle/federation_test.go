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

// federation is a minimal history of clusters a and b for testing the cross-cluster oracles.
type federation struct {
	history.Log
	recorder history.Recorder
	ops      uint64
	// index is the log index of new changes.
	index uint64
}

// newFederation returns a history in which cluster "a" serves all paths and has granted /x with token 5.
func newFederation() *federation {
	f := new(federation)
	f.recorder = history.NewRecording(func() time.Duration { return 0 }, &f.Log)
	f.in("", history.Header{Clusters: []history.Cluster{{Name: "a"}, {Name: "b"}}})
	f.routes("a", "a")
	f.routes("b", "a")
	f.change("a", history.ChangeGranted, 5, 4)
	return f
}

func (f *federation) in(cluster string, e history.Event) {
	f.recorder.Record(history.ClusterEvent{Cluster: cluster, Event: e})
}

func (f *federation) routes(cluster, owner string) {
	all := history.ListOf(history.Route{Range: history.Range{Prefix: "/"}, Cluster: owner})
	f.in(cluster, history.Entry{Table: history.RouteTable{Active: true, Routes: all}})
}

func (f *federation) change(cluster string, kind history.ChangeKind, token, floor uint64) history.Change {
	c := history.Change{
		Kind: kind, Path: "/x", Mode: history.Exclusive, Token: token, Floor: floor, Position: history.Position{Index: f.index},
	}
	f.in(cluster, history.Entry{Changes: []history.Change{c}})
	return c
}

func (f *federation) move() {
	f.change("a", history.ChangeGrantEnded, 5, 0)
	f.routes("a", "b")
	f.routes("b", "b")
}

func (f *federation) value(operation history.Operation, v history.Value) {
	f.ops++
	f.in("", history.Call{Op: f.ops, Operation: operation, Path: "/x"})
	f.in("", history.Return{Op: f.ops, Outcome: history.OutcomeOK, Value: v})
}

// overlap records a client relying on grants from both clusters that have the same session and owner IDs.
func (f *federation) overlap() {
	valid := history.ValidityCheck{Client: "c1", Path: "/x", Mode: history.Exclusive, Token: 5, Held: true}
	other := valid
	other.Token = 9
	f.in("a", valid)
	f.in("b", other)
	f.in("a", valid)
}

// forget writes a value, wipes a cluster and then records an empty read.
func (f *federation) forget(cluster string) {
	f.value(history.OpSetValue, history.Value{Data: "v", Version: 6})
	f.in(cluster, history.DataLoss{})
	f.value(history.OpReadValue, history.Value{})
}

// forgetInMove writes a value, moves it to b and then records an empty read. The cluster is wiped
// before the given step: 0 (transfer), 1 (accept) or 2 (update of the source's routes).
func (f *federation) forgetInMove(cluster string, step int) {
	f.value(history.OpSetValue, history.Value{Data: "v", Version: 6})
	f.in("b", history.Entry{Commands: []history.Command{{Kind: history.CommandCopyValues, FencingNumber: 7}}})
	entry := func(kind history.CommandKind, source string, number uint64) history.Entry {
		all := history.ListOf(history.Route{Range: history.Range{Prefix: "/"}, Cluster: "b", Version: number, SourceCluster: source})
		return history.Entry{
			Commands: []history.Command{{Kind: kind, DrainNumber: 7, RouteVersion: 7}}, Table: history.RouteTable{Active: true, Routes: all},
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
	f.value(history.OpReadValue, history.Value{})
}

// skip records a watch that misses the last change before a move, followed by the given step.
func (f *federation) skip(step history.WatchStep) {
	f.in("", history.Watch{Step: history.WatchBegin, Prefix: "/x"})
	f.in("", history.Watch{Step: history.WatchListing})
	f.move()
	f.in("", history.Watch{Step: step})
	f.in("", history.Watch{Step: history.WatchChange, Change: f.change("b", history.ChangeGranted, 9, 8)})
}

// restrict limits access to a cluster to c1.
func (f *federation) restrict(t *testing.T, cluster string) {
	t.Helper()
	r := newRun(t)
	r.join("c1").governs(0, operator)
	header := f.Header()
	header.Limits = r.log.Header().Limits
	f.Lines[0].Event = header
	for _, l := range r.log.Lines[1:] {
		f.in(cluster, l.Event)
	}
	f.index = uint64(len(r.log.Lines))
}

func TestOraclesCheckAcrossClusters(t *testing.T) {
	settled := history.Phase{Name: history.PhaseSettled}
	for _, c := range []struct {
		name, oracle, says string
		happens            func(f *federation)
	}{
		{"a move", "path-ownership", "", func(f *federation) { f.move(); f.in("", settled) }},
		{"two owners", "path-ownership", "2 clusters [a b] serve", func(f *federation) { f.routes("b", "b") }},
		{"no owner", "path-ownership", "0 clusters", func(f *federation) { f.in("a", history.Epoch{}); f.in("", settled) }},
		{"a foreign grant", "path-ownership", "does not serve /x", func(f *federation) { f.change("b", history.ChangeGranted, 9, 8) }},
		{"a held lock moves", "path-ownership", "transferred /x while", func(f *federation) { f.routes("a", "b") }},
		{
			"a lock delay moves", "path-ownership", "still in use",
			func(f *federation) { f.change("a", history.ChangeDelayStarted, 5, 0); f.move() },
		},
		{"a waiter stays behind", "path-ownership", "but has a waiter", func(f *federation) {
			f.in("a", history.Entry{Changes: []history.Change{{Kind: history.ChangeQueued, Path: "/x", Waiter: 1}}})
			f.move()
			f.in("", settled)
		}},
		{"tokens rise", "fencing", "", func(f *federation) { f.change("b", history.ChangeGranted, 9, 5) }},
		{"a low floor", "fencing", "below token 5", func(f *federation) { f.change("b", history.ChangeGranted, 9, 4) }},
		{"the same token", "fencing", "token 5 after token 5", func(f *federation) { f.change("b", history.ChangeGranted, 5, 4) }},
		{"two holders", "exclusion", "both consider it valid", (*federation).overlap},
		{"a lost grant", "exclusion", "", func(f *federation) { f.in("a", history.DataLoss{}); f.overlap() }},
		{"loss elsewhere exempts no holder", "exclusion", "both consider", func(f *federation) { f.in("b", history.DataLoss{}); f.overlap() }},
		{"a lost value", "linearizability", "", func(f *federation) { f.forget("a") }},
		{"loss elsewhere exempts no value", "linearizability", "reads no value", func(f *federation) { f.forget("b") }},
		{"target restored before the transfer", "linearizability", "reads no value", func(f *federation) { f.forgetInMove("b", 0) }},
		{"target restored before accepting", "linearizability", "reads no value", func(f *federation) { f.forgetInMove("b", 1) }},
		{"target restored after accepting", "linearizability", "", func(f *federation) { f.forgetInMove("b", 2) }},
		{"source restored before the acceptance", "linearizability", "", func(f *federation) { f.forgetInMove("a", 1) }},
		{"source restored after the acceptance", "linearizability", "reads no value", func(f *federation) { f.forgetInMove("a", 2) }},
		{"a version falls after a loss", "linearizability", "version 3", func(f *federation) {
			f.forget("a")
			f.value(history.OpSetValue, history.Value{Data: "w", Version: 3})
		}},
		{"a watch starts over", "watches", "", func(f *federation) { f.skip(history.WatchHistoryGone) }},
		{"a watch has a gap", "watches", "skipped", func(f *federation) { f.skip(0) }},
		{"the ACL hides a change", "watches", "", func(f *federation) { f.restrict(t, "a"); f.skip(0) }},
		{"a watch ignores the ACL", "watches", "may not read", func(f *federation) { f.restrict(t, "b"); f.skip(history.WatchHistoryGone) }},
		{"each cluster is checked", "replica-state", "in cluster b", func(f *federation) {
			f.in("a", history.Applied{Digest: "1"})
			f.in("b", history.Applied{Digest: "2"})
			f.in("b", history.Applied{Digest: "3"})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFederation()
			c.happens(f)
			all := oracle.For(f.Header(), 0 /* steps */)
			v := all[slices.IndexFunc(all, func(o oracle.Oracle) bool { return o.Name == c.oracle })].Check(&f.Log)
			assert.Equal(t, c.says == "", v.OK(), "%v", v.Findings)
			assert.Contains(t, fmt.Sprint(v.Findings), c.says)
		})
	}
}
