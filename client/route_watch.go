package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
)

// watchSource is a watch on one or more clusters. It ends with ReasonMoved if a watched path moves.
type watchSource interface {
	watchStream
	// requestProgress asks the server to confirm that the watch is up to date, and returns the request's
	// sequence number. Unlike the other methods, it is safe for concurrent use.
	requestProgress() uint64
	// gapError returns the error to report when this watch is replaced, or nil if it never started.
	gapError() *CompactedError
}

var (
	_ watchSource = (*watch)(nil)
	_ watchSource = (*mergedWatch)(nil)
)

// clustersToWatch returns the clusters to watch for a prefix. A watch on "/" needs every cluster, because each
// has session events and may own paths that become readable later.
func (c *Client) clustersToWatch(prefix string, all routes.Routes) ([]*Cluster, error) {
	names := all.ForPrefix(prefix).Owners()
	if prefix == routes.Root {
		names = slices.Compact(slices.Sorted(slices.Values(append(names, c.router.clusters().Names()...))))
	}
	return c.router.getOrDialClusters(names)
}

// startWatch starts a watch on the clusters that own prefix. targets is the result of locateWatchTargets, if
// the clusters have been located.
func (c *Client) startWatch(prefix string, o watchOptions, targets watchTargets) watchSource {
	all := c.router.routes()
	clusters, err := c.clustersToWatch(prefix, all)
	if err == nil && o.startPosition != nil && (len(clusters) > 1 || !clusters[0].hasPosition(*o.startPosition, all.Find(prefix))) {
		err = errOtherClusterPosition
	}
	if err != nil {
		return c.home.readLink.watchHub.addWatch(prefix, watchOptions{err: o.err, startErr: err})
	}
	start := func(cluster *Cluster, o watchOptions) *watch {
		if o.withListing && targets.positionsByCluster[cluster] != nil {
			o.startPosition = targets.positionsByCluster[cluster]
		}
		o.matchesRoutes = func(table *routes.Table) bool { return tableMatchesRoutes(all, prefix, cluster.Name(), table) }
		w := cluster.readLink.watchHub.addWatch(prefix, o)
		w.unregister = c.router.trackRequest(&pendingRequest{cluster: cluster, interrupt: w.interrupt, isStillRouted: func() bool {
			if targets.allowPartial && len(clusters) > 1 && w.awaitsListing() {
				return false // the cluster failed after it was located and is holding up other clusters' events
			}
			hasOtherClusters := len(clusters) > 1 || len(c.router.routes().ForPrefix(prefix).Owners()) > 1
			if targets.allowPartial && hasOtherClusters && !o.withListing && w.gapError() == nil {
				return false // the watch has no position in this cluster, and would skip events there without a gap
			}
			return c.router.hasRouteTo(cluster, prefix) || prefix == routes.Root && !c.router.isRemoved(cluster)
		}})
		return w
	}
	if len(clusters) == 1 && len(targets.unavailableClusters) == 0 {
		return start(clusters[0], o)
	}
	available := slices.DeleteFunc(slices.Clone(clusters), targets.isUnavailable)
	if len(available) == 0 { // the routes changed after locateWatchTargets
		return c.home.readLink.watchHub.addWatch(prefix, watchOptions{startErr: errRerouted})
	}
	return mergeWatches(available, o, start)
}

// hasPosition reports whether p refers to this cluster's log. A position without a cluster name
// predates the federation, so it belongs to the route's original owner.
func (c *Cluster) hasPosition(p Position, route routes.Route) bool {
	if p.Cluster() != "" {
		return p.Cluster() == c.Name()
	}
	return p == Position{} || route.Version == 0
}

// routedWatch is a watch that follows its paths from cluster to cluster.
type routedWatch struct {
	client  *Client
	prefix  string
	options watchOptions
	// source is the current underlying watch. It is nil while the client is locating the clusters that
	// own the prefix.
	source watchSource
	// gapErr is set if the watch has missed events. The next snapshot is then delivered in this error
	// instead of as an event.
	gapErr *CompactedError
	// restartCount counts consecutive restarts that yielded nothing.
	restartCount int
	// unavailableClusters lists the clusters that source skips because they are down or inactive.
	// stopRecoveryPoll, if not nil, stops the goroutine that waits for them to recover.
	unavailableClusters []string
	stopRecoveryPoll    context.CancelFunc
}

