package client

import (
	"context"
	"iter"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/client/validity"
)

// Watch returns an iterator over the events for locks at or below prefix. Use "/" to watch all locks. Events are
// ordered within each namespace and are delivered without gaps or duplicates, even across reconnects and node
// restarts. Iteration continues until ctx is done, the caller breaks out of the loop, or the client is closed.
//
// If the server has discarded events that the watch needs, Watch yields a [*CompactedError] with a
// snapshot of the watched locks and resumes from there. Any other error, such as [ErrNotPermitted],
// ends the iteration. Canceling ctx stops it without an error.
//
// A slow consumer does not delay other watches. Once [MaxWatchBuffer] events are buffered, the client
// pauses the watch until the consumer catches up.
//
// Watches on the same client that have the same prefix and WatchExact setting share one server subscription,
// which counts once toward quotas. A second subscription is used temporarily to fetch a snapshot or past events.
//
// In a federation, a watch can span several clusters, and events are ordered per lock. A multi-cluster
// watch cannot use [WatchAfter], and its initial snapshot is delayed until every cluster has
// responded. Use [WatchConfirm] to identify an unresponsive cluster. When paths move, Watch yields a
// *CompactedError whose snapshot excludes any unavailable clusters.
func (c *Client) Watch(ctx context.Context, prefix string, opts ...WatchOption) iter.Seq2[Event, error] {
	options := watchOptionsOf(prefix, opts)
	return watchEvents(ctx, func() watchStream {
		return &routedWatch{client: c, prefix: prefix, options: options, source: c.startWatch(prefix, options, location{})}
	})
}

// Watch is like [Client.Watch], but only yields events from this cluster. It fails with [ReasonMoved]
// when a watched path moves.
func (c *Cluster) Watch(ctx context.Context, prefix string, opts ...WatchOption) iter.Seq2[Event, error] {
	options := watchOptionsOf(prefix, opts)
	return watchEvents(ctx, func() watchStream {
		if options.after != nil && !c.hasPosition(*options.after, routes.Route{}) {
			return c.reader.watches.add(prefix, watchOptions{err: options.err, failure: errForeignPosition})
		}
		return c.reader.watches.add(prefix, options)
	})
}

var errForeignPosition = &Error{
	Err: ErrInvalid, Reason: ReasonMoved, Detail: "the position belongs to another cluster: start with a listing instead",
}

func watchOptionsOf(prefix string, opts []WatchOption) watchOptions {
	options := watchOptions{err: checkString("the prefix", prefix)}
	for _, o := range opts {
		o(&options)
	}
	return options
}

// watchStream is a running watch.
type watchStream interface {
	// next waits for the next item. It returns false if ctx is done first.
	next(ctx context.Context) (watchItem, bool)
	stop()
}

// watchEvents returns an iterator that starts a new watch for each loop.
func watchEvents(ctx context.Context, start func() watchStream) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		w := start()
		defer w.stop()
		for {
			item, ok := w.next(ctx)
			if !ok {
				return
			}
			if !yield(item.event, item.err) || item.last {
				return
			}
		}
	}
}

type watchItem struct {
	event Event
	// proof holds the confirmation details if the event is EventConfirmed.
	proof *watchProof
	err   error
	last  bool
}

// watch is one running Watch loop.
type watch struct {
	hub     *watchHub
	topic   *topic
	changed chan struct{}
	// confirmTimer is nil unless WatchConfirm is used.
	confirmTimer    clockwork.Timer
	confirmInterval time.Duration
	// expects reports whether a cluster's table matches the router's view of the watched paths. untrack
	// unregisters the watch from the router. Both are nil for Cluster.Watch.
	expects func(*routes.Table) bool
	untrack func()

	// Guarded by watchHub.mu.

	// subscription is nil while the watch is not receiving events.
	subscription *subscription
	// after is the log position to resume from. If the watch needs a snapshot, the snapshot must be at
	// least this recent. If after is nil, the watch starts with the next event.
	after *Position
	// epochUnchecked is set while after is a position from the caller, which may predate a restore.
	epochUnchecked bool
	// replaying is set if the watch may be far behind the latest event.
	replaying bool
	// listing is set if the watch needs a snapshot of the current locks. If gone is not nil, the
	// snapshot is delivered in that error instead of as an event.
	listing bool
	gone    *CompactedError
	items   []watchItem
	// awaits is the sequence number of the confirmation that the watch is waiting for, or 0 if there is
	// none. Any later confirmation also satisfies it.
	awaits uint64
	// admitted is set once the watch has subscribed to a cluster that was serving the expected paths.
	admitted bool
	// stalled is set when the buffer fills up, and cleared when the consumer catches up.
	stalled bool
	stopped bool
}

