package barrier

import (
	"context"
	"errors"
	"maps"
	"sync"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

// sharedArrivals lets a client's participants share one watch. With a watch each, n participants would
// handle n² events.
type sharedArrivals struct {
	mu        sync.Mutex
	byBarrier map[Double]*arrivalTracker
}

// arrivalTracker tracks the round of each holder. It includes other processes' holders, because a participant
// may only learn its token after the barrier has opened.
type arrivalTracker struct {
	barrier Double
	shared  *sharedArrivals
	cancel  context.CancelFunc
	// listedCh is closed after the first listing, and doneCh once the watch has ended with err.
	listedCh, doneCh chan struct{}
	err              error
	// refCount is guarded by sharedArrivals.mu.
	refCount int

	mu sync.Mutex
	// waiting is the subset of holders that is not in roundsByToken.
	holders, waiting participantSet
	roundsByToken    map[client.Token]*barrierRound
	// nextRoundCh is closed and replaced when a round starts.
	nextRoundCh chan struct{}
}

// retainArrivals returns the running watch for a barrier, or starts one. The caller must call release.
func retainArrivals(c *client.Cluster, d Double) *arrivalTracker {
	shared := clientapi.Of(c).RecipeState[sharedArrivals]()
	shared.mu.Lock()
	defer shared.mu.Unlock()
	if shared.byBarrier == nil {
		shared.byBarrier = map[Double]*arrivalTracker{}
	}
	a := shared.byBarrier[d]
	if a == nil {
		ctx, cancel := context.WithCancel(context.Background())
		a = &arrivalTracker{
			barrier: d, shared: shared, cancel: cancel,
			listedCh: make(chan struct{}), doneCh: make(chan struct{}), nextRoundCh: make(chan struct{}),
			holders: participantSet{}, waiting: participantSet{}, roundsByToken: map[client.Token]*barrierRound{},
		}
		shared.byBarrier[d] = a
		go a.run(ctx, c)
	}
	a.refCount++
	return a
}

func (a *arrivalTracker) release() {
	a.shared.mu.Lock()
	defer a.shared.mu.Unlock()
	a.refCount--
	if a.refCount == 0 {
		a.stopLocked()
	}
}

// stopLocked stops the watch. The caller holds sharedArrivals.mu.
func (a *arrivalTracker) stopLocked() {
	a.cancel()
	if a.shared.byBarrier[a.barrier] == a {
		delete(a.shared.byBarrier, a.barrier)
	}
}

func (a *arrivalTracker) run(ctx context.Context, c *client.Cluster) {
	a.err = a.watch(ctx, c)
	a.shared.mu.Lock()
	defer a.shared.mu.Unlock()
	a.stopLocked()
	close(a.doneCh)
}

func (a *arrivalTracker) watch(ctx context.Context, c *client.Cluster) error {
	markListed := sync.OnceFunc(func() { close(a.listedCh) })
	for e, err := range c.Watch(ctx, a.barrier.path, client.WatchExact(), client.WatchListing()) {
		if compacted, ok := errors.AsType[*client.CompactedError](err); ok {
			e = client.Event{Kind: client.EventListing, Locks: compacted.Locks}
		} else if err != nil {
			return err
		}
		a.applyEvent(e, err)
		markListed()
	}
	return ctx.Err()
}

// applyEvent applies an event. gapErr is set for a listing that replaces missed events.
func (a *arrivalTracker) applyEvent(e client.Event, gapErr error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.holders.applyEvent(e)
	a.waiting.applyEvent(e)
	switch e.Kind { //nolint:exhaustive // other events do not affect the participants
	case client.EventListing:
		maps.DeleteFunc(a.roundsByToken, func(t client.Token, _ *barrierRound) bool { return !a.holders[t] })
		maps.DeleteFunc(a.waiting, func(t client.Token, _ bool) bool { return a.roundsByToken[t] != nil })
	case client.EventGrantEnded:
		delete(a.roundsByToken, e.Token)
	}
	switch {
	case len(a.waiting) == 0:
	case gapErr != nil:
		a.startRoundLocked(&barrierRound{gapErr: gapErr})
	case len(a.holders) >= a.barrier.participantCount:
		a.startRoundLocked(&barrierRound{participants: maps.Clone(a.holders), watcherSem: make(chan struct{}, 1)})
	}
}

func (a *arrivalTracker) startRoundLocked(r *barrierRound) {
	for token := range a.waiting {
		a.roundsByToken[token] = r
	}
	a.waiting = participantSet{}
	close(a.nextRoundCh)
	a.nextRoundCh = make(chan struct{})
}

// findRound returns a holder's round. If that is nil, call it again once nextRoundCh is closed.
func (a *arrivalTracker) findRound(token client.Token) (_ *barrierRound, nextRoundCh <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.roundsByToken[token], a.nextRoundCh
}
