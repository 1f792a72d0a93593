package client

import (
	"cmp"
	"maps"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/internal/testprobe"
)

// scope identifies the paths that a watch covers.
type scope struct {
	prefix string
	exact  bool
}

// topic groups the watches that have the same scope. It has at most two subscriptions. Guarded by watchHub.mu.
type topic struct {
	scope
	watches map[*watch]struct{}
	// running delivers live events. starting fetches a snapshot or past events and is then merged with
	// running. Watches that cannot join either subscription wait for the merge.
	running, starting *subscription
	// tries counts consecutive failed subscriptions.
	tries int
}

// subscription is a server-side watch shared by local watches. Each local watch is at or ahead of the
// subscription's position and skips events it has already seen.
type subscription struct {
	topic   *topic
	wire    uint64
	state   subscriptionState
	watches map[*watch]struct{}
	// after is the log position through which events have been received, or nil if it is not yet known.
	after  *Position
	listed []LockInfo
	// table is the routing table from WatchStarted, or nil.
	table *routes.Table
}

type subscriptionState uint8

const (
	subscriptionStarting subscriptionState = iota + 1
	subscriptionListing
	subscriptionRunning
)

func (s *subscription) add(w *watch) {
	s.watches[w] = struct{}{}
	w.subscription = s
	w.admitted = w.admitted || s.state == subscriptionRunning
	if w.awaits != 0 {
		w.hub.sendConfirmLocked()
	}
}

// join adds w if the subscription will deliver every event it needs, and reports whether it did. s may be nil.
func (s *subscription) join(w *watch) bool {
	if s == nil || s.state == subscriptionListing || w.listing {
		return false
	}
	if s.state == subscriptionRunning && !w.acceptsLocked(s.table) {
		return false
	}
	if w.after != nil {
		if s.after == nil || !w.caughtUpLocked(*s.after) {
			return false
		}
		s.add(w)
		return true
	}
	for other := range s.watches {
		if !other.replaying {
			w.after = other.after
			s.add(w)
			return true
		}
	}
	return false
}

// needsSubscriptionLocked reports whether the watch is ready for events but has no subscription.
func (w *watch) needsSubscriptionLocked() bool {
	return w.subscription == nil && !w.stalled && !w.stopped
}

// startLocked finds or starts a subscription for the watch, and opens a stream first if there is none.
func (h *watchHub) startLocked(w *watch) {
	if h.conn == nil || !w.needsSubscriptionLocked() {
		return
	}
	w.checkEpochLocked()
	if h.channel == nil {
		h.openLocked()
		return
	}
	t := w.topic
	if t.running.join(w) || t.starting.join(w) || t.starting != nil {
		return
	}
	h.lastID++
	s := &subscription{topic: t, wire: h.lastID, state: subscriptionStarting, watches: make(map[*watch]struct{})}
	t.starting, h.byWire[s.wire] = s, s
	start := &lockstepv1.StartWatch{Watch: s.wire, Prefix: t.prefix, Exact: t.exact, WithListing: w.listing}
	if w.after != nil && !w.listing {
		testprobe.Reached(testprobe.ClientResumedAWatch)
		s.after, start.AfterPosition = w.after, wirePosition(*w.after)
	}
	h.sendLocked(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Start{Start: start}})
	s.add(w)
	if !w.listing {
		return
	}
	// Share the snapshot only with watches that are already waiting. Watches that start later need a new
	// snapshot, because their callers may expect to see their own writes.
	s.state = subscriptionListing
	for other := range t.watches {
		if other.listing && other.needsSubscriptionLocked() {
			s.add(other)
		}
	}
}

// resumeLocked restarts a topic's unsubscribed watches. It starts with the one furthest behind, so
// that the others can share its subscription.
func (h *watchHub) resumeLocked(t *topic) {
	waiting := slices.DeleteFunc(slices.Collect(maps.Keys(t.watches)), func(w *watch) bool { return !w.needsSubscriptionLocked() })
	slices.SortFunc(waiting, func(a, b *watch) int { return cmp.Or(a.after, new(Position)).Compare(*cmp.Or(b.after, new(Position))) })
	for _, w := range waiting {
		h.startLocked(w)
	}
}

// retryLocked calls resumeLocked after a pause.
func (h *watchHub) retryLocked(t *topic) {
	c := h.link.cluster
	c.mono().AfterFunc(c.backoffFor(t.tries), func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.resumeLocked(t)
	})
	t.tries++
}

// leaveLocked removes a watch from its subscription, and stops the subscription if it is now empty.
func (h *watchHub) leaveLocked(w *watch) {
	s := w.subscription
	if s == nil {
		return
	}
	delete(s.watches, w)
	w.subscription = nil
	if len(s.watches) == 0 {
		h.stopLocked(s)
		h.resumeLocked(s.topic)
	}
}

