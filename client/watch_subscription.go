package client

import (
	"cmp"
	"maps"
	"math"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/internal/testprobe"
)

type watchScope struct {
	prefix      string
	isExactPath bool
}

// watchTopic groups the watches that have the same scope. It has at most two subscriptions. Guarded
// by watchHub.mu.
type watchTopic struct {
	watchScope
	watches map[*watch]struct{}
	// liveSub delivers live events. catchUpSub fetches a snapshot or past events and is then merged
	// with liveSub. Watches that cannot join either subscription wait for the merge.
	liveSub, catchUpSub *subscription
	// failureCount counts consecutive failed subscriptions.
	failureCount int
}

// subscription is a server-side watch shared by local watches. Each local watch is at or ahead of the
// subscription's position and skips events it has already seen.
type subscription struct {
	topic   *watchTopic
	wireID  uint64
	state   subscriptionState
	watches map[*watch]struct{}
	// receivedPosition is the log position through which events have been received, or nil if it is not yet known.
	receivedPosition *Position
	listedLocks      []LockInfo
	// routeTable is the routing table from WatchStarted, or nil.
	routeTable *routes.Table
}

type subscriptionState uint8

const (
	subscriptionStarting subscriptionState = iota + 1
	subscriptionListing
	subscriptionRunning
)

func (s *subscription) addWatch(w *watch) {
	s.watches[w] = struct{}{}
	w.subscription = s
	w.hasSubscribed = w.hasSubscribed || s.state == subscriptionRunning
	if w.awaitedProgressSeq != 0 {
		w.hub.sendProgressRequestLocked()
	}
}

func (s *subscription) removeWatch(w *watch) {
	delete(s.watches, w)
	w.subscription = nil
}

// tryAddWatch adds w if the subscription will deliver every event it needs, and reports whether it
// did. s may be nil.
func (s *subscription) tryAddWatch(w *watch) bool {
	if s == nil || s.state == subscriptionListing || w.needsListing {
		return false
	}
	if s.state == subscriptionRunning && !w.acceptsRouteTableLocked(s.routeTable) {
		return false
	}
	if w.resumePosition != nil {
		if s.receivedPosition == nil || !w.isCaughtUpLocked(*s.receivedPosition) || w.isUnverifiedBeyondLocked(*s.receivedPosition) {
			return false
		}
		s.addWatch(w)
		return true
	}
	for other := range s.watches {
		if !other.isReplaying {
			w.resumePosition = other.resumePosition
			s.addWatch(w)
			return true
		}
	}
	return false
}

func (w *watch) needsSubscriptionLocked() bool {
	return w.subscription == nil && !w.isBufferFull && !w.stopped
}

// subscribeLocked finds or starts a subscription for the watch, and opens a stream first if there is none.
func (h *watchHub) subscribeLocked(w *watch) {
	if h.conn == nil || !w.needsSubscriptionLocked() {
		return
	}
	w.checkEpochLocked()
	if h.stream == nil {
		h.openStreamLocked()
		return
	}
	t := w.topic
	if t.liveSub.tryAddWatch(w) || t.catchUpSub.tryAddWatch(w) || t.catchUpSub != nil {
		return
	}
	h.lastWireID++
	s := &subscription{topic: t, wireID: h.lastWireID, state: subscriptionStarting, watches: make(map[*watch]struct{})}
	t.catchUpSub, h.subscriptionsByID[s.wireID] = s, s
	withListing := w.needsListing && (!w.needsPositionCheck || w.resumePosition == nil)
	w.needsPositionCheck = false
	start := &lockstepv1.StartWatch{Watch: s.wireID, Prefix: t.prefix, Exact: t.isExactPath, WithListing: withListing}
	if w.resumePosition != nil && !withListing {
		testprobe.Reached(testprobe.ClientResumedWatch)
		s.receivedPosition, start.AfterPosition = w.resumePosition, positionToProto(*w.resumePosition)
	}
	h.sendLocked(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Start{Start: start}})
	s.addWatch(w)
	if !withListing {
		return
	}
	// Share the snapshot only with watches that are already waiting. Watches that start later need a new
	// snapshot, because their callers may expect to see their own writes.
	s.state = subscriptionListing
	for other := range t.watches {
		if other.needsListing && !other.needsPositionCheck && other.needsSubscriptionLocked() {
			s.addWatch(other)
		}
	}
}

// resumeTopicLocked restarts a topic's unsubscribed watches. It starts with the one furthest behind, so
// that the others can share its subscription.
func (h *watchHub) resumeTopicLocked(t *watchTopic) {
	waiting := slices.DeleteFunc(slices.Collect(maps.Keys(t.watches)), func(w *watch) bool { return !w.needsSubscriptionLocked() })
	slices.SortFunc(waiting, func(a, b *watch) int {
		return cmp.Or(a.resumePosition, new(Position)).Compare(*cmp.Or(b.resumePosition, new(Position)))
	})
	for _, w := range waiting {
		h.subscribeLocked(w)
	}
}

// retryTopicLocked calls resumeTopicLocked after a pause.
func (h *watchHub) retryTopicLocked(t *watchTopic) {
	c := h.link.cluster
	c.clock().AfterFunc(c.backoffDelay(t.failureCount), func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.resumeTopicLocked(t)
	})
	t.failureCount++
}