// next waits for the next item. It returns false if the watch ended without one.
func (w *routedWatch) next(ctx context.Context) (watchItem, bool) {
	for {
		if w.source == nil {
			switch err := w.restart(ctx); {
			case ctx.Err() != nil:
				return watchItem{}, false
			case err == nil:
			case !Retryable(err):
				return watchItem{err: err, isLast: true}, true
			case w.options.progressInterval > 0:
				return newUnconfirmedWatchItem(err), true
			}
			continue
		}
		item, ok := w.source.next(ctx)
		if !item.isLast || !errors.Is(item.err, ReasonMoved) {
			return w.applyGapAndOutages(item), ok
		}
		if !w.options.withListing { // otherwise a snapshot is already pending
			w.recordGap(w.source.gapError())
		}
		w.stop()
	}
}

func newUnconfirmedWatchItem(cause error) watchItem {
	event := Event{Kind: EventUnconfirmed}
	if e, ok := errors.AsType[*Error](cause); ok {
		event.Cluster = e.Cluster
	}
	return watchItem{event: event}
}

// recordGap records that events were missed, so that the watch restarts with a fresh snapshot. It does
// nothing if gapErr is nil.
func (w *routedWatch) recordGap(gapErr *CompactedError) {
	if gapErr != nil {
		w.gapErr = gapErr
		w.options.withListing, w.options.startPosition = true, nil
	}
}

func (w *routedWatch) applyGapAndOutages(item watchItem) watchItem {
	if item.event.Kind == EventUnconfirmed {
		return item
	}
	if item.event.Kind == EventConfirmed && len(w.unavailableClusters) > 0 {
		return watchItem{event: Event{Kind: EventUnconfirmed, Cluster: w.unavailableClusters[0]}}
	}
	if item.event.Kind == EventListing && w.gapErr != nil {
		w.gapErr.UnavailableClusters = slices.Clone(w.unavailableClusters)
		item = watchItem{err: w.gapErr.withListing(item.event)}
	}
	w.options.withListing, w.options.startPosition = false, nil
	w.gapErr, w.restartCount = nil, 0
	return item
}

// allowsPartial reports whether the watch may skip clusters that are down. It may not while it still owes
// the caller the initial snapshot or the events after a WatchAfter position.
func (w *routedWatch) allowsPartial() bool {
	return w.gapErr != nil || !w.options.withListing && w.options.startPosition == nil
}

func (w *routedWatch) restart(ctx context.Context) error {
	c := w.client
	if w.restartCount > 0 {
		c.home.backOff(ctx, min(w.restartCount, maxProbeBackoffExp))
	}
	w.restartCount++
	options := readOptions{pageTimeout: max(w.options.progressInterval, c.home.cfg.DialTimeout)}
	if w.options.confirmsOnce {
		options.pageTimeout = c.home.cfg.DialTimeout
	}
	targets, err := c.locateWatchTargets(ctx, w.prefix, options, w.allowsPartial())
	if err != nil {
		return err
	}
	if err := w.checkPosition(); err != nil {
		return err
	}
	if len(targets.unavailableClusters) > 0 && !w.options.withListing {
		w.recordGap(&CompactedError{Moved: true})
	}
	w.source = c.startWatch(w.prefix, w.options, targets)
	w.unavailableClusters = targets.unavailableClusters
	if merged, ok := w.source.(*mergedWatch); ok && len(targets.unavailableClusters) > 0 {
		polling, stop := context.WithCancel(c.home.ctx)
		w.stopRecoveryPoll = stop
		go func() {
			c.awaitClusterRecovery(polling, w.prefix, options, targets.unavailableClusters)
			merged.clusterWatches[0].interrupt()
		}()
	}
	return nil
}

// checkPosition validates the WatchAfter position against the refreshed routing table.
func (w *routedWatch) checkPosition() error {
	all := w.client.router.routes()
	clusters, _ := w.client.clustersToWatch(w.prefix, all) // startWatch returns the same error
	switch {
	case w.options.startPosition == nil || len(clusters) == 0:
	case w.options.withListing:
		w.options.startPosition = nil // the new snapshot will be at least as recent
	case len(clusters) > 1:
		return &Error{Op: "watch", Path: w.prefix, Err: ErrInvalid, Detail: "the watch covers several clusters, " +
			"but a position is only valid in one: start with a listing, or watch a narrower prefix"}
	case !clusters[0].hasPosition(*w.options.startPosition, all.Find(w.prefix)):
		w.recordGap(&CompactedError{Moved: true})
	}
	return nil
}

func (w *routedWatch) stop() {
	if w.stopRecoveryPoll != nil {
		w.stopRecoveryPoll()
	}
	if w.source != nil {
		w.source.stop()
		w.source = nil
	}
}

