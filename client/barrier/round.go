package barrier

import (
	"context"
	"errors"
	"maps"
	"time"

	"lockstep/client"
)

// watchProgressInterval is how often Leave's watch is confirmed. Leave only needs the first confirmation,
// which is requested immediately.
const watchProgressInterval = 10 * time.Second

// participantSet is a set of participants, identified by their fencing tokens.
type participantSet map[client.Token]bool

// barrierRound is one opening of a barrier. The participants in this process share it.
type barrierRound struct {
	// participants had entered when the barrier opened.
	participants participantSet
	// gapErr is set instead if the watch missed events that may have opened the barrier.
	gapErr error
	// watcherSem is held by the one participant that is watching the departures. It guards haveAllLeft.
	watcherSem  chan struct{}
	haveAllLeft bool
}

// awaitDepartures waits until all of the round's participants have left.
func (r *barrierRound) awaitDepartures(ctx context.Context, c *client.Client, path string) error {
	select {
	case r.watcherSem <- struct{}{}:
		defer func() { <-r.watcherSem }()
	case <-ctx.Done():
		return newTimeoutError(ctx, path)
	}
	if r.haveAllLeft {
		return nil
	}
	err := r.watchDepartures(ctx, c, path)
	r.haveAllLeft = err == nil
	return err
}

// watchDepartures returns nil once all of the round's participants have left. It ignores later rounds.
func (r *barrierRound) watchDepartures(ctx context.Context, c *client.Client, path string) error {
	remaining, current := maps.Clone(r.participants), participantSet{}
	// Start from a snapshot, because a restore may have invalidated the positions that Enter saw. A
	// lagging node's snapshot can omit participants, so it only counts once the watch is confirmed.
	confirmed := false
	for e, err := range c.Watch(ctx, path, client.WatchExact(), client.WatchListing(), client.WatchConfirmInterval(watchProgressInterval)) {
		var compacted *client.CompactedError
		switch {
		case errors.As(err, &compacted):
			e = client.Event{Kind: client.EventListing, Locks: compacted.Locks}
		case err != nil:
			return err
		}
		current.applyEvent(e)
		confirmed = confirmed || e.Kind == client.EventConfirmed
		switch {
		case !confirmed:
			continue
		case e.Kind == client.EventGrantEnded:
			delete(remaining, e.Token)
		case e.Kind == client.EventListing, e.Kind == client.EventConfirmed:
			maps.DeleteFunc(remaining, func(t client.Token, _ bool) bool { return !current[t] })
		}
		if len(remaining) == 0 {
			return nil
		}
	}
	return newTimeoutError(ctx, path)
}

func (p participantSet) applyEvent(e client.Event) {
	switch e.Kind { //nolint:exhaustive // other events do not affect the participants
	case client.EventListing:
		clear(p)
		for _, l := range e.Locks {
			for _, h := range l.Holders {
				p[h.Token] = true
			}
		}
	case client.EventGranted:
		p[e.Token] = true
	case client.EventGrantEnded:
		delete(p, e.Token)
	}
}
