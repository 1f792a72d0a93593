package workload

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client/election"
	"lockstep/client/members"
	"lockstep/linearizability/history"
)

// runObserve records the views of an election or group. After healing, it waits until the latest view
// matches a linearizable read, so an observer that is stuck with an outdated view never finishes.
func (w *worker) runObserve(ctx context.Context, step *plan.Observe) bool {
	w.startedWatchCount++
	event := history.Watch{
		Watcher: w.name + "/" + itoa(w.cfg.Incarnation) + "." + itoa(w.startedWatchCount), Client: w.cfg.ClientName,
		Step: history.WatchView, Prefix: step.Path, Exact: !step.IsGroup,
	}
	var latest atomic.Pointer[[]history.Lock]
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.eventConsumerWG.Go(func() {
		defer cancel()
		w.forEachView(ctx, step, func(view []history.Lock) {
			event.Locks = view
			w.recorder.Record(event)
			latest.Store(&view)
			w.sleepUnlessHealed(ctx, step.DelayPerView)
		})
	})
	w.sleepUnlessHealed(ctx, step.StopAfter)
	for w.isHealed() && w.sleep(ctx, time.Second) {
		current, err := w.readCurrentView(ctx, step)
		if view := latest.Load(); err == nil && view != nil && slices.EqualFunc(*view, current, haveSameValue) {
			break
		}
	}
	return ctx.Err() == nil
}

// forEachView calls consume for each view until ctx is done or the watch fails.
func (w *worker) forEachView(ctx context.Context, step *plan.Observe, consume func([]history.Lock)) {
	if step.IsGroup {
		for view, err := range members.Watch(ctx, w.client, step.Path) {
			if err == nil {
				consume(groupToHistory(step.Path, view.Members()))
			}
		}
		return
	}
	for leader, err := range election.Observe(ctx, w.client, step.Path) {
		if err == nil {
			consume(leaderToHistory(step.Path, leader))
		}
	}
}

func (w *worker) readCurrentView(ctx context.Context, step *plan.Observe) ([]history.Lock, error) {
	if step.IsGroup {
		all, err := members.List(ctx, w.client, step.Path)
		return groupToHistory(step.Path, all), err
	}
	leader, err := election.Current(ctx, w.client, step.Path)
	return leaderToHistory(step.Path, leader), err
}

func haveSameValue(a, b history.Lock) bool { return a.Path == b.Path && a.Value == b.Value }

func groupToHistory(group string, all []members.Member) (view []history.Lock) {
	for _, m := range all {
		view = append(view, history.Lock{Path: group + "/" + m.Name, Value: history.Value{Data: string(m.Data), GrantToken: uint64(m.Token)}})
	}
	return view
}

func leaderToHistory(path string, l election.Leader) []history.Lock {
	if l.Token == 0 {
		return nil
	}
	return []history.Lock{{Path: path, Value: history.Value{Data: string(l.Proclamation), GrantToken: uint64(l.Token)}}}
}
