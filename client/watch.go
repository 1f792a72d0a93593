package client

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/probe"
	"lockstep/transport"
)

// Watch yields the events of the locks at and below prefix, in the order of each namespace, without
// gaps or duplicates, through reconnects and restarts of nodes. The prefix "/" selects all locks. The loop
// runs until ctx ends, the caller leaves it, or the client is closed.
//
// If the service no longer keeps the events that the watch must continue from, Watch yields a
// *CompactedError with a new listing and continues with the events after it. Any other error is
// the last item, such as ErrNotPermitted if the nodes do not accept this client any more. The end of ctx ends the loop
// without an error.
//
// A slow loop does not delay others: after MaxWatchBuffer buffered events the client stops the
// watch, and resumes it when the loop has caught up.
func (c *Client) Watch(ctx context.Context, prefix string, opts ...WatchOption) iter.Seq2[Event, error] {
	var options watchOptions
	for _, o := range opts {
		o(&options)
	}
	return func(yield func(Event, error) bool) {
		if wrong := checkString("the prefix", prefix); wrong != "" {
			yield(Event{}, &Error{Op: "watch", Err: ErrInvalid, Detail: wrong})
			return
		}
		w := newWatch(c.links[0].watches, prefix, options)
		defer w.stop()
		w.hub.add(w)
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

// watchItem is one item that a watch yields.
type watchItem struct {
	event Event
	err   error
	last  bool
}

// watch is one running Watch loop.
type watch struct {
	hub     *watchHub
	prefix  string
	exact   bool
	changed chan struct{}

	// Guarded by watchHub.mu.

	// wire is the watch's ID on the current stream, 0 if it is not running there.
	wire uint64
	// after is the position to continue from, or the minimum position of a listing. If nil, the
	// watch starts with the next event.
	after *Position
	// listing is set if the watch starts with a listing, which is collected in listed.
	listing bool
	listed  []LockInfo
	// gone is yielded with the listing.
	gone  *CompactedError
	items []watchItem
	// stalled is set when the buffer was full. The watch continues when the loop has caught up.
	stalled bool
	stopped bool
	tries   int
}

func newWatch(hub *watchHub, prefix string, o watchOptions) *watch {
	return &watch{
		hub: hub, prefix: prefix, exact: o.exact, after: o.after, listing: o.listing,
		changed: make(chan struct{}, 1),
	}
}

// next waits for the next item. It returns false if the watch ended without one.
func (w *watch) next(ctx context.Context) (watchItem, bool) {
	for {
		w.hub.mu.Lock()
		if len(w.items) > 0 {
			item := w.items[0]
			w.items = w.items[1:]
			w.hub.mu.Unlock()
			return item, true
		}
		if w.stalled {
			w.stalled = false
			w.items = nil // let yielded items be garbage-collected
			w.hub.startLocked(w)
		}
		w.hub.mu.Unlock()
		select {
		case <-w.changed:
		case <-ctx.Done():
			return watchItem{}, false
		}
	}
}

func (w *watch) putLocked(item watchItem) {
	w.items = append(w.items, item)
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// failLocked ends the watch with a last item, unless it has ended.
func (w *watch) failLocked(why error) {
	if !w.stopped {
		w.putLocked(watchItem{err: withOp("watch", w.prefix, why), last: true})
		w.stopped = true
	}
}

func (w *watch) stop() {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.stopped = true
	w.hub.haltLocked(w)
	delete(w.hub.all, w)
}

// watchHub carries all watches of a link on one stream per connection. watchHub.mu and link.mu are
// never held together.
type watchHub struct {
	link *link

	mu      sync.Mutex
	all     map[*watch]struct{}
	byWire  map[uint64]*watch
	conn    *conn
	channel *channel
	opening bool
	lastID  uint64
	closed  bool
}

func newWatchHub(l *link) *watchHub {
	return &watchHub{link: l, all: make(map[*watch]struct{}), byWire: make(map[uint64]*watch)}
}

func (h *watchHub) add(w *watch) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.all[w] = struct{}{}
	if h.closed {
		w.failLocked(&Error{Err: ErrUnavailable, Reason: ReasonClosed})
	}
	h.startLocked(w)
}

// attach resumes all watches on a new connection.
func (h *watchHub) attach(n *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.conn = n
	for w := range h.all {
		h.startLocked(w)
	}
}

// detach stops using a connection.
func (h *watchHub) detach(n *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.conn != n {
		return
	}
	if h.channel != nil {
		h.channel.close(transport.ErrClosed)
	}
	h.conn, h.opening = nil, false
	h.dropChannelLocked()
}

// close ends all watches.
func (h *watchHub) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	h.failAllLocked(&Error{Err: ErrUnavailable, Reason: ReasonClosed})
}

// restored handles a new epoch, in which the old positions are meaningless.
func (h *watchHub) restored() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for w := range h.all {
		if w.after != nil {
			w.after = nil
			w.listing = true
			w.gone = &CompactedError{}
		}
	}
}