// unsubscribeLocked removes a watch from its subscription, and stops the subscription if it is now empty.
func (h *watchHub) unsubscribeLocked(w *watch) {
	s := w.subscription
	if s == nil {
		return
	}
	delete(s.watches, w)
	w.subscription = nil
	if len(s.watches) == 0 {
		h.stopSubscriptionLocked(s)
		h.resumeTopicLocked(s.topic)
	}
}

func (h *watchHub) stopSubscriptionLocked(s *subscription) {
	h.sendLocked(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Stop{Stop: &lockstepv1.StopWatch{Watch: s.wireID}}})
	h.removeSubscriptionLocked(s)
}

// removeSubscriptionLocked removes a subscription and detaches its watches.
func (h *watchHub) removeSubscriptionLocked(s *subscription) {
	delete(h.subscriptionsByID, s.wireID)
	for w := range s.watches {
		w.subscription = nil
	}
	switch t := s.topic; s {
	case t.liveSub:
		t.liveSub = nil
	case t.catchUpSub:
		t.catchUpSub = nil
	}
}

// activateSubscriptionLocked marks a subscription as running. If the topic already has one, it keeps whichever is
// further behind, since that one can serve all watches.
func (h *watchHub) activateSubscriptionLocked(s *subscription, after Position) {
	t := s.topic
	s.state, t.catchUpSub = subscriptionRunning, nil
	s.advanceTo(after)
	for w := range s.watches {
		if w.needsListing { // the subscription has only verified its position
			s.removeWatch(w)
		}
	}
	switch {
	case len(s.watches) == 0, t.liveSub != nil && t.liveSub.receivedPosition.Compare(after) <= 0:
		h.stopSubscriptionLocked(s)
	case t.liveSub != nil:
		h.stopSubscriptionLocked(t.liveSub)
		fallthrough
	default:
		t.liveSub = s
	}
	lagging := false
	for w := range t.watches {
		if w.needsSubscriptionLocked() && !t.liveSub.tryAddWatch(w) {
			lagging = lagging || w.needsListing && w.resumePosition != nil && w.resumePosition.Compare(after) > 0
		}
	}
	if lagging { // this node's snapshot is older than events that a watch has already seen
		h.retryTopicLocked(t)
		return
	}
	t.failureCount = 0
	h.resumeTopicLocked(t)
}

// advanceTo records that all events up to p have been received.
func (s *subscription) advanceTo(p Position) {
	if s.receivedPosition == nil || s.receivedPosition.Compare(p) < 0 {
		s.receivedPosition = &p
	}
	for w := range s.watches {
		w.advanceToLocked(p)
	}
}

func (h *watchHub) onListingLocked(s *subscription, page *lockstepv1.LockList) {
	for _, l := range page.GetLocks() {
		info := lockInfo(l)
		if n := len(s.listedLocks); n > 0 && s.listedLocks[n-1].Path == info.Path {
			s.listedLocks[n-1].Holders = append(s.listedLocks[n-1].Holders, info.Holders...)
			continue
		}
		s.listedLocks = append(s.listedLocks, info)
	}
	if page.GetMore() {
		return
	}
	read := readInfo(page.GetReadInfo())
	listing := Event{Kind: EventListing, Position: read.Position, Locks: s.listedLocks}
	if len(s.listedLocks) > 0 {
		listing.Time = s.listedLocks[0].Now
		listing.WallTime = read.WallTimeAt(listing.Time)
	}
	s.listedLocks = nil
	for w := range s.watches {
		if w.resumePosition != nil && w.resumePosition.Compare(read.Position) > 0 { // too old for this watch
			s.removeWatch(w)
			w.needsPositionCheck = w.isPositionUnverified
			continue
		}
		w.pushListingLocked(listing)
	}
	h.activateSubscriptionLocked(s, read.Position)
}

func (h *watchHub) onEventsLocked(s *subscription, batch *lockstepv1.WatchEvents) {
	events := make([]Event, len(batch.GetEvents()))
	for i, e := range batch.GetEvents() {
		events[i] = event(e)
	}
	for w := range s.watches {
		w.pushEventsLocked(events)
		if w.isBufferFull {
			h.unsubscribeLocked(w)
		}
	}
	s.advanceTo(positionFromProto(batch.GetThroughPosition()))
}

func (h *watchHub) onSubscriptionEndedLocked(s *subscription, end *lockstepv1.WatchEnded) {
	h.removeSubscriptionLocked(s)
	fail := func(category error, reason Reason) {
		for w := range s.watches {
			w.failLocked(&Error{Err: category, Reason: reason, Detail: end.GetDetail(), OwningCluster: end.GetCluster()})
		}
	}
	switch end.GetReason() {
	case lockstepv1.WatchEnded_REASON_HISTORY_GONE:
		testprobe.Reached(testprobe.ClientWatchHistoryCompacted)
		oldest := positionFromProto(end.GetOldestPosition())
		h.logIDLocked().tagPosition(&oldest)
		for w := range s.watches {
			if end.GetOldestPosition().GetIndex() == math.MaxUint64 { // the position is beyond the end of the log
				w.resetForRestoreLocked()
			} else if !w.isCaughtUpLocked(oldest) {
				w.gapErr, w.needsListing = &CompactedError{OldestPosition: oldest}, true
			}
		}
	case lockstepv1.WatchEnded_REASON_TOO_SLOW:
	case lockstepv1.WatchEnded_REASON_MOVED:
		h.link.cluster.isFederated.Store(true)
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
		h.retryTopicLocked(s.topic)
		return
	}
	h.resumeTopicLocked(s.topic)
}