func (w *watch) requestProgress() uint64 {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	return w.requestProgressLocked()
}

func (w *watch) gapError() *CompactedError {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if !w.hasSubscribed && w.resumePosition == nil && w.gapErr == nil {
		return nil
	}
	return new(*cmp.Or(w.gapErr, &CompactedError{Moved: true}))
}

func (w *watch) awaitsListing() bool {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	return w.needsListing
}

// interrupt ends the watch as if its paths had moved.
func (w *watch) interrupt() {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.failLocked(errRerouted)
}

// acceptsRouteTableLocked reports whether the watch can use a subscription that was started with the given
// routing table. The cluster must be serving the paths that the watch expects. A resumed watch skips
// this check, because the node ends the subscription when it replays a move.
func (w *watch) acceptsRouteTableLocked(table *routes.Table) bool {
	resumes := w.hasSubscribed && !w.needsListing
	return resumes || w.matchesRoutes == nil || w.matchesRoutes(table)
}

// onSubscriptionStartedLocked handles the first frame of a subscription.
func (h *watchHub) onSubscriptionStartedLocked(s *subscription, m *lockstepv1.WatchStarted) {
	table, err := h.link.cluster.parseRouteTable(m.GetRoutes())
	s.routeTable = table
	for w := range s.watches {
		if err != nil || !w.acceptsRouteTableLocked(table) {
			w.failLocked(cmp.Or[error](err, errRerouted))
			delete(s.watches, w)
			w.subscription = nil
			continue
		}
		w.hasSubscribed = true
	}
	if s.state == subscriptionStarting {
		h.activateSubscriptionLocked(s, positionFromProto(m.GetPosition()))
	}
}

// mergedWatch merges watches on the same prefix across clusters. Each lock belongs to one cluster, so
// per-lock order is preserved.
type mergedWatch struct {
	cluster        *Cluster
	clusterWatches []*clusterWatch
	// changedCh is signaled when any of the per-cluster watches has a new item.
	changedCh     chan struct{}
	nextPollIndex int
	// pendingListing accumulates the initial snapshots from all clusters. It is nil if no snapshot is pending.
	pendingListing *Event
	readyItems     []watchItem
	// gapErr is set if any cluster's watch has missed events.
	gapErr *CompactedError
	// progressTimer is nil unless WatchConfirmInterval is used.
	progressTimer    clockwork.Timer
	progressInterval time.Duration

	mu sync.Mutex
	// progressRounds holds at most two pending rounds of confirmations, the oldest and the newest.
	progressRounds          []watchProgressRound
	lastProgressRoundNumber uint64
}

type clusterWatch struct {
	*watch
	hasListing       bool
	lastConfirmation watchConfirmation
}

// watchProgressRound is a confirmation request that was sent to every watched cluster.
type watchProgressRound struct {
	confirmation watchConfirmation
	// sequenceNumbers holds the request's sequence number on each cluster, in the same order as
	// mergedWatch.clusterWatches.
	sequenceNumbers []uint64
}

func mergeWatches(clusters []*Cluster, o watchOptions, start func(*Cluster, watchOptions) *watch) *mergedWatch {
	m := &mergedWatch{cluster: clusters[0], changedCh: make(chan struct{}, 1), progressInterval: o.progressInterval}
	if o.withListing {
		m.pendingListing = &Event{Kind: EventListing}
	}
	if o.progressInterval > 0 {
		m.progressTimer = m.cluster.clock().NewTimer(0)
	}
	o.progressInterval, o.changedCh = 0, m.changedCh
	for _, cluster := range clusters {
		m.clusterWatches = append(m.clusterWatches, &clusterWatch{watch: start(cluster, o)})
	}
	return m
}

func (m *mergedWatch) next(ctx context.Context) (watchItem, bool) {
	var confirmDue <-chan time.Time
	if m.progressTimer != nil {
		confirmDue = m.progressTimer.Chan()
	}
	for ctx.Err() == nil {
		if len(m.readyItems) > 0 {
			item := m.readyItems[0]
			m.readyItems = m.readyItems[1:]
			if isProgressRequestDue(item, confirmDue) {
				m.onProgressTimer()
			}
			return item, true
		}
		if m.processNextItem() {
			continue
		}
		select {
		case <-m.changedCh:
		case <-confirmDue:
			m.onProgressTimer()
		case <-ctx.Done():
		}
	}
	return watchItem{}, false
}

