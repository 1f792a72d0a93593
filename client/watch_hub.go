package client

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

// watchHub multiplexes a link's watches onto one stream per connection. watchHub.mu and link.mu are
// never held together.
type watchHub struct {
	link *link

	mu       sync.Mutex
	topics   map[scope]*topic
	byWire   map[uint64]*subscription
	conn     *conn
	channel  *channel
	opening  bool
	lastID   uint64
	closed   bool
	confirms confirms
}

func newWatchHub(l *link) *watchHub {
	return &watchHub{link: l, topics: make(map[scope]*topic), byWire: make(map[uint64]*subscription)}
}

// allLocked yields all watches.
func (h *watchHub) allLocked() iter.Seq[*watch] {
	return func(yield func(*watch) bool) {
		for _, t := range h.topics {
			for w := range t.watches {
				if !yield(w) {
					return
				}
			}
		}
	}
}

// originLocked returns the origin of the hub's events. It uses the connection's epoch, because another
// connection may have just discovered a newer one.
func (h *watchHub) originLocked() origin {
	if h.conn == nil {
		return h.link.cluster.origin()
	}
	return h.link.cluster.originIn(h.conn.welcome.GetEpoch())
}

// add starts a watch, which the caller must stop.
func (h *watchHub) add(prefix string, o watchOptions) *watch {
	h.mu.Lock()
	defer h.mu.Unlock()
	key := scope{prefix, o.exact}
	if h.topics[key] == nil {
		h.topics[key] = &topic{scope: key, watches: make(map[*watch]struct{})}
	}
	w := &watch{hub: h, topic: h.topics[key], after: o.after, replaying: o.after != nil, listing: o.listing, changed: make(chan struct{}, 1)}
	w.expects, w.changed = o.expects, cmp.Or(o.changed, w.changed)
	w.epochUnchecked = o.after != nil && *o.after != Position{}
	w.topic.watches[w] = struct{}{}
	if o.confirm > 0 {
		w.confirmTimer, w.confirmInterval = h.link.cluster.mono().NewTimer(0), o.confirm
	}
	switch {
	case o.err != nil:
		w.failLocked(invalid("watch", "%v", o.err))
	case o.failure != nil:
		w.failLocked(o.failure)
	case h.closed:
		w.failLocked(&Error{Err: ErrUnavailable, Reason: ReasonClosed})
	}
	h.startLocked(w)
	return w
}

func (h *watchHub) remove(w *watch) {
	h.mu.Lock()
	defer h.mu.Unlock()
	w.stopped = true
	delete(w.topic.watches, w)
	if len(w.topic.watches) == 0 {
		delete(h.topics, w.topic.scope)
	}
	h.leaveLocked(w)
}

// attach resumes all watches on a new connection.
func (h *watchHub) attach(n *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.conn = n
	for w := range h.allLocked() {
		h.startLocked(w)
	}
}

// detach stops using a connection.
func (h *watchHub) detach(n *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.conn == n {
		h.detachLocked()
	}
}

func (h *watchHub) detachLocked() {
	if h.channel != nil {
		h.channel.close(transport.ErrClosed)
	}
	h.dropChannelLocked()
	h.conn, h.opening = nil, false
}

// close ends all watches.
func (h *watchHub) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	h.failAllLocked(&Error{Err: ErrUnavailable, Reason: ReasonClosed})
}

// errOldEpoch is the reason for closing a connection after a restore.
var errOldEpoch = errors.New("cluster started a new epoch")

// restored resets all watches after an epoch change, which invalidates their positions.
func (h *watchHub) restored() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.channel != nil || h.originLocked() != h.link.cluster.origin() { // another connection discovered the new epoch
		h.conn.close(errOldEpoch)
		h.detachLocked()
	}
	for w := range h.allLocked() {
		if !w.epochUnchecked { // the caller's position may already be from the new epoch
			w.restoredLocked()
		}
	}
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
	h.link.cluster.running.Go(func() {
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
		for _, t := range h.topics {
			h.resumeLocked(t)
		}
		h.mu.Unlock()
		if err := h.read(n, channel); err != nil {
			n.close(fmt.Errorf("watches on %s: %w", n.address, err))
		}
	})
}

// read processes frames from the node. It returns nil if the node rejects the stream but the
// connection is still usable.
func (h *watchHub) read(n *conn, ch *channel) error {
	welcome, err := ch.readWelcome()
	if err != nil {
		return err
	}
	if h.rejected(ch, welcome.GetProblem()) {
		return nil
	}
	if err := h.link.cluster.noteWelcome(welcome); err != nil {
		return err
	}
	for {
		f := new(lockstepv1.WatchFrame)
		if err := transport.ReadMessage(ch.frames, f); err != nil {
			return err
		}
		h.link.mu.Lock()
		n.markAliveLocked()
		h.link.mu.Unlock()
		h.received(n, f)
		if p := f.GetUnconfirmed(); p != nil {
			h.link.handleProblem(n, p)
		}
	}
}

// rejected fails all watches and returns true if the node has no capacity for the watch stream or does
// not support it.
func (h *watchHub) rejected(ch *channel, p *lockstepv1.Problem) bool {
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

// dropChannelLocked discards the stream. The next watch opens a new one.
func (h *watchHub) dropChannelLocked() {
	h.channel, h.lastID = nil, 0
	for _, s := range h.byWire {
		h.forgetLocked(s)
	}
	h.endConfirmLocked()
}

// received applies one frame, ignoring late frames for stopped subscriptions.
func (h *watchHub) received(n *conn, f *lockstepv1.WatchFrame) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch s := h.byWire[f.GetWatch()]; {
	case h.conn != n:
	case f.GetConfirmed() != nil:
		h.confirmedLocked(f.GetConfirmed())
	case f.GetUnconfirmed() != nil:
		h.unconfirmedLocked(f.GetUnconfirmed())
	case s == nil:
	case f.GetStarted() != nil:
		h.startedLocked(s, f.GetStarted())
	case f.GetListing() != nil && s.state == subscriptionListing:
		h.listedLocked(s, f.GetListing())
	case f.GetEvents() != nil:
		h.eventsLocked(s, f.GetEvents())
	case f.GetEnded() != nil:
		h.endedLocked(s, f.GetEnded())
	}
}
