package oracle_test

import (
	"testing"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// follow records a watch that delivers all matching changes after the given position.
func (r *run) follow(watcher, prefix string, after history.Position) {
	r.record(history.Watch{Watcher: watcher, Client: "c1", Step: history.WatchBegin, Prefix: prefix, AfterPosition: after, Resumed: true})
	for _, l := range r.log.Lines {
		e, is := l.Event.(history.Entry)
		if !is {
			continue
		}
		for _, c := range e.Changes {
			if c.Position.Compare(after) > 0 && (prefix == "/" || c.Path == prefix) {
				r.record(history.Watch{Watcher: watcher, Client: "c1", Step: history.WatchChange, Change: c})
			}
		}
	}
}

func watched(t *testing.T) *run {
	t.Helper()
	r := ordinary(t)
	r.follow("w1", "/", history.Position{})
	r.follow("w2", "/x", history.Position{Index: 4, Ordinal: 1})
	r.record(history.Watch{Watcher: "w3", Client: "c1", Step: history.WatchBegin, Prefix: "/"})
	r.record(history.Watch{Watcher: "w3", Client: "c1", Step: history.WatchListing, AfterPosition: history.Position{Index: 6}})
	r.record(history.Watch{Watcher: "w3", Client: "c1", Step: history.WatchEnd})
	return r
}

func TestWatchAcceptsValidHistory(t *testing.T) {
	r := watched(t)
	r.keeps(oracle.Watch)
	r.log.Lines = withoutEntries(r.log.Lines)
	r.keeps(oracle.Watch)
}

func TestWatchCatches(t *testing.T) {
	of := func(e *history.Watch, watcher string) bool {
		return e.Watcher == watcher && e.Step == history.WatchChange
	}
	cases := map[string]struct {
		spoil func(r *run)
		says  string
	}{
		"an event that is lost": {func(r *run) {
			drop(r, func(e history.Watch) bool { return of(&e, "w1") && e.Change.Position.Index == 5 })
		}, "skipped"},
		"the first event after a resumption that is lost": {func(r *run) {
			drop(r, func(e history.Watch) bool { return of(&e, "w2") })
		}, "skipped"},
		"an event that is doubled": {func(r *run) {
			drop(r, func(e history.Watch) bool { return e.Watcher == "w3" && e.Step == history.WatchEnd })
			r.record(history.Watch{
				Watcher: "w1", Step: history.WatchChange, Change: history.Change{Position: history.Position{Index: 5, Ordinal: 1}},
			})
		}, "after already reaching"},
		"an event that is not in the log": {func(r *run) {
			r.record(history.Watch{
				Watcher: "w1", Step: history.WatchChange, Change: history.Change{Position: history.Position{Index: 500, Ordinal: 1}},
			})
		}, "where the log has no change"},
		"an event that the log has otherwise": {func(r *run) {
			mutateEvent(r, 3, func(e *history.Watch) bool { e.Change.Token += 5; return of(e, "w1") })
		}, "where the log has"},
		"an event of another path": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Watch) bool {
				e.Prefix = "/other"
				return e.Watcher == "w2" && e.Step == history.WatchBegin
			})
		}, `yields a change of "/x"`},
		"an event delivered before it is committed": {func(r *run) {
			w := &r.log.Lines[len(r.log.Lines)-1]
			c := history.Change{Kind: history.ChangeLeadershipBegan, Position: history.Position{Index: r.index + 1, Ordinal: 1}}
			w.Event = history.Watch{Watcher: "w1", Step: history.WatchChange, Change: c}
			r.record(history.Entry{Index: r.index + 1, Changes: []history.Change{c}})
		}, "before it was committed"},
		"a listing of the past": {func(r *run) {
			r.record(history.Watch{Watcher: "w1", Step: history.WatchHistoryGone, AfterPosition: history.Position{Index: 2}})
		}, "received a listing at entry 2/0"},
		"a gap after a listing": {func(r *run) {
			r.record(history.Watch{Watcher: "w3", Step: history.WatchChange, Change: r.lastChange()})
		}, "skipped"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := watched(t)
			c.spoil(r)
			r.breaks(oracle.Watch, c.says)
		})
	}
}

// healing returns a run that reaches PhaseHealed and keeps a watch open while other clients use the lock.
func healing(t *testing.T, after func(r *run)) *run {
	t.Helper()
	r := watched(t)
	r.record(history.Phase{Name: history.PhaseHealed, Nodes: []string{"n1"}, Clients: []string{"c9"}})
	r.record(history.Watch{Watcher: "late", Client: "c9", Step: history.WatchBegin, Prefix: "/x"})
	c := r.join("c3")
	for range 6 {
		r.pass(5 * time.Second)
		c.release(c.acquire(1, "/x", history.Shared))
	}
	after(r)
	r.record(history.Phase{Name: history.PhaseSettled})
	return r
}

func TestWatchCatchesSilence(t *testing.T) {
	healing(t, func(*run) {}).breaks(oracle.Watch, "watch late of /x has stalled")
	for name, after := range map[string]func(*run){
		"a watch that has ended": func(r *run) {
			r.record(history.Watch{Watcher: "late", Client: "c9", Step: history.WatchEnd})
		},
		"a watch of a process that is no more": func(r *run) {
			r.record(history.Process{Name: "c9", Transition: history.ProcessCrashed})
		},
		"a watch that has told of the last change": func(r *run) {
			r.record(history.Watch{Watcher: "late", Client: "c9", Step: history.WatchChange, Change: r.lastChange()})
		},
	} {
		t.Run(name, func(t *testing.T) { healing(t, after).keeps(oracle.Watch) })
	}
}

func (r *run) lastChange() (last history.Change) {
	for _, l := range r.log.Lines {
		if e, is := l.Event.(history.Entry); is && len(e.Changes) > 0 {
			last = e.Changes[len(e.Changes)-1]
		}
	}
	return last
}

func TestWatchesCrossCheckedWithoutLog(t *testing.T) {
	r := watched(t)
	r.log.Lines = withoutEntries(r.log.Lines)
	drop(r, func(e history.Watch) bool {
		return e.Watcher == "w1" && e.Change.Path == "/x" && e.Change.Position.Index > 5
	})
	r.breaks(oracle.Watch, "skipped")

	r = watched(t)
	r.log.Lines = withoutEntries(r.log.Lines)
	mutateEvent(r, 0, func(e *history.Watch) bool {
		e.Change.Token += 5
		return e.Watcher == "w2" && e.Step == history.WatchChange
	})
	r.breaks(oracle.Watch, "where the log has")
}
