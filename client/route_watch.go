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
	// confirm asks the server to confirm that the watch is up to date, and returns the request's
	// sequence number. Unlike the other methods, it is safe for concurrent use.
	confirm() uint64
	// gap returns the error to report when this watch is replaced, or nil if it never started.
	gap() *CompactedError
}

var (
	_ watchSource = (*watch)(nil)
	_ watchSource = (*mergedWatch)(nil)
)

// watched returns the clusters to watch for a prefix. A watch on "/" needs every cluster, because each
// has session events and may own paths that become readable later.
func (c *Client) watched(prefix string, all routes.Routes) ([]*Cluster, error) {
	names := all.Below(prefix).Owners()
	if prefix == routes.Root {
		names = slices.Compact(slices.Sorted(slices.Values(append(names, c.router.clusters().Names()...))))
	}
	return c.router.clustersNamed(names)
}

// startWatch starts a watch on the clusters that own prefix. at is the result of locate, or zero.
func (c *Client) startWatch(prefix string, o watchOptions, at location) watchSource {
	all := c.router.routes()
	clusters, err := c.watched(prefix, all)
	if err == nil && o.after != nil && (len(clusters) > 1 || !clusters[0].hasPosition(*o.after, all.Find(prefix))) {
		err = errForeignPosition
	}
	if err != nil {
		return c.home.reader.watches.add(prefix, watchOptions{err: o.err, failure: err})
	}
	start := func(cluster *Cluster, o watchOptions) *watch {
		if o.listing && at.positions[cluster] != nil {
			o.after = at.positions[cluster]
		}
		o.expects = func(table *routes.Table) bool { return agrees(all, prefix, cluster.Name(), table) }
		w := cluster.reader.watches.add(prefix, o)
		w.untrack = c.router.track(&pendingRequest{at: cluster, interrupt: w.interrupt, needed: func() bool {
			if at.partial && len(clusters) > 1 && w.awaitsListing() {
				return false // the cluster failed after locate and is holding up other clusters' events
			}
			return c.router.routesTo(cluster, prefix) || prefix == routes.Root && !c.router.isRemoved(cluster)
		}})
		return w
	}
	if len(clusters) == 1 && len(at.unavailable) == 0 {
		return start(clusters[0], o)
	}
	available := slices.DeleteFunc(slices.Clone(clusters), at.isUnavailable)
	if len(available) == 0 { // the routes changed after locate
		return c.home.reader.watches.add(prefix, watchOptions{failure: errRerouted})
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
	// gone is set if the watch has missed events. The next snapshot is then delivered in this error
	// instead of as an event.
	gone *CompactedError
	// tries counts consecutive restarts that yielded nothing.
	tries int
	// unavailable lists the clusters that source skips because they are down. stopPolling, if not nil,
	// stops the goroutine that waits for them to recover.
	unavailable []string
	stopPolling context.CancelFunc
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
				return watchItem{err: err, last: true}, true
			case w.options.confirm > 0:
				return unconfirmedItem(err), true
			}
			continue
		}
		item, ok := w.source.next(ctx)
		if !item.last || !errors.Is(item.err, ReasonMoved) {
			return w.deliver(item), ok
		}
		if !w.options.listing { // otherwise a snapshot is already pending
			w.noteGap(w.source.gap())
		}
		w.stop()
	}
}

func unconfirmedItem(why error) watchItem {
	event := Event{Kind: EventUnconfirmed}
	if e, is := errors.AsType[*Error](why); is {
		event.Cluster = e.Cluster
	}
	return watchItem{event: event}
}

// noteGap records that events were missed, so that the watch restarts with a fresh snapshot. It does
// nothing if gone is nil.
func (w *routedWatch) noteGap(gone *CompactedError) {
	if gone != nil {
		w.gone = gone
		w.options.listing, w.options.after = true, nil
	}
}

// deliver prepares an item for the application.
func (w *routedWatch) deliver(item watchItem) watchItem {
	if item.event.Kind == EventUnconfirmed {
		return item
	}
	if item.event.Kind == EventConfirmed && len(w.unavailable) > 0 {
		return watchItem{event: Event{Kind: EventUnconfirmed, Cluster: w.unavailable[0]}}
	}
	if item.event.Kind == EventListing && w.gone != nil {
		w.gone.Unavailable = slices.Clone(w.unavailable)
		item = watchItem{err: w.gone.with(item.event)}
	}
	w.options.listing, w.options.after = false, nil
	w.gone, w.tries = nil, 0
	return item
}