// next waits for the next item. It returns false if the watch ended without one.
func (w *watch) next(ctx context.Context) (watchItem, bool) {
	var confirmDue <-chan time.Time
	if w.confirmTimer != nil {
		confirmDue = w.confirmTimer.Chan()
	}
	for ctx.Err() == nil {
		if item, found := w.take(); found {
			if confirmDueAfter(item, confirmDue) {
				w.confirmOrReport()
			}
			return item, true
		}
		select {
		case <-w.changed:
		case <-confirmDue:
			w.confirmOrReport()
		case <-ctx.Done():
		}
	}
	return watchItem{}, false
}

// confirmDueAfter polls the confirmation timer while a watch has a backlog. It skips the poll after a
// confirmation event, because otherwise a slow consumer would receive nothing else.
func confirmDueAfter(item watchItem, due <-chan time.Time) bool {
	if item.event.Kind == EventConfirmed || item.event.Kind == EventUnconfirmed {
		return false
	}
	select {
	case <-due:
		return true
	default:
		return false
	}
}

// take removes the first item from the buffer. If there is none, it resumes a stalled watch.
func (w *watch) take() (item watchItem, found bool) {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if len(w.items) > 0 {
		item, w.items = w.items[0], w.items[1:]
		return item, true
	}
	if w.stalled {
		w.stalled = false
		w.items = nil // let yielded items be garbage-collected
		w.hub.startLocked(w)
	}
	return watchItem{}, false
}