func (h *watchHub) stopLocked(s *subscription) {
	h.sendLocked(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Stop{Stop: &lockstepv1.StopWatch{Watch: s.wire}}})
	h.forgetLocked(s)
}

// forgetLocked removes a subscription and detaches its watches.
func (h *watchHub) forgetLocked(s *subscription) {
	delete(h.byWire, s.wire)
	for w := range s.watches {
		w.subscription = nil
	}
	switch t := s.topic; s {
	case t.running:
		t.running = nil
	case t.starting:
		t.starting = nil
	}
}

// runLocked marks a subscription as running. If the topic already has one, it keeps whichever is
// further behind, since that one can serve all watches.
func (h *watchHub) runLocked(s *subscription, after Position) {
	t := s.topic
	s.state, t.starting = subscriptionRunning, nil
	s.reached(after)
	switch {
	case len(s.watches) == 0, t.running != nil && t.running.after.Compare(after) <= 0:
		h.stopLocked(s)
	case t.running != nil:
		h.stopLocked(t.running)
		fallthrough
	default:
		t.running = s
	}
	lagging := false
	for w := range t.watches {
		if w.needsSubscriptionLocked() && !t.running.join(w) {
			lagging = lagging || w.listing && w.after != nil && w.after.Compare(after) > 0
		}
	}
	if lagging { // this node's snapshot is older than events that a watch has already seen
		h.retryLocked(t)
		return
	}
	t.tries = 0
	h.resumeLocked(t)
}

// reached records that all events up to p have been received.
func (s *subscription) reached(p Position) {
	if s.after == nil || s.after.Compare(p) < 0 {
		s.after = &p
	}
	for w := range s.watches {
		w.reachedLocked(p)
	}
}

func (h *watchHub) listedLocked(s *subscription, page *lockstepv1.LockList) {
	for _, l := range page.GetLocks() {
		info := lockInfo(l)
		if n := len(s.listed); n > 0 && s.listed[n-1].Path == info.Path {
			s.listed[n-1].Holders = append(s.listed[n-1].Holders, info.Holders...)
			continue
		}
		s.listed = append(s.listed, info)
	}
	if page.GetMore() {
		return
	}
	read := readInfo(page.GetReadInfo())
	listing := Event{Kind: EventListing, Position: read.Position, Locks: s.listed}
	if len(s.listed) > 0 {
		listing.Time = s.listed[0].Now
		listing.WallTime = read.At(listing.Time)
	}
	s.listed = nil
	for w := range s.watches {
		if w.after != nil && w.after.Compare(read.Position) > 0 { // too old for this watch
			delete(s.watches, w)
			w.subscription = nil
			continue
		}
		w.listedLocked(listing)
	}
	h.runLocked(s, read.Position)
}

func (h *watchHub) eventsLocked(s *subscription, batch *lockstepv1.WatchEvents) {
	events := make([]Event, len(batch.GetEvents()))
	for i, e := range batch.GetEvents() {
		events[i] = event(e)
	}
	for w := range s.watches {
		w.eventsLocked(events)
		if w.stalled {
			h.leaveLocked(w)
		}
	}
	s.reached(position(batch.GetThroughPosition()))
}

// endedLocked handles a subscription that was ended by the server.
func (h *watchHub) endedLocked(s *subscription, end *lockstepv1.WatchEnded) {
	h.forgetLocked(s)
	fail := func(family error, reason Reason) {
		for w := range s.watches {
			w.failLocked(&Error{Err: family, Reason: reason, Detail: end.GetDetail(), OwningCluster: end.GetCluster()})
		}
	}
	switch end.GetReason() {
	case lockstepv1.WatchEnded_REASON_HISTORY_GONE:
		testprobe.Reached(testprobe.ClientHistoryWasGone)
		oldest := position(end.GetOldestPosition())
		h.originLocked().position(&oldest)
		for w := range s.watches {
			if !w.caughtUpLocked(oldest) {
				w.gone, w.listing = &CompactedError{OldestPosition: oldest}, true
			}
		}
	case lockstepv1.WatchEnded_REASON_TOO_SLOW:
	case lockstepv1.WatchEnded_REASON_MOVED:
		h.link.cluster.federated.Store(true)
		fail(ErrInvalid, ReasonMoved)
	case lockstepv1.WatchEnded_REASON_INVALID:
		fail(ErrInvalid, "")
	case lockstepv1.WatchEnded_REASON_FORBIDDEN:
		fail(ErrNotPermitted, ReasonForbidden)
	case lockstepv1.WatchEnded_REASON_QUOTA:
		fail(ErrUnavailable, ReasonLimit)
	case lockstepv1.WatchEnded_REASON_STOPPED, lockstepv1.WatchEnded_REASON_UNSPECIFIED:
		fallthrough
	default:
		h.retryLocked(s.topic)
		return
	}
	h.resumeLocked(s.topic)
}
