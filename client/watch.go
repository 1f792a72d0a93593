package client

import (
	"context"
	"iter"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/client/validity"
	"lockstep/internal/logpos"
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
// responded. Use [WatchConfirmInterval] to identify an unresponsive cluster. When paths move, Watch yields a
// *CompactedError whose snapshot excludes any unavailable clusters. It does the same if it starts without a
// snapshot while a cluster is down.
//
// Without [WatchListing] or [WatchAfter], the watch starts in each cluster when that cluster accepts it, which an
// outage can delay. The first [EventConfirmed] shows that it has started everywhere.
func (c *Client) Watch(ctx context.Context, prefix string, opts ...WatchOption) iter.Seq2[Event, error] {
	options := newWatchOptions(prefix, opts)
	return watchEvents(ctx, func() watchStream {
		w := &routedWatch{client: c, prefix: prefix, options: options}
		w.source = c.startWatch(prefix, options, watchTargets{allowPartial: w.allowsPartial()})
		return w
	})
}

// Watch is like [Client.Watch], but only yields events from this cluster. It fails with [ReasonMoved]
// when a watched path moves.
func (c *Cluster) Watch(ctx context.Context, prefix string, opts ...WatchOption) iter.Seq2[Event, error] {
	options := newWatchOptions(prefix, opts)
	return watchEvents(ctx, func() watchStream {
		if options.startPosition != nil && !c.hasPosition(*options.startPosition, routes.Route{}) {
			return c.readLink.watchHub.addWatch(prefix, watchOptions{err: options.err, startErr: errOtherClusterPosition})
		}
		return c.readLink.watchHub.addWatch(prefix, options)
	})
}

var errOtherClusterPosition = &Error{
	Err: ErrInvalid, Reason: ReasonMoved, Detail: "the position belongs to another cluster: start with a listing instead",
}

func newWatchOptions(prefix string, opts []WatchOption) watchOptions {
	options := watchOptions{err: checkString("the prefix", prefix)}
	for _, o := range opts {
		o(&options)
	}
	return options
}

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
			if !yield(item.event, item.err) || item.isLast {
				return
			}
		}
	}
}

type watchItem struct {
	event Event
	// confirmation holds the confirmation details if the event is EventConfirmed.
	confirmation *watchConfirmation
	err          error
	isLast       bool
}

type watch struct {
	hub       *watchHub
	topic     *watchTopic
	changedCh chan struct{}
	// progressTimer is nil unless WatchConfirmInterval is used.
	progressTimer    clockwork.Timer
	progressInterval time.Duration
	// matchesRoutes reports whether a cluster's table matches the router's view of the watched paths.
	// unregister removes the watch from the router. Both are nil for Cluster.Watch.
	matchesRoutes func(*routes.Table) bool
	unregister    func()

	// Guarded by watchHub.mu.

	// subscription is nil while the watch is not receiving events.
	subscription *subscription
	// resumePosition is the log position to resume from. If the watch needs a snapshot, the snapshot must be at
	// least this recent. If it is nil, the watch starts with the next event.
	resumePosition *Position
	// needsEpochCheck is set while resumePosition is a position from the caller, which may predate a restore.
	needsEpochCheck bool
	// isPositionUnverified is set while resumePosition is a position from the caller that may be beyond the end of the log.
	// needsPositionCheck is set if a snapshot was older than such a position. The next subscription then only verifies it.
	isPositionUnverified, needsPositionCheck bool
	// isReplaying is set if the watch may be far behind the latest event.
	isReplaying bool
	// needsListing is set if the watch needs a snapshot of the current locks. If gapErr is not nil, the
	// snapshot is delivered in that error instead of as an event.
	needsListing bool
	gapErr       *CompactedError
	buffer       []watchItem
	// awaitedProgressSeq is the sequence number of the confirmation that the watch is waiting for, or 0 if there is
	// none. Any later confirmation also satisfies it.
	awaitedProgressSeq uint64
	// hasSubscribed is set once the watch has subscribed to a cluster that was serving the expected paths.
	hasSubscribed bool
	// isBufferFull is set when the buffer fills up, and cleared when the consumer catches up.
	isBufferFull bool
	stopped      bool
}

