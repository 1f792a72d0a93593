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

// watchHub multiplexes a link's watches onto one stream per connection. watchHub.mu and clusterLink.mu are
// never held together.
type watchHub struct {
	link *clusterLink

	mu                sync.Mutex
	topics            map[watchScope]*watchTopic
	subscriptionsByID map[uint64]*subscription
	conn              *conn
	stream            *frameStream
	isOpeningStream   bool
	lastWireID        uint64
	closed            bool
	progressState     progressRequestState
}

func newWatchHub(l *clusterLink) *watchHub {
	return &watchHub{link: l, topics: make(map[watchScope]*watchTopic), subscriptionsByID: make(map[uint64]*subscription)}
}

func (h *watchHub) allWatchesLocked() iter.Seq[*watch] {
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

// logIDLocked returns the ID of the log that the hub's events come from. It uses the connection's
// epoch, because another connection may have just discovered a newer one.
func (h *watchHub) logIDLocked() logID {
	if h.conn == nil {
		return h.link.cluster.logID()
	}
	return h.link.cluster.logIDInEpoch(h.conn.welcome.GetEpoch())
}

// addWatch starts a watch, which the caller must stop.
func (h *watchHub) addWatch(prefix string, o watchOptions) *watch {
	h.mu.Lock()
	defer h.mu.Unlock()
	key := watchScope{prefix, o.isExactPath}
	if h.topics[key] == nil {
		h.topics[key] = &watchTopic{watchScope: key, watches: make(map[*watch]struct{})}
	}
	w := &watch{
		hub: h, topic: h.topics[key], resumePosition: o.startPosition, isReplaying: o.startPosition != nil,
		needsListing: o.withListing, changedCh: make(chan struct{}, 1),
	}
	w.matchesRoutes, w.changedCh = o.matchesRoutes, cmp.Or(o.changedCh, w.changedCh)
	w.needsEpochCheck = o.startPosition != nil && *o.startPosition != Position{}
	w.isPositionUnverified = o.startPosition != nil
	w.topic.watches[w] = struct{}{}
	if o.progressInterval > 0 {
		w.progressTimer, w.progressInterval = h.link.cluster.clock().NewTimer(0), o.progressInterval
	}
	switch {
	case o.err != nil:
		w.failLocked(newInvalidError("watch", "%v", o.err))
	case o.startErr != nil:
		w.failLocked(o.startErr)
	case h.closed:
		w.failLocked(&Error{Err: ErrUnavailable, Reason: ReasonClosed})
	}
	h.subscribeLocked(w)
	return w
}

func (h *watchHub) removeWatch(w *watch) {
	h.mu.Lock()
	defer h.mu.Unlock()
	w.stopped = true
	delete(w.topic.watches, w)
	if len(w.topic.watches) == 0 {
		delete(h.topics, w.topic.watchScope)
	}
	h.unsubscribeLocked(w)
}

// attachConn resumes all watches on a new connection.
func (h *watchHub) attachConn(n *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.conn = n
	for w := range h.allWatchesLocked() {
		h.subscribeLocked(w)
	}
}

func (h *watchHub) detachConn(n *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.conn == n {
		h.detachConnLocked()
	}
}

func (h *watchHub) detachConnLocked() {
	if h.stream != nil {
		h.stream.close(transport.ErrClosed)
	}
	h.dropStreamLocked()
	h.conn, h.isOpeningStream = nil, false
}

func (h *watchHub) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	h.failAllLocked(&Error{Err: ErrUnavailable, Reason: ReasonClosed})
}

// errOldEpoch is the reason for closing a connection after a restore.
var errOldEpoch = errors.New("cluster started a new epoch")

// resetForRestore resets all watches after an epoch change, which invalidates their positions.
func (h *watchHub) resetForRestore() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stream != nil || h.logIDLocked() != h.link.cluster.logID() { // another connection discovered the new epoch
		h.conn.close(errOldEpoch)
		h.detachConnLocked()
	}
	for w := range h.allWatchesLocked() {
		if !w.needsEpochCheck { // the caller's position may already be from the new epoch
			w.resetForRestoreLocked()
		}
	}
}

