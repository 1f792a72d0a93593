package oracle_test

import (
	"testing"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func TestWatchesChecksGroupViews(t *testing.T) {
	a := history.Lock{Path: "/g/a", Value: history.Value{Data: "a", GrantToken: 1}}
	b := history.Lock{Path: "/g/b", Value: history.Value{Data: "b", GrantToken: 2}}
	observe := func(views ...[]history.Lock) *historyBuilder {
		r := newHistoryBuilder(t)
		r.record(history.Entry{Index: 100, Changes: []history.Change{
			{Kind: history.ChangeValueSet, Path: a.Path, Value: a.Value},
			{Kind: history.ChangeValueCleared, Path: a.Path},
			{Kind: history.ChangeValueSet, Path: b.Path, Value: b.Value},
		}})
		for _, view := range views {
			r.record(history.Watch{Watcher: "w1", Step: history.WatchView, Prefix: "/g", Locks: view})
		}
		return r
	}
	observe(nil, []history.Lock{a}, []history.Lock{b}, []history.Lock{b}).requirePasses(oracle.Watches)
	observe([]history.Lock{a, b}).requireViolation(oracle.Watches, "never existed")
	observe([]history.Lock{b}, []history.Lock{a}).requireViolation(oracle.Watches, "out of order")
}
