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

// activeWatch is a watch that runs in the background.
type activeWatch struct {
	stop context.CancelFunc
	done chan struct{}

	// prefix is the watched prefix. news receives a signal when the watch has reported something.
	prefix string
	exact  bool
	news   chan struct{}

	mu   sync.Mutex
	last client.Position
	// newest is the highest token that the watch has reported.
	newest client.Token
}

// watch starts a watch in a slot, in place of the slot's previous watch.
func (w *worker) watch(ctx context.Context, a *plan.Watch) {
	var options []client.WatchOption
	begin := history.Watch{Client: w.cfg.Client, Step: history.WatchBegin, Prefix: a.Prefix, Exact: a.ExactPath}
	if before := w.watches[a.WatchID]; before != nil {
		before.end()
		if a.Resume && before.last != (client.Position{}) {
			options = append(options, client.WatchAfter(before.last))
			begin.Resumed, begin.AfterPosition = true, position(before.last)
		}
	}
	if a.ExactPath {
		options = append(options, client.WatchExact())
	}
	if a.WithInitialState && !begin.Resumed {
		options = append(options, client.WatchListing())
	}
	w.begun++
	begin.Watcher = w.name + "/" + itoa(w.cfg.Incarnation) + "." + itoa(w.begun)
	ctx, stop := context.WithCancel(ctx)
	next := &activeWatch{stop: stop, done: make(chan struct{}), prefix: a.Prefix, exact: a.ExactPath, news: make(chan struct{}, 1)}
	w.watches[a.WatchID] = next
	w.record.Record(begin)
	w.listening.Go(func() {
		defer close(next.done)
		w.consume(ctx, a, next, begin.Watcher, options)
	})
}

// end stops the watch and waits for its consumer to exit.
func (s *activeWatch) end() {
	s.stop()
	<-s.done
}

func (s *activeWatch) seen(p client.Position, token client.Token) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last.Compare(p) < 0 || logpos.Position(p).Log().Epoch > logpos.Position(s.last).Log().Epoch {
		s.last = p
	}
	s.newest = max(s.newest, token)
	select {
	case s.news <- struct{}{}:
	default:
	}
}

func (s *activeWatch) hasSeen(token client.Token) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest >= token
}

// consume records watch events until the watch stops.
func (w *worker) consume(ctx context.Context, a *plan.Watch, s *activeWatch, name string, options []client.WatchOption) {
	step := history.Watch{Watcher: name, Client: w.cfg.Client}
	end := step
	end.Step = history.WatchEnd
	for e, err := range w.client.Watch(ctx, a.Prefix, options...) {
		next := step
		var gone *client.CompactedError
		switch {
		case errors.As(err, &gone):
			next.Step = history.WatchHistoryGone
			next.AfterPosition = position(gone.Position)
			next.Locks = locks(gone.Locks)
			s.seen(gone.Position, 0)
		case err != nil:
			end.Detail = err.Error()
			continue
		case e.Kind == client.EventListing:
			next.Step = history.WatchSnapshot
			next.AfterPosition = position(e.Position)
			next.Locks = locks(e.Locks)
			s.seen(e.Position, 0)
		default:
			next.Step, next.Change = history.WatchChange, change(e)
			s.seen(e.Position, e.Token)
		}
		w.record.Record(next)
		if ctx.Err() != nil {
			break
		}
		w.pause(ctx, a.DelayPerEvent) // no delay after healing
	}
	w.record.Record(end)
}

// unwatch stops the watch in a slot. It returns false if the slot is empty.
func (w *worker) unwatch(slot int) bool {
	s := w.watches[slot]
	if s == nil {
		return false
	}
	s.end()
	return true
}

const (
	// watched is the lock that awaitWatches acquires to trigger watches on "/".
	watched = "/watched"
	// watchEventTimeout is how long awaitWatches waits for an event before acquiring again. The first grant may
	// fall into a gap in the watch history.
	watchEventTimeout = 5 * time.Second
)

// awaitWatches acquires a lock for each active watch and waits for the event. If a watch is stuck, the
// worker never finishes.
func (w *worker) awaitWatches(ctx context.Context) {
	for _, s := range w.watches {
		if s == nil {
			continue
		}
		path := s.prefix
		if path == "/" {
			path = watched
		} else if w.cfg.Plan.Settings.Federated() && !s.exact {
			path += watched // the root of a sharded namespace cannot be locked
		}
		a := &plan.Acquire{Path: path, Mode: plan.ModeShared, MaxWait: plan.Forever, API: plan.APILockHandle, EndAction: plan.EndRelease}
		for tries := 0; !w.acquire(ctx, a) || !w.awaitToken(ctx, s, w.last.grant.Token()); tries++ {
			if !w.sleep(ctx, w.backoff(tries)) {
				return
			}
		}
	}
}

// awaitToken waits up to watchEventTimeout for the watch to report token or stop.
func (w *worker) awaitToken(ctx context.Context, s *activeWatch, token client.Token) bool {
	ctx, enough := w.within(ctx, watchEventTimeout)
	defer enough()
	for !s.hasSeen(token) {
		select {
		case <-s.news:
		case <-s.done:
			return true
		case <-ctx.Done():
			return false
		}
	}
	return true
}

func (w *worker) unwatchAll() {
	for slot := range w.watches {
		w.unwatch(slot)
	}
}