func (h *watchHub) sendLocked(m *lockstepv1.WatchRequest) {
	if err := h.stream.writer.TryEnqueueMessage(m); err != nil {
		h.conn.close(fmt.Errorf("watches on %s: %w", h.conn.address, err))
	}
}

// openStreamLocked opens the stream in the background. The watches start once it is open.
func (h *watchHub) openStreamLocked() {
	if h.isOpeningStream {
		return
	}
	h.isOpeningStream = true
	n := h.conn
	h.link.cluster.goroutines.Go(func() {
		channel, err := n.openStream(transport.PurposeWatch)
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
		h.stream, h.isOpeningStream = channel, false
		for _, t := range h.topics {
			h.resumeTopicLocked(t)
		}
		h.mu.Unlock()
		if err := h.readLoop(n, channel); err != nil {
			n.close(fmt.Errorf("watches on %s: %w", n.address, err))
		}
	})
}

// readLoop processes frames from the node. It returns nil if the node rejects the stream but the
// connection is still usable.
func (h *watchHub) readLoop(n *conn, ch *frameStream) error {
	welcome, err := ch.readWelcome()
	if err != nil {
		return err
	}
	if h.failIfStreamRejected(ch, welcome.GetProblem()) {
		return nil
	}
	if err := h.link.cluster.applyWelcome(welcome); err != nil {
		return err
	}
	for {
		f := new(lockstepv1.WatchFrame)
		if err := transport.ReadMessage(ch.reader, f); err != nil {
			return err
		}
		h.link.mu.Lock()
		n.markAliveLocked()
		h.link.mu.Unlock()
		h.handleFrame(n, f)
		if p := f.GetUnconfirmed(); p != nil {
			h.link.handleNodeProblem(n, p)
		}
	}
}

// failIfStreamRejected fails all watches and returns true if the node has no capacity for the watch stream or does
// not support it.
func (h *watchHub) failIfStreamRejected(ch *frameStream, p *lockstepv1.Problem) bool {
	_, cause := classifyProblem(p)
	switch p.GetCode() { //nolint:exhaustive // the others concern the whole connection
	case lockstepv1.Code_CODE_RESOURCE_EXHAUSTED:
		cause = &Error{Err: ErrUnavailable, Reason: ReasonLimit, Detail: p.GetDetail(), RetryAfter: time.Duration(p.GetRetryAfterNs())}
	case lockstepv1.Code_CODE_INVALID:
	default:
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	ch.close(cause)     // under mu, because sendLocked closes the whole connection if it finds the stream closed
	if h.stream == ch { // else the watches have moved to another connection
		h.dropStreamLocked()
		h.failAllLocked(cause)
	}
	return true
}

// dropStreamLocked discards the stream. The next watch opens a new one.
func (h *watchHub) dropStreamLocked() {
	h.stream, h.lastWireID = nil, 0
	for _, s := range h.subscriptionsByID {
		h.removeSubscriptionLocked(s)
	}
	h.endProgressRequestLocked()
}

// handleFrame applies one frame, ignoring late frames for stopped subscriptions.
func (h *watchHub) handleFrame(n *conn, f *lockstepv1.WatchFrame) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch s := h.subscriptionsByID[f.GetWatch()]; {
	case h.conn != n:
	case f.GetConfirmed() != nil:
		h.onProgressConfirmedLocked(f.GetConfirmed())
	case f.GetUnconfirmed() != nil:
		h.onProgressFailedLocked(f.GetUnconfirmed())
	case s == nil:
	case f.GetStarted() != nil:
		h.onSubscriptionStartedLocked(s, f.GetStarted())
	case f.GetListing() != nil && s.state == subscriptionListing:
		h.onListingLocked(s, f.GetListing())
	case f.GetEvents() != nil:
		h.onEventsLocked(s, f.GetEvents())
	case f.GetEnded() != nil:
		h.onSubscriptionEndedLocked(s, f.GetEnded())
	}
}