// restart locates the current owners and starts a new source.
func (w *routedWatch) restart(ctx context.Context) error {
	c := w.client
	if w.tries > 0 {
		c.home.pause(ctx, min(w.tries, maxProbeTries))
	}
	w.tries++
	options := readOptions{timeout: max(w.options.confirm, c.home.cfg.DialTimeout)}
	at, err := c.locate(ctx, w.prefix, options, w.gone != nil /* partial */)
	if err != nil {
		return err
	}
	if err := w.checkPosition(); err != nil {
		return err
	}
	w.source = c.startWatch(w.prefix, w.options, at)
	w.unavailable = at.unavailable
	if merged, is := w.source.(*mergedWatch); is && len(at.unavailable) > 0 {
		polling, stop := context.WithCancel(c.home.ctx)
		w.stopPolling = stop
		go func() {
			c.awaitRecovery(polling, w.prefix, options, at.unavailable)
			merged.parts[0].interrupt()
		}()
	}
	return nil
}

// checkPosition validates the WatchAfter position against the refreshed routing table.
func (w *routedWatch) checkPosition() error {
	all := w.client.router.routes()
	clusters, _ := w.client.watched(w.prefix, all) // startWatch returns the same error
	switch {
	case w.options.after == nil || len(clusters) == 0:
	case w.options.listing:
		w.options.after = nil // the new snapshot will be at least as recent
	case len(clusters) > 1:
		return &Error{Op: "watch", Path: w.prefix, Err: ErrInvalid, Detail: "the watch covers several clusters, " +
			"but a position is only valid in one: start with a listing, or watch a narrower prefix"}
	case !clusters[0].hasPosition(*w.options.after, all.Find(w.prefix)):
		w.noteGap(&CompactedError{Moved: true})
	}
	return nil
}

func (w *routedWatch) stop() {
	if w.stopPolling != nil {
		w.stopPolling()
	}
	if w.source != nil {
		w.source.stop()
		w.source = nil
	}
}

func (w *watch) confirm() uint64 {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	return w.confirmLocked()
}

func (w *watch) gap() *CompactedError {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if !w.admitted && w.after == nil && w.gone == nil {
		return nil
	}
	return new(*cmp.Or(w.gone, &CompactedError{Moved: true}))
}

func (w *watch) awaitsListing() bool {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	return w.listing
}

// interrupt ends the watch as if its paths had moved.
func (w *watch) interrupt() {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.failLocked(errRerouted)
}

// acceptsLocked reports whether the watch can use a subscription that was started with the given
// routing table. The cluster must be serving the paths that the watch expects. A resumed watch skips
// this check, because the node ends the subscription when it replays a move.
func (w *watch) acceptsLocked(table *routes.Table) bool {
	resumes := w.admitted && !w.listing
	return resumes || w.expects == nil || w.expects(table)
}

// startedLocked handles the first frame of a subscription.
func (h *watchHub) startedLocked(s *subscription, m *lockstepv1.WatchStarted) {
	table, err := h.link.cluster.parseTable(m.GetRoutes())
	s.table = table
	for w := range s.watches {
		if err != nil || !w.acceptsLocked(table) {
			w.failLocked(cmp.Or[error](err, errRerouted))
			delete(s.watches, w)
			w.subscription = nil
			continue
		}
		w.admitted = true
	}
	if s.state == subscriptionStarting {
		h.runLocked(s, position(m.GetPosition()))
	}
}

// mergedWatch merges watches on the same prefix across clusters. Each lock belongs to one cluster, so
// per-lock order is preserved.
type mergedWatch struct {
	cluster *Cluster
	parts   []*watchPart
	// changed is signaled when any of the per-cluster watches has a new item. turn is the index in parts
	// of the next watch to poll.
	changed chan struct{}
	turn    int
	// listing accumulates the initial snapshots from all clusters. It is nil if no snapshot is pending.
	listing *Event
	// ready holds the items to yield next.
	ready []watchItem
	// gone is set if any cluster's watch has missed events.
	gone *CompactedError
	// confirmTimer is nil unless WatchConfirm is used.
	confirmTimer    clockwork.Timer
	confirmInterval time.Duration

	mu sync.Mutex
	// rounds holds at most two pending rounds of confirmations, the oldest and the newest. asked is the
	// number of rounds started so far.
	rounds []confirmRound
	asked  uint64
}

// watchPart is the watch on a single cluster within a mergedWatch.
type watchPart struct {
	*watch
	listed bool
	// proof is the last confirmation received from this cluster.
	proof watchProof
}

// confirmRound is a confirmation request that was sent to every watched cluster.
type confirmRound struct {
	proof watchProof
	// numbers holds the request's sequence number on each cluster, in the same order as mergedWatch.parts.
	numbers []uint64
}

func mergeWatches(clusters []*Cluster, o watchOptions, start func(*Cluster, watchOptions) *watch) *mergedWatch {
	m := &mergedWatch{cluster: clusters[0], changed: make(chan struct{}, 1), confirmInterval: o.confirm}
	if o.listing {
		m.listing = &Event{Kind: EventListing}
	}
	if o.confirm > 0 {
		m.confirmTimer = m.cluster.mono().NewTimer(0)
	}
	o.confirm, o.changed = 0, m.changed
	for _, cluster := range clusters {
		m.parts = append(m.parts, &watchPart{watch: start(cluster, o)})
	}
	return m
}