// processNextItem processes one buffered item from any cluster. It returns false if none is available.
func (m *mergedWatch) processNextItem() bool {
	for range m.clusterWatches {
		p := m.clusterWatches[m.nextPollIndex]
		m.nextPollIndex = (m.nextPollIndex + 1) % len(m.clusterWatches)
		if m.isAwaitingListings(p) {
			continue
		}
		if item, found := p.popItem(); found {
			m.handleItem(p, item)
			return true
		}
	}
	return false
}

// isAwaitingListings reports whether p's events must be delayed until the other clusters have sent their initial
// snapshots.
func (m *mergedWatch) isAwaitingListings(p *clusterWatch) bool {
	return m.pendingListing != nil && p.hasListing
}

func (m *mergedWatch) handleItem(p *clusterWatch, item watchItem) {
	switch gapErr, lost := errors.AsType[*CompactedError](item.err); {
	case lost: // restart, because the caller needs a snapshot of the whole prefix
		m.gapErr = gapErr
		m.readyItems = append(m.readyItems, watchItem{err: errRerouted, isLast: true})
	case item.event.Kind == EventListing:
		m.addListing(p, item.event)
	case item.confirmation != nil:
		p.lastConfirmation = *item.confirmation
		m.finishProgressRounds()
	default:
		item.err = p.hub.link.cluster.annotateError(item.err)
		m.readyItems = append(m.readyItems, item)
	}
}

func (m *mergedWatch) addListing(p *clusterWatch, listing Event) {
	p.hasListing = true
	m.pendingListing.Locks = append(m.pendingListing.Locks, listing.Locks...)
	if listing.WallTime.After(m.pendingListing.WallTime) {
		m.pendingListing.WallTime = listing.WallTime
	}
	if slices.ContainsFunc(m.clusterWatches, func(p *clusterWatch) bool { return !p.hasListing }) {
		return
	}
	slices.SortFunc(m.pendingListing.Locks, func(a, b LockInfo) int { return strings.Compare(a.Path, b.Path) })
	m.readyItems = append(m.readyItems, watchItem{event: *m.pendingListing})
	m.pendingListing = nil
}

func (m *mergedWatch) requestProgress() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.startProgressRoundLocked()
}

// startProgressRoundLocked starts a round of confirmations and returns its sequence number. It never discards the
// oldest pending round, so that rounds still complete when requests are frequent.
func (m *mergedWatch) startProgressRoundLocked() uint64 {
	m.lastProgressRoundNumber++
	round := watchProgressRound{confirmation: watchConfirmation{Sequence: m.lastProgressRoundNumber, SentAt: m.cluster.readClocks()}}
	for _, p := range m.clusterWatches {
		round.sequenceNumbers = append(round.sequenceNumbers, p.requestProgress())
	}
	m.progressRounds = append(m.progressRounds[:min(len(m.progressRounds), 1)], round)
	return m.lastProgressRoundNumber
}

// onProgressTimer starts a round of confirmations. If one is still pending, it instead emits
// EventUnconfirmed for each cluster that has not responded.
func (m *mergedWatch) onProgressTimer() {
	m.progressTimer.Reset(m.progressInterval)
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.progressRounds) == 0 {
		m.startProgressRoundLocked()
		return
	}
	for i, p := range m.clusterWatches {
		if p.lastConfirmation.Sequence < m.progressRounds[0].sequenceNumbers[i] && !m.isAwaitingListings(p) {
			m.readyItems = append(m.readyItems, watchItem{event: Event{Kind: EventUnconfirmed, Cluster: p.hub.link.cluster.Name()}})
		}
	}
}

// finishProgressRounds emits EventConfirmed for each round of confirmations that all clusters have completed.
func (m *mergedWatch) finishProgressRounds() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for ; len(m.progressRounds) > 0; m.progressRounds = m.progressRounds[1:] {
		confirmation := m.progressRounds[0].confirmation
		for i, p := range m.clusterWatches {
			if p.lastConfirmation.Sequence < m.progressRounds[0].sequenceNumbers[i] {
				return
			}
			confirmation.ACLVersion += p.lastConfirmation.ACLVersion // versions only increase, so any change alters the sum
		}
		m.readyItems = append(m.readyItems, watchItem{event: Event{Kind: EventConfirmed}, confirmation: &confirmation})
	}
}

func (m *mergedWatch) gapError() *CompactedError {
	gapErr := m.gapErr
	for _, p := range m.clusterWatches {
		if other := p.gapError(); gapErr == nil || other != nil && other.Restored {
			gapErr = other
		}
	}
	return gapErr
}

func (m *mergedWatch) stop() {
	if m.progressTimer != nil {
		m.progressTimer.Stop()
	}
	for _, p := range m.clusterWatches {
		p.stop()
	}
}