// startLocked starts the watch on the current stream, and opens a stream first if there is none.
func (h *watchHub) startLocked(w *watch) {
	if h.conn == nil || w.wire != 0 || w.stalled || w.stopped {
		return
	}
	if h.channel == nil {
		h.openLocked()
		return
	}
	h.lastID++
	w.wire, w.listed = h.lastID, nil
	h.byWire[w.wire] = w
	start := &lockstepv1.StartWatch{Watch: w.wire, Prefix: w.prefix, Exact: w.exact, WithListing: w.listing}
	if w.after != nil && !w.listing {
		probe.Reached(probe.ClientResumedAWatch)
		start.After = wirePosition(*w.after)
	}
	h.sendLocked(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Start{Start: start}})
}

// haltLocked stops the watch on the wire.
func (h *watchHub) haltLocked(w *watch) {
	if w.wire == 0 {
		return
	}
	h.sendLocked(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Stop{Stop: &lockstepv1.StopWatch{Watch: w.wire}}})
	delete(h.byWire, w.wire)
	w.wire = 0
}

func (h *watchHub) sendLocked(m *lockstepv1.WatchRequest) {
	if err := h.channel.out.TryEnqueueMessage(m); err != nil {
		h.conn.close(fmt.Errorf("watches on %s: %w", h.conn.address, err))
	}
}

// openLocked opens the stream in the background. The watches start once it is open.
func (h *watchHub) openLocked() {
	if h.opening {
		return
	}
	h.opening = true
	n := h.conn
	h.link.client.running.Go(func() {
		channel, err := n.open(transport.PurposeWatch)
		if err != nil {
			n.close(fmt.Errorf("watches on %s: %w", n.address, err))
			return
		}
		h.mu.Lock()
		if h.conn != n {
			h.mu.Unlock()
			channel.close(transport.ErrClosed)
			return
		}
		h.channel, h.opening = channel, false
		for w := range h.all {
			h.startLocked(w)
		}
		h.mu.Unlock()
		if err := h.read(n, channel); err != nil {
			n.close(fmt.Errorf("watches on %s: %w", n.address, err))
		}
	})
}

// read delivers what the node sends. It returns nil if the node refuses only this stream: the connection still works.
func (h *watchHub) read(n *conn, ch *channel) error {
	welcome, err := ch.readWelcome()
	if err != nil {
		return err
	}
	if h.refused(ch, welcome.GetProblem()) {
		return nil
	}
	if err := h.link.client.noteWelcome(welcome); err != nil {
		return err
	}
	for {
		f := new(lockstepv1.WatchFrame)
		if err := transport.ReadMessage(ch.frames, f); err != nil {
			return err
		}
		h.link.mu.Lock()
		n.hearLocked()
		h.link.mu.Unlock()
		h.received(n, f)
	}
}

// refused ends all watches if the node serves this client, but has no capacity for its watches or does not know such
// streams.
func (h *watchHub) refused(ch *channel, p *lockstepv1.Problem) bool {
	_, why := classify(p)
	switch p.GetCode() { //nolint:exhaustive // the others concern the whole connection
	case lockstepv1.Code_CODE_RESOURCE_EXHAUSTED:
		why = &Error{Err: ErrUnavailable, Reason: ReasonLimit, Detail: p.GetDetail(), RetryAfter: time.Duration(p.GetRetryAfterNs())}
	case lockstepv1.Code_CODE_INVALID:
	default:
		return false
	}
	ch.close(why)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.channel == ch { // else the watches have moved to another connection
		h.dropChannelLocked()
		h.failAllLocked(why)
	}
	return true
}

// dropChannelLocked forgets the stream. The next watch to start opens another one.
func (h *watchHub) dropChannelLocked() {
	h.channel, h.lastID = nil, 0
	clear(h.byWire)
	for w := range h.all {
		w.wire = 0
	}
}

