package workload

import (
	"context"
	"errors"
	"sync"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/internal/logpos"
	"lockstep/linearizability/history"
)

type activeWatch struct {
	cancel context.CancelFunc
	doneCh chan struct{}

	// pathPrefix is what is watched. eventCh receives a signal when the watch has reported something.
	pathPrefix  string
	isExactPath bool
	eventCh     chan struct{}

	mu           sync.Mutex
	lastPosition client.Position
	highestToken client.Token
}

// startWatch replaces any watch with the same ID.
func (w *worker) startWatch(ctx context.Context, step *plan.Watch) {
	var options []client.WatchOption
	begin := history.Watch{Client: w.cfg.ClientName, Step: history.WatchBegin, Prefix: step.Prefix, Exact: step.ExactPath}
	if previous := w.watchesByID[step.WatchID]; previous != nil {
		previous.stopAndWait()
		if step.Resume && previous.lastPosition != (client.Position{}) {
			options = append(options, client.WatchAfter(previous.lastPosition))
			begin.Resumed, begin.AfterPosition = true, toHistoryPosition(previous.lastPosition)
		}
	}
	if step.ExactPath {
		options = append(options, client.WatchExact())
	}
	if step.WithInitialState && !begin.Resumed {
		options = append(options, client.WatchListing())
	}
	w.startedWatchCount++
	begin.Watcher = w.name + "/" + itoa(w.cfg.Incarnation) + "." + itoa(w.startedWatchCount)
	ctx, cancel := context.WithCancel(ctx)
	watch := &activeWatch{
		cancel: cancel, doneCh: make(chan struct{}), pathPrefix: step.Prefix, isExactPath: step.ExactPath, eventCh: make(chan struct{}, 1),
	}
	w.watchesByID[step.WatchID] = watch
	w.recorder.Record(begin)
	w.eventConsumerWG.Go(func() {
		defer close(watch.doneCh)
		w.consumeWatchEvents(ctx, step, watch, begin.Watcher, options)
	})
}

func (w *activeWatch) stopAndWait() {
	w.cancel()
	<-w.doneCh
}

func (w *activeWatch) recordProgress(p client.Position, token client.Token) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lastPosition.Compare(p) < 0 || logpos.Position(p).LogID().Epoch > logpos.Position(w.lastPosition).LogID().Epoch {
		w.lastPosition = p
	}
	w.highestToken = max(w.highestToken, token)
	select {
	case w.eventCh <- struct{}{}:
	default:
	}
}

func (w *activeWatch) hasSeenToken(token client.Token) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.highestToken >= token
}

func (w *worker) consumeWatchEvents(ctx context.Context, step *plan.Watch, watch *activeWatch, name string, options []client.WatchOption) {
	template := history.Watch{Watcher: name, Client: w.cfg.ClientName}
	end := template
	end.Step = history.WatchEnd
	for e, err := range w.client.Watch(ctx, step.Prefix, options...) {
		record := template
		var compacted *client.CompactedError
		switch {
		case errors.As(err, &compacted):
			record.Step = history.WatchHistoryCompacted
			record.AfterPosition = toHistoryPosition(compacted.Position)
			record.Locks = toHistoryLocks(compacted.Locks)
			watch.recordProgress(compacted.Position, 0)
		case err != nil:
			end.Detail = err.Error()
			continue
		case e.Kind == client.EventListing:
			record.Step = history.WatchSnapshot
			record.AfterPosition = toHistoryPosition(e.Position)
			record.Locks = toHistoryLocks(e.Locks)
			watch.recordProgress(e.Position, 0)
		default:
			record.Step, record.Change = history.WatchChange, toHistoryChange(e)
			watch.recordProgress(e.Position, e.Token)
		}
		w.recorder.Record(record)
		if ctx.Err() != nil {
			break
		}
		w.sleepUnlessHealed(ctx, step.DelayPerEvent) // no delay after healing
	}
	w.recorder.Record(end)
}

// stopWatch returns false if there is no watch with that ID.
func (w *worker) stopWatch(id int) bool {
	watch := w.watchesByID[id]
	if watch == nil {
		return false
	}
	watch.stopAndWait()
	return true
}

const (
	// watchTriggerLockPath is the lock that verifyWatchesDeliver acquires to trigger watches on "/".
	watchTriggerLockPath = "/watched"
	// watchEventTimeout is how long verifyWatchesDeliver waits for an event before acquiring again.
	// The first grant may fall into a gap in the watch history.
	watchEventTimeout = 5 * time.Second
)

// verifyWatchesDeliver acquires a lock for each active watch and waits for the event. If a watch is stuck, the
// worker never finishes.
func (w *worker) verifyWatchesDeliver(ctx context.Context) {
	for _, watch := range w.watchesByID {
		if watch == nil {
			continue
		}
		path := watch.pathPrefix
		if path == "/" {
			path = watchTriggerLockPath
		} else if w.cfg.Plan.Settings.Federated() && !watch.isExactPath {
			path += watchTriggerLockPath // the root of a sharded namespace cannot be locked
		}
		step := &plan.Acquire{Path: path, Mode: plan.ModeShared, MaxWait: plan.Forever, API: plan.APILockHandle, EndAction: plan.EndActionRelease}
		for attempts := 0; !w.runAcquire(ctx, step) || !w.waitForTokenEvent(ctx, watch, w.lastGrant.grant.Token()); attempts++ {
			if !w.sleep(ctx, w.backoffDelay(attempts)) {
				return
			}
		}
	}
}

// waitForTokenEvent waits up to watchEventTimeout for the watch to report token or stop.
func (w *worker) waitForTokenEvent(ctx context.Context, watch *activeWatch, token client.Token) bool {
	ctx, cancel := w.withTimeout(ctx, watchEventTimeout)
	defer cancel()
	for !watch.hasSeenToken(token) {
		select {
		case <-watch.eventCh:
		case <-watch.doneCh:
			return true
		case <-ctx.Done():
			return false
		}
	}
	return true
}

func (w *worker) stopAllWatches() {
	for id := range w.watchesByID {
		w.stopWatch(id)
	}
}