// next waits for the next item. It returns false if the watch ended without one.
func (w *watch) next(ctx context.Context) (watchItem, bool) {
	var confirmDue <-chan time.Time
	if w.progressTimer != nil {
		confirmDue = w.progressTimer.Chan()
	}
	for ctx.Err() == nil {
		if item, found := w.popItem(); found {
			if isProgressRequestDue(item, confirmDue) {
				w.onProgressTimer()
			}
			return item, true
		}
		select {
		case <-w.changedCh:
		case <-confirmDue:
			w.onProgressTimer()
		case <-ctx.Done():
		}
	}
	return watchItem{}, false
}

// isProgressRequestDue polls the confirmation timer while a watch has a backlog. It skips the poll after a
// confirmation event, because otherwise a slow consumer would receive nothing else.
func isProgressRequestDue(item watchItem, due <-chan time.Time) bool {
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

// popItem removes the first item from the buffer. If there is none, it resumes a stalled watch.
func (w *watch) popItem() (item watchItem, found bool) {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if len(w.buffer) > 0 {
		item, w.buffer = w.buffer[0], w.buffer[1:]
		return item, true
	}
	if w.isBufferFull {
		w.isBufferFull = false
		w.buffer = nil // let yielded items be garbage-collected
		w.hub.subscribeLocked(w)
	}
	return watchItem{}, false
}

func (w *watch) pushItemLocked(item watchItem) {
	if item.err == nil {
		w.hub.logIDLocked().tagEvent(&item.event)
	}
	w.buffer = append(w.buffer, item)
	select {
	case w.changedCh <- struct{}{}:
	default:
	}
}

// failLocked ends the watch with an error. It has no effect on a stopped watch.
func (w *watch) failLocked(cause error) {
	if !w.stopped {
		w.pushItemLocked(watchItem{err: withOp("watch", w.topic.prefix, cause), isLast: true})
		w.stopped = true
	}
}

func (w *watch) stop() {
	if w.progressTimer != nil {
		w.progressTimer.Stop()
	}
	if w.unregister != nil {
		w.unregister()
	}
	w.hub.removeWatch(w)
}

// checkEpochLocked discards a starting position from another epoch. The client must be connected.
func (w *watch) checkEpochLocked() {
	if w.needsEpochCheck && w.resumePosition != nil && w.resumePosition.logID().Epoch != w.hub.logIDLocked().Epoch {
		w.resetForRestoreLocked()
	}
	w.needsEpochCheck = false
}

// resetForRestoreLocked discards the watch's position, so that it restarts with a snapshot.
func (w *watch) resetForRestoreLocked() {
	if w.resumePosition != nil {
		w.resumePosition, w.needsListing = nil, true
		w.gapErr = &CompactedError{Restored: true}
	}
}

// isCaughtUpLocked reports whether the watch has received all events up to p.
func (w *watch) isCaughtUpLocked(p Position) bool {
	return w.resumePosition != nil && w.resumePosition.Compare(p) >= 0
}

// advanceToLocked records that all events up to p have been received.
func (w *watch) advanceToLocked(p Position) {
	if !w.isCaughtUpLocked(p) {
		w.resumePosition = &p
	}
	w.isPositionUnverified = w.isUnverifiedBeyondLocked(p)
}

// isUnverifiedBeyondLocked reports whether the watch's position still needs a check by the server, given that p is in the log.
func (w *watch) isUnverifiedBeyondLocked(p Position) bool {
	return w.isPositionUnverified && logpos.Position(*w.resumePosition).Index() > logpos.Position(p).Index()
}

// pushEventsLocked buffers the events that are new to the watch.
func (w *watch) pushEventsLocked(events []Event) {
	for _, e := range events {
		if w.isCaughtUpLocked(e.Position) {
			continue
		}
		if len(w.buffer) >= MaxWatchBuffer {
			w.isBufferFull, w.isReplaying = true, true
			return
		}
		e.Value = e.Value.clone()
		w.pushItemLocked(watchItem{event: e})
		w.advanceToLocked(e.Position)
	}
}

// pushListingLocked buffers a copy of a lock snapshot for the consumer.
func (w *watch) pushListingLocked(listing Event) {
	shared := listing.Locks
	listing.Locks = nil
	for _, l := range shared {
		listing.Locks = append(listing.Locks, l.Clone())
	}
	if w.gapErr != nil {
		w.hub.logIDLocked().tagEvent(&listing)
		w.pushItemLocked(watchItem{err: w.gapErr.withListing(listing)})
	} else {
		w.pushItemLocked(watchItem{event: listing})
	}
	w.needsListing, w.isReplaying = false, false
	w.gapErr = nil
	w.advanceToLocked(listing.Position)
}

// watchConfirmation confirms that a watch has received the events for all writes acknowledged before SentAt.
type watchConfirmation struct {
	// Sequence is the sequence number of the confirmation request.
	Sequence uint64
	SentAt   validity.ClockReading
	// ACLVersion changes whenever the set of visible locks may have changed.
	ACLVersion uint64
}

// progressRequestState tracks the hub's confirmation requests. At most one is in flight, and it is shared by all watches.
type progressRequestState struct {
	lastRequest watchConfirmation
	// isPending is set while a request is in flight or backing off.
	isPending  bool
	retryCount int
}

// requestProgressLocked asks the server to confirm that the watch is up to date, and returns the request's
// sequence number. The request is retried until it succeeds.
func (w *watch) requestProgressLocked() uint64 {
	w.awaitedProgressSeq = w.hub.progressState.lastRequest.Sequence + 1
	if w.subscription != nil {
		w.hub.sendProgressRequestLocked()
	}
	return w.awaitedProgressSeq
}

// onProgressTimer requests a confirmation, or emits EventUnconfirmed if the previous one is still pending.
func (w *watch) onProgressTimer() {
	w.progressTimer.Reset(w.progressInterval)
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if w.awaitedProgressSeq != 0 {
		w.pushItemLocked(watchItem{event: Event{Kind: EventUnconfirmed}})
		return
	}
	w.requestProgressLocked()
}

func (h *watchHub) sendProgressRequestLocked() {
	c := &h.progressState
	if c.isPending {
		return
	}
	c.isPending = true
	c.lastRequest = watchConfirmation{Sequence: c.lastRequest.Sequence + 1, SentAt: h.link.cluster.readClocks()}
	h.conn.awaitsWatchProgress.Store(true)
	h.sendLocked(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Confirm{Confirm: &lockstepv1.ConfirmWatches{}}})
}

