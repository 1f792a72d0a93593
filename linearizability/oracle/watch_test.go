package oracle_test

import (
	"testing"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// recordCompleteWatch records a watch that delivers all matching changes after the given position.
func (b *historyBuilder) recordCompleteWatch(watcher, prefix string, after history.Position) {
	b.record(history.Watch{Watcher: watcher, Client: "c1", Step: history.WatchBegin, Prefix: prefix, AfterPosition: after, Resumed: true})
	for _, l := range b.log.Lines {
		e, ok := l.Event.(history.Entry)
		if !ok {
			continue
		}
		for _, c := range e.Changes {
			if c.Position.Compare(after) > 0 && (prefix == "/" || c.Path == prefix) {
				b.record(history.Watch{Watcher: watcher, Client: "c1", Step: history.WatchChange, Change: c})
			}
		}
	}
}

func buildWatchHistory(t *testing.T) *historyBuilder {
	t.Helper()
	r := buildTypicalHistory(t)
	r.recordCompleteWatch("w1", "/", history.Position{})
	r.recordCompleteWatch("w2", "/x", history.Position{Index: 4, Ordinal: 1})
	r.record(history.Watch{Watcher: "w3", Client: "c1", Step: history.WatchBegin, Prefix: "/"})
	r.record(history.Watch{Watcher: "w3", Client: "c1", Step: history.WatchSnapshot, AfterPosition: history.Position{Index: 6}})
	r.record(history.Watch{Watcher: "w3", Client: "c1", Step: history.WatchEnd})
	return r
}

func TestWatchesAcceptsValidHistory(t *testing.T) {
	r := buildWatchHistory(t)
	r.requirePasses(oracle.Watches)
	r.log.Lines = withoutEntries(r.log.Lines)
	r.requirePasses(oracle.Watches)
}

func TestWatchesDetectsViolations(t *testing.T) {
	isChangeFor := func(e *history.Watch, watcher string) bool {
		return e.Watcher == watcher && e.Step == history.WatchChange
	}
	cases := map[string]struct {
		corrupt func(r *historyBuilder)
		want    string
	}{
		"an event that is lost": {func(r *historyBuilder) {
			dropEvent(r, func(e history.Watch) bool { return isChangeFor(&e, "w1") && e.Change.Position.Index == 5 })
		}, "skipped"},
		"the first event after a resumption that is lost": {func(r *historyBuilder) {
			dropEvent(r, func(e history.Watch) bool { return isChangeFor(&e, "w2") })
		}, "skipped"},
		"an event that is doubled": {func(r *historyBuilder) {
			dropEvent(r, func(e history.Watch) bool { return e.Watcher == "w3" && e.Step == history.WatchEnd })
			r.record(history.Watch{
				Watcher: "w1", Step: history.WatchChange, Change: history.Change{Position: history.Position{Index: 5, Ordinal: 1}},
			})
		}, "after already reaching"},
		"an event that is not in the log": {func(r *historyBuilder) {
			r.record(history.Watch{
				Watcher: "w1", Step: history.WatchChange, Change: history.Change{Position: history.Position{Index: 500, Ordinal: 1}},
			})
		}, "where the log has no change"},
		"an event that the log has otherwise": {func(r *historyBuilder) {
			mutateEvent(r, 3, func(e *history.Watch) bool { e.Change.Token += 5; return isChangeFor(e, "w1") })
		}, "where the log has"},
		"an event of another path": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Watch) bool {
				e.Prefix = "/other"
				return e.Watcher == "w2" && e.Step == history.WatchBegin
			})
		}, `yields a change of "/x"`},
		"an event delivered before it is committed": {func(r *historyBuilder) {
			w := &r.log.Lines[len(r.log.Lines)-1]
			c := history.Change{Kind: history.ChangeLeadershipBegan, Position: history.Position{Index: r.lastIndex + 1, Ordinal: 1}}
			w.Event = history.Watch{Watcher: "w1", Step: history.WatchChange, Change: c}
			r.record(history.Entry{Index: r.lastIndex + 1, Changes: []history.Change{c}})
		}, "before it was committed"},
		"a listing of the past": {func(r *historyBuilder) {
			r.record(history.Watch{Watcher: "w1", Step: history.WatchHistoryCompacted, AfterPosition: history.Position{Index: 2}})
		}, "received a listing at entry 2/0"},
		"a gap after a listing": {func(r *historyBuilder) {
			r.record(history.Watch{Watcher: "w3", Step: history.WatchChange, Change: r.lastChange()})
		}, "skipped"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := buildWatchHistory(t)
			c.corrupt(r)
			r.requireViolation(oracle.Watches, c.want)
		})
	}
}

// buildHealedWatchHistory returns a run that reaches PhaseHealed and keeps a watch open while other
// clients use the lock.
func buildHealedWatchHistory(t *testing.T, after func(r *historyBuilder)) *historyBuilder {
	t.Helper()
	r := buildWatchHistory(t)
	r.record(history.Phase{Name: history.PhaseHealed, Nodes: []string{"n1"}, Clients: []string{"c9"}})
	r.record(history.Watch{Watcher: "late", Client: "c9", Step: history.WatchBegin, Prefix: "/x"})
	c := r.startClient("c3")
	for range 6 {
		r.advanceTime(5 * time.Second)
		c.release(c.acquire(1, "/x", history.Shared))
	}
	after(r)
	r.record(history.Phase{Name: history.PhaseSettled})
	return r
}

func TestWatchesDetectsStalledWatch(t *testing.T) {
	buildHealedWatchHistory(t, func(*historyBuilder) {}).requireViolation(oracle.Watches, "watch late of /x has stalled")
	for name, after := range map[string]func(*historyBuilder){
		"a watch that has ended": func(r *historyBuilder) {
			r.record(history.Watch{Watcher: "late", Client: "c9", Step: history.WatchEnd})
		},
		"a watch of a process that is no more": func(r *historyBuilder) {
			r.record(history.Process{Name: "c9", Transition: history.ProcessCrashed})
		},
		"a watch that has told of the last change": func(r *historyBuilder) {
			r.record(history.Watch{Watcher: "late", Client: "c9", Step: history.WatchChange, Change: r.lastChange()})
		},
	} {
		t.Run(name, func(t *testing.T) { buildHealedWatchHistory(t, after).requirePasses(oracle.Watches) })
	}
}

func (b *historyBuilder) lastChange() (last history.Change) {
	for _, l := range b.log.Lines {
		if e, ok := l.Event.(history.Entry); ok && len(e.Changes) > 0 {
			last = e.Changes[len(e.Changes)-1]
		}
	}
	return last
}

func TestWatchesCrossCheckedWithoutLog(t *testing.T) {
	r := buildWatchHistory(t)
	r.log.Lines = withoutEntries(r.log.Lines)
	dropEvent(r, func(e history.Watch) bool {
		return e.Watcher == "w1" && e.Change.Path == "/x" && e.Change.Position.Index > 5
	})
	r.requireViolation(oracle.Watches, "skipped")

	r = buildWatchHistory(t)
	r.log.Lines = withoutEntries(r.log.Lines)
	mutateEvent(r, 0, func(e *history.Watch) bool {
		e.Change.Token += 5
		return e.Watcher == "w2" && e.Step == history.WatchChange
	})
	r.requireViolation(oracle.Watches, "where the log has")
}
