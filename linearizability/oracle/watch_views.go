package oracle

import (
	"maps"
	"path"

	"lockstep/linearizability/history"
)

// viewReplay replays the log for one observer of an election or group.
type viewReplay struct {
	// valuesByPath is the state after the first appliedCount value changes.
	valuesByPath map[string]history.Value
	appliedCount int
	hasFailed    bool
}

// checkViews checks that each view of an election or group matches a committed state, and that an observer's
// views follow log order. It stops at the first restore that hides or rolls back changes.
func checkViews(log *history.Log, result *Assessment) {
	var valueChanges []history.Change
	replaysByWatcher := map[string]*viewReplay{}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.DataLoss:
			return
		case history.Entry:
			if e.NotApplied {
				return
			}
			for _, c := range e.Changes {
				if c.Kind == history.ChangeValueSet || c.Kind == history.ChangeValueCleared {
					valueChanges = append(valueChanges, c)
				}
			}
		case history.Watch:
			replay := getOrCreate(replaysByWatcher, e.Watcher)
			if e.Step != history.WatchView || replay.hasFailed {
				continue
			}
			result.countCheck()
			replay.hasFailed = !replay.advanceTo(e, valueChanges)
			if replay.hasFailed {
				result.reportViolation([]uint64{l.Seq}, "observer %s of %s yields a view that is out of order or never existed: %+v",
					e.Watcher, e.Prefix, valuesOfView(e))
			}
		}
	}
}

// advanceTo applies changes until the state matches the view, and reports whether it ever does.
func (r *viewReplay) advanceTo(view history.Watch, changes []history.Change) bool {
	if r.valuesByPath == nil {
		r.valuesByPath = map[string]history.Value{}
	}
	for want := valuesOfView(view); !maps.Equal(r.valuesByPath, want); r.appliedCount++ {
		if r.appliedCount == len(changes) {
			return false
		}
		c := changes[r.appliedCount]
		delete(r.valuesByPath, c.Path)
		isObserved := view.Exact && c.Path == view.Prefix || !view.Exact && path.Dir(c.Path) == view.Prefix
		if isObserved && c.Kind == history.ChangeValueSet && c.Value.GrantToken != 0 {
			r.valuesByPath[c.Path] = history.Value{Data: c.Value.Data, GrantToken: c.Value.GrantToken}
		}
	}
	return true
}

func valuesOfView(view history.Watch) map[string]history.Value {
	values := map[string]history.Value{}
	for _, l := range view.Locks {
		values[l.Path] = l.Value
	}
	return values
}