// received applies one frame to its watch. Frames of watches that have been stopped may still
// arrive and are ignored.
func (h *watchHub) received(n *conn, f *lockstepv1.WatchFrame) {
	h.mu.Lock()
	defer h.mu.Unlock()
	w := h.byWire[f.GetWatch()]
	if w == nil || h.conn != n {
		return
	}
	switch body := f.GetBody().(type) {
	case *lockstepv1.WatchFrame_Started:
		w.tries = 0
		if !w.listing {
			w.reachedLocked(position(body.Started.GetPosition()))
		}
	case *lockstepv1.WatchFrame_Listing:
		w.listedLocked(body.Listing)
	case *lockstepv1.WatchFrame_Events:
		w.eventsLocked(body.Events)
	case *lockstepv1.WatchFrame_Ended:
		h.endedLocked(w, body.Ended)
	}
}

// reachedLocked records that all events up to p have been received.
func (w *watch) reachedLocked(p Position) {
	if w.after == nil || w.after.Compare(p) < 0 {
		w.after = &p
	}
}

func (w *watch) listedLocked(page *lockstepv1.LockList) {
	if !w.listing {
		return
	}
	at := position(page.GetInfo().GetPosition())
	if w.after != nil && at.Compare(*w.after) < 0 {
		// This node lags behind the one that sent later events.
		w.hub.haltLocked(w)
		w.hub.restartLocked(w)
		return
	}
	for _, l := range page.GetLocks() {
		info := lockInfo(l)
		if n := len(w.listed); n > 0 && w.listed[n-1].Path == info.Path {
			w.listed[n-1].Holders = append(w.listed[n-1].Holders, info.Holders...)
			continue
		}
		w.listed = append(w.listed, info)
	}
	if page.GetMore() {
		return
	}
	listing := Event{Kind: EventListing, Position: at, Locks: w.listed}
	if len(w.listed) > 0 {
		read := readInfo(page.GetInfo())
		listing.Time = w.listed[0].Now
		listing.Clock = read.At(listing.Time)
	}
	if w.gone != nil {
		w.gone.Locks = w.listed
		w.gone.Position = at
		w.gone.Time = listing.Time
		w.gone.Clock = listing.Clock
		w.putLocked(watchItem{err: w.gone})
	} else {
		w.putLocked(watchItem{event: listing})
	}
	w.listing = false
	w.listed = nil
	w.gone = nil
	w.reachedLocked(at)
}

func (w *watch) eventsLocked(batch *lockstepv1.WatchEvents) {
	for _, e := range batch.GetEvents() {
		at := position(e.GetPosition())
		if w.after != nil && at.Compare(*w.after) <= 0 {
			continue
		}
		if len(w.items) >= MaxWatchBuffer {
			w.stalled = true
			w.hub.haltLocked(w)
			return
		}
		w.putLocked(watchItem{event: event(e)})
		w.reachedLocked(at)
	}
	if batch.GetThrough() != nil {
		w.reachedLocked(position(batch.GetThrough()))
	}
}

// endedLocked handles the node's message that it has ended a watch.
func (h *watchHub) endedLocked(w *watch, end *lockstepv1.WatchEnded) {
	delete(h.byWire, w.wire)
	w.wire = 0
	switch end.GetReason() {
	case lockstepv1.WatchEnded_REASON_HISTORY_GONE:
		probe.Reached(probe.ClientHistoryWasGone)
		w.gone = &CompactedError{Oldest: position(end.GetOldest())}
		w.listing = true
		h.startLocked(w)
	case lockstepv1.WatchEnded_REASON_TOO_SLOW:
		h.startLocked(w)
	case lockstepv1.WatchEnded_REASON_INVALID:
		w.failLocked(&Error{Err: ErrInvalid, Detail: end.GetDetail()})
	case lockstepv1.WatchEnded_REASON_FORBIDDEN:
		w.failLocked(&Error{Err: ErrNotPermitted, Reason: ReasonForbidden, Detail: end.GetDetail()})
	case lockstepv1.WatchEnded_REASON_QUOTA:
		w.failLocked(&Error{Err: ErrUnavailable, Reason: ReasonLimit, Detail: end.GetDetail()})
	case lockstepv1.WatchEnded_REASON_STOPPED, lockstepv1.WatchEnded_REASON_UNSPECIFIED:
		h.restartLocked(w)
	default:
		h.restartLocked(w)
	}
}

// restartLocked starts the watch again after a pause.
func (h *watchHub) restartLocked(w *watch) {
	c := h.link.client
	c.mono().AfterFunc(c.backoffFor(w.tries), func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.startLocked(w)
	})
	w.tries++
}