func (m *mergedWatch) next(ctx context.Context) (watchItem, bool) {
	var confirmDue <-chan time.Time
	if m.confirmTimer != nil {
		confirmDue = m.confirmTimer.Chan()
	}
	for ctx.Err() == nil {
		if len(m.ready) > 0 {
			item := m.ready[0]
			m.ready = m.ready[1:]
			if confirmDueAfter(item, confirmDue) {
				m.confirmOrReport()
			}
			return item, true
		}
		if m.advance() {
			continue
		}
		select {
		case <-m.changed:
		case <-confirmDue:
			m.confirmOrReport()
		case <-ctx.Done():
		}
	}
	return watchItem{}, false
}

// advance processes one buffered item from any cluster. It returns false if none is available.
func (m *mergedWatch) advance() bool {
	for range m.parts {
		p := m.parts[m.turn]
		m.turn = (m.turn + 1) % len(m.parts)
		if m.heldBack(p) {
			continue
		}
		if item, found := p.take(); found {
			m.handle(p, item)
			return true
		}
	}
	return false
}

// heldBack reports whether p's events must be delayed until the other clusters have sent their initial
// snapshots.
func (m *mergedWatch) heldBack(p *watchPart) bool { return m.listing != nil && p.listed }

func (m *mergedWatch) handle(p *watchPart, item watchItem) {
	switch gone, lost := errors.AsType[*CompactedError](item.err); {
	case lost: // restart, because the caller needs a snapshot of the whole prefix
		m.gone = gone
		m.ready = append(m.ready, watchItem{err: errRerouted, last: true})
	case item.event.Kind == EventListing:
		m.addListing(p, item.event)
	case item.proof != nil:
		p.proof = *item.proof
		m.finishRounds()
	default:
		item.err = p.hub.link.cluster.annotateError(item.err)
		m.ready = append(m.ready, item)
	}
}

func (m *mergedWatch) addListing(p *watchPart, listing Event) {
	p.listed = true
	m.listing.Locks = append(m.listing.Locks, listing.Locks...)
	if listing.WallTime.After(m.listing.WallTime) {
		m.listing.WallTime = listing.WallTime
	}
	if slices.ContainsFunc(m.parts, func(p *watchPart) bool { return !p.listed }) {
		return
	}
	slices.SortFunc(m.listing.Locks, func(a, b LockInfo) int { return strings.Compare(a.Path, b.Path) })
	m.ready = append(m.ready, watchItem{event: *m.listing})
	m.listing = nil
}

func (m *mergedWatch) confirm() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.confirmLocked()
}

// confirmLocked starts a round of confirmations and returns its sequence number. It never discards the
// oldest pending round, so that rounds still complete when requests are frequent.
func (m *mergedWatch) confirmLocked() uint64 {
	m.asked++
	round := confirmRound{proof: watchProof{Number: m.asked, Sent: m.cluster.now()}}
	for _, p := range m.parts {
		round.numbers = append(round.numbers, p.confirm())
	}
	m.rounds = append(m.rounds[:min(len(m.rounds), 1)], round)
	return m.asked
}

// confirmOrReport starts a round of confirmations. If one is still pending, it instead emits
// EventUnconfirmed for each cluster that has not responded.
func (m *mergedWatch) confirmOrReport() {
	m.confirmTimer.Reset(m.confirmInterval)
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.rounds) == 0 {
		m.confirmLocked()
		return
	}
	for i, p := range m.parts {
		if p.proof.Number < m.rounds[0].numbers[i] && !m.heldBack(p) {
			m.ready = append(m.ready, watchItem{event: Event{Kind: EventUnconfirmed, Cluster: p.hub.link.cluster.Name()}})
		}
	}
}

// finishRounds emits EventConfirmed for each round of confirmations that all clusters have completed.
func (m *mergedWatch) finishRounds() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for ; len(m.rounds) > 0; m.rounds = m.rounds[1:] {
		proof := m.rounds[0].proof
		for i, p := range m.parts {
			if p.proof.Number < m.rounds[0].numbers[i] {
				return
			}
			proof.ACLVersion += p.proof.ACLVersion // versions only increase, so any change alters the sum
		}
		m.ready = append(m.ready, watchItem{event: Event{Kind: EventConfirmed}, proof: &proof})
	}
}

func (m *mergedWatch) gap() *CompactedError {
	gone := m.gone
	for _, p := range m.parts {
		if other := p.gap(); gone == nil || other != nil && other.Restored {
			gone = other
		}
	}
	return gone
}

func (m *mergedWatch) stop() {
	if m.confirmTimer != nil {
		m.confirmTimer.Stop()
	}
	for _, p := range m.parts {
		p.stop()
	}
}