func (w *watch) putLocked(item watchItem) {
	if item.err == nil {
		w.hub.originLocked().event(&item.event)
	}
	w.items = append(w.items, item)
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// failLocked ends the watch with an error. It has no effect on a stopped watch.
func (w *watch) failLocked(why error) {
	if !w.stopped {
		w.putLocked(watchItem{err: withOp("watch", w.topic.prefix, why), last: true})
		w.stopped = true
	}
}

func (w *watch) stop() {
	if w.confirmTimer != nil {
		w.confirmTimer.Stop()
	}
	if w.untrack != nil {
		w.untrack()
	}
	w.hub.remove(w)
}

// checkEpochLocked discards a starting position from another epoch. The client must be connected.
func (w *watch) checkEpochLocked() {
	if w.epochUnchecked && w.after != nil && w.after.origin().Epoch != w.hub.originLocked().Epoch {
		w.restoredLocked()
	}
	w.epochUnchecked = false
}

// restoredLocked discards the watch's position, so that it restarts with a snapshot.
func (w *watch) restoredLocked() {
	if w.after != nil {
		w.after, w.listing = nil, true
		w.gone = &CompactedError{Restored: true}
	}
}

// caughtUpLocked reports whether the watch has received all events up to p.
func (w *watch) caughtUpLocked(p Position) bool { return w.after != nil && w.after.Compare(p) >= 0 }

// reachedLocked records that all events up to p have been received.
func (w *watch) reachedLocked(p Position) {
	if !w.caughtUpLocked(p) {
		w.after = &p
	}
}

// eventsLocked buffers the events that are new to the watch.
func (w *watch) eventsLocked(events []Event) {
	for _, e := range events {
		if w.caughtUpLocked(e.Position) {
			continue
		}
		if len(w.items) >= MaxWatchBuffer {
			w.stalled, w.replaying = true, true
			return
		}
		e.Value = e.Value.clone()
		w.putLocked(watchItem{event: e})
		w.reachedLocked(e.Position)
	}
}

// listedLocked buffers a copy of a lock snapshot for the consumer.
func (w *watch) listedLocked(listing Event) {
	shared := listing.Locks
	listing.Locks = nil
	for _, l := range shared {
		listing.Locks = append(listing.Locks, l.Clone())
	}
	if w.gone != nil {
		w.hub.originLocked().event(&listing)
		w.putLocked(watchItem{err: w.gone.with(listing)})
	} else {
		w.putLocked(watchItem{event: listing})
	}
	w.listing, w.replaying = false, false
	w.gone = nil
	w.reachedLocked(listing.Position)
}

// watchProof confirms that a watch has received the events for all writes acknowledged before Sent.
type watchProof struct {
	// Number is the sequence number of the confirmation request.
	Number uint64
	Sent   validity.Reading
	// ACLVersion changes whenever the set of visible locks may have changed.
	ACLVersion uint64
}

// confirms tracks the hub's confirmation requests. At most one is in flight, and it is shared by all watches.
type confirms struct {
	last watchProof
	// busy is set while a request is in flight or backing off.
	busy  bool
	tries int
}

// confirmLocked asks the server to confirm that the watch is up to date, and returns the request's
// sequence number. The request is retried until it succeeds.
func (w *watch) confirmLocked() uint64 {
	w.awaits = w.hub.confirms.last.Number + 1
	if w.subscription != nil {
		w.hub.sendConfirmLocked()
	}
	return w.awaits
}

// confirmOrReport requests a confirmation, or emits EventUnconfirmed if the previous one is still pending.
func (w *watch) confirmOrReport() {
	w.confirmTimer.Reset(w.confirmInterval)
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if w.awaits != 0 {
		w.putLocked(watchItem{event: Event{Kind: EventUnconfirmed}})
		return
	}
	w.confirmLocked()
}

func (h *watchHub) sendConfirmLocked() {
	c := &h.confirms
	if c.busy {
		return
	}
	c.busy = true
	c.last = watchProof{Number: c.last.Number + 1, Sent: h.link.cluster.now()}
	h.conn.confirming.Store(true)
	h.sendLocked(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Confirm{Confirm: &lockstepv1.ConfirmWatches{}}})
}

// endConfirmLocked completes the current request and sends another if any watch is still waiting.
func (h *watchHub) endConfirmLocked() {
	h.confirms.busy = false
	h.conn.confirming.Store(false)
	for w := range h.allLocked() {
		if w.awaits != 0 && w.subscription != nil {
			h.sendConfirmLocked()
			return
		}
	}
}

// confirmedLocked queues EventConfirmed for each waiting watch. The node has already sent the
// preceding events for all running subscriptions.
func (h *watchHub) confirmedLocked(m *lockstepv1.WatchConfirmed) {
	proof := h.confirms.last
	proof.ACLVersion = m.GetAclVersion()
	for w := range h.allLocked() {
		if w.awaits == 0 || w.subscription == nil || w.subscription.state != subscriptionRunning {
			continue
		}
		if w.awaits <= proof.Number {
			w.awaits = 0
		} else if w.confirmTimer != nil {
			continue // only the cache can use an older confirmation, because it checks the send time
		}
		w.putLocked(watchItem{event: Event{Kind: EventConfirmed, Position: *w.after}, proof: &proof})
	}
	h.confirms.tries = 0
	h.endConfirmLocked()
}

func (h *watchHub) unconfirmedLocked(p *lockstepv1.Problem) {
	c, failed := h.link.cluster, h.channel
	c.mono().AfterFunc(max(c.backoffFor(min(h.confirms.tries, maxProbeTries)), time.Duration(p.GetRetryAfterNs())), func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.channel == failed {
			h.endConfirmLocked()
		}
	})
	h.confirms.tries++
}