// endProgressRequestLocked completes the current request and sends another if any watch is still waiting.
func (h *watchHub) endProgressRequestLocked() {
	h.progressState.isPending = false
	h.conn.awaitsWatchProgress.Store(false)
	for w := range h.allWatchesLocked() {
		if w.awaitedProgressSeq != 0 && w.subscription != nil {
			h.sendProgressRequestLocked()
			return
		}
	}
}

// onProgressConfirmedLocked queues EventConfirmed for each waiting watch. The node has already sent the
// preceding events for all running subscriptions.
func (h *watchHub) onProgressConfirmedLocked(m *lockstepv1.WatchConfirmed) {
	confirmation := h.progressState.lastRequest
	confirmation.ACLVersion = m.GetAclVersion()
	for w := range h.allWatchesLocked() {
		if w.awaitedProgressSeq == 0 || w.subscription == nil || w.subscription.state != subscriptionRunning {
			continue
		}
		if w.awaitedProgressSeq <= confirmation.Sequence {
			w.awaitedProgressSeq = 0
		} else if w.progressTimer != nil {
			continue // only the cache can use an older confirmation, because it checks the send time
		}
		w.pushItemLocked(watchItem{event: Event{Kind: EventConfirmed, Position: *w.resumePosition}, confirmation: &confirmation})
	}
	h.progressState.retryCount = 0
	h.endProgressRequestLocked()
}

func (h *watchHub) onProgressFailedLocked(p *lockstepv1.Problem) {
	c, failed := h.link.cluster, h.stream
	c.clock().AfterFunc(max(c.backoffDelay(min(h.progressState.retryCount, maxProbeBackoffExp)), time.Duration(p.GetRetryAfterNs())), func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.stream == failed {
			h.endProgressRequestLocked()
		}
	})
	h.progressState.retryCount++
}
