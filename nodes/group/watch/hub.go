package watch

import (
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"sort"
	"sync"
	"time"

	"lockstep/api/capacity"
	"lockstep/api/routes"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/internal/testprobe"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/replica"
)

// Hub buffers the node's most recent events and assigns each one a sequence number. Sequence numbers are local
// to the process, whereas log positions remain valid across restarts. A Hub is safe for concurrent use.
type Hub struct {
	cfg Config

	mu sync.RWMutex
	// ring is a ring buffer of the events with sequence numbers in [firstSeq, nextSeq). It is divided into
	// chunks that are allocated on first use.
	ring              []*[eventsPerChunk]engine.Event
	firstSeq, nextSeq uint64
	historyBytes      int
	// lastDroppedPosition is the position of the last event dropped from the history. Watches cannot resume from
	// an earlier position.
	lastDroppedPosition engine.Position
	// headPosition is the position up to which the hub has seen every event.
	headPosition engine.Position
	wallClockMap replica.WallClockMap
	// endSeqByPrefixBucket is indexed by path prefix hash (see forEachPrefixBucket). Each element
	// is one more than the sequence number of the latest event under a prefix with that hash. It is
	// unreliable for sequence numbers below prefixBucketsStartSeq, because restoring a snapshot
	// skips events.
	endSeqByPrefixBucket  [prefixBucketCount]uint64
	prefixBucketsStartSeq uint64
	// routes is the current routing table, or nil if there is none. seqAfterLastRouteChange is one more than the
	// sequence number of the last event that changed it.
	routes                  *routes.Table
	seqAfterLastRouteChange uint64
	// changedCh is closed when an event is added. It is nil when there are no waiters.
	changedCh          chan struct{}
	stats              Stats
	watchesByPrincipal map[string]int
	watchCounters      map[*streamWatchCounter]struct{}
	namedStreams       map[streamKey]*namedStream

	// workerSlots limits how many streams can run concurrently, to leave CPU time for requests. A stream
	// holds a worker slot for one time slice, and releases it before waiting or writing.
	workerSlots *fairshare.FairSemaphore
	// scratchPool holds one buffer per worker slot.
	scratchPool chan *scratchBuffers
	cpuLimiter  *cpuLimiter
}

// Stats holds a Hub's counters.
type Stats struct {
	// BufferedEvents is the number of buffered events.
	BufferedEvents uint64
	// BufferedBytes is the approximate size of the buffered events.
	BufferedBytes int
	// OpenWatches is the number of open watches.
	OpenWatches int
	// SlowWatchesClosed counts the watches that were closed because the client fell behind.
	SlowWatchesClosed uint64
}

var _ replica.ApplySink = (*Hub)(nil)

const eventsPerChunk = 64

// New returns a Hub for a replica that has applied nothing yet. The caller must subscribe it before
// Raft is opened, so that the log entries replayed after a restart fill the history.
func New(cfg Config) (*Hub, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	workers := max(1, runtime.GOMAXPROCS(0)/2)
	h := &Hub{
		cfg: cfg, ring: make([]*[eventsPerChunk]engine.Event, min(cfg.MaxHistoryEvents, cfg.MaxHistoryBytes/eventOverheadBytes)/eventsPerChunk+1),
		watchesByPrincipal: make(map[string]int), workerSlots: fairshare.NewFairSemaphore(workers),
		scratchPool: make(chan *scratchBuffers, workers),
		cpuLimiter:  newCPULimiter(), namedStreams: make(map[streamKey]*namedStream), watchCounters: make(map[*streamWatchCounter]struct{}),
	}
	for range workers {
		h.scratchPool <- &scratchBuffers{events: make([]engine.Event, 0, eventsPerRead)}
	}
	return h, nil
}

// OnApply implements replica.ApplySink.
func (h *Hub) OnApply(_ *engine.Engine, a *replica.AppliedEntry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range a.Outcome.Events {
		e := &a.Outcome.Events[i]
		if i == 0 || e.Time != a.Outcome.Events[i-1].Time {
			h.wallClockMap.Record(e.Time, a.ProposedAt)
		}
		h.appendEvent(e)
	}
	h.headPosition = engine.Position{Index: a.Entry.Index}
	if n := len(a.Outcome.Events); n > 0 {
		h.headPosition = a.Outcome.Events[n-1].Position
	}
	h.wakeWaiters()
}

// OnRestore implements replica.ApplySink. It drops the history, because a snapshot does not contain the
// events that led to its state.
func (h *Hub) OnRestore(e *engine.Engine) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.firstSeq < h.nextSeq {
		testprobe.Reached(testprobe.WatchHistoryClearedBySnapshot)
	}
	for h.firstSeq < h.nextSeq {
		h.dropOldestEvent()
	}
	// Skip a sequence number, so that readers waiting for the next event notice the gap.
	h.firstSeq++
	h.nextSeq = h.firstSeq
	h.prefixBucketsStartSeq = h.nextSeq
	h.headPosition = entryEndPosition(e.Index())
	h.lastDroppedPosition = h.headPosition
	h.wakeWaiters()
	h.routes = e.Routes()
}

func entryEndPosition(index uint64) engine.Position {
	return engine.Position{Index: index, Ordinal: math.MaxUint32}
}

// wallTimeAt converts a log time to wall-clock time, or returns zero if it is unknown.
func (h *Hub) wallTimeAt(at engine.LogTime) time.Time {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.wallClockMap.WallTimeAt(at)
}

func (h *Hub) clockMarks() []replica.ClockMark {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.wallClockMap.Marks()
}

func (h *Hub) appendEvent(e *engine.Event) {
	size := eventSize(e)
	for h.firstSeq < h.nextSeq && (h.nextSeq-h.firstSeq >= uint64(h.cfg.MaxHistoryEvents) || h.historyBytes+size > h.cfg.MaxHistoryBytes) {
		h.dropOldestEvent()
	}
	if c := h.chunkIndex(h.nextSeq); h.ring[c] == nil {
		h.ring[c] = new([eventsPerChunk]engine.Event)
	}
	*h.eventAt(h.nextSeq) = *e
	h.nextSeq++
	forEachPrefixBucket(e.Path, func(m uint16) { h.endSeqByPrefixBucket[m] = h.nextSeq })
	h.historyBytes += size
	if e.Routes != nil {
		h.routes, h.seqAfterLastRouteChange = e.Routes.After, h.nextSeq
	}
}

func (h *Hub) dropOldestEvent() {
	oldest := h.eventAt(h.firstSeq)
	h.lastDroppedPosition = oldest.Position
	h.historyBytes -= eventSize(oldest)
	*oldest = engine.Event{}
	h.firstSeq++
}

func (h *Hub) chunkIndex(seq uint64) uint64 { return seq / eventsPerChunk % uint64(len(h.ring)) }

func (h *Hub) eventAt(seq uint64) *engine.Event {
	return &h.ring[h.chunkIndex(seq)][seq%eventsPerChunk]
}

func eventSize(e *engine.Event) int {
	return eventOverheadBytes + len(e.Path) + len(e.Name) + valueSize(e.Value) + e.Source.SizeBytes() + routeChangeSize(e.Routes)
}

func valueSize(v *engine.Value) int {
	if v == nil {
		return 0
	}
	return valueOverheadBytes + len(v.Data)
}

func (h *Hub) wakeWaiters() {
	if h.changedCh != nil {
		close(h.changedCh)
		h.changedCh = nil
	}
}

// Seek returns the sequence number of the first event after the given position.
// It returns a *HistoryGoneError if the position is no longer in the history.
func (h *Hub) Seek(after engine.Position) (uint64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if after.Compare(h.lastDroppedPosition) < 0 {
		testprobe.Reached(testprobe.WatchPositionCompacted)
		return 0, &HistoryGoneError{OldestPosition: h.lastDroppedPosition}
	}
	kept := int(h.nextSeq - h.firstSeq)
	n := sort.Search(kept, func(i int) bool {
		return h.eventAt(h.firstSeq+uint64(i)).Position.Compare(after) > 0
	})
	if n < kept {
		testprobe.Reached(testprobe.WatchResumedFromHistory)
	}
	return h.firstSeq + uint64(n), nil
}

// ReadEvents copies events into buffer, starting at the given sequence number. It also returns the next
// sequence number to read and the position that the caller has reached, which is HeadPosition if there are no
// more events. It returns ErrEventsDropped if the events have been dropped.
func (h *Hub) ReadEvents(from uint64, buffer []engine.Event) (events []engine.Event, next uint64, through engine.Position, err error) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if from < h.firstSeq {
		return nil, 0, engine.Position{}, ErrEventsDropped
	}
	events = buffer[:0]
	for next = from; next < h.nextSeq && len(events) < cap(buffer); next++ {
		events = append(events, *h.eventAt(next))
	}
	if next == h.nextSeq {
		return events, next, h.headPosition, nil
	}
	return events, next, events[len(events)-1].Position, nil
}

// SkipUnmatchedEvents lets a stream skip irrelevant events, even if they have been dropped from the
// history. prefixes holds the hashes of the watched prefixes. If no event at or after from matches
// them or changes the routing table, it returns the next sequence number, the head position and
// true.
func (h *Hub) SkipUnmatchedEvents(from uint64, prefixes []uint16) (next uint64, through engine.Position, ok bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if from < max(h.prefixBucketsStartSeq, h.seqAfterLastRouteChange) ||
		slices.ContainsFunc(prefixes, func(m uint16) bool { return h.endSeqByPrefixBucket[m] > from }) {
		return 0, engine.Position{}, false
	}
	return h.nextSeq, h.headPosition, true
}

// NotifyOnEvent returns a channel that is closed when the event with the given sequence number may be
// available. It returns nil if that event has already been added.
func (h *Hub) NotifyOnEvent(next uint64) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if next < h.nextSeq {
		return nil
	}
	if h.changedCh == nil {
		h.changedCh = make(chan struct{})
	}
	return h.changedCh
}

func (h *Hub) nextEventSeq() uint64 {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.nextSeq
}

// OldestPosition returns the oldest position from which a watch can resume.
func (h *Hub) OldestPosition() engine.Position {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.lastDroppedPosition
}

// HeadPosition returns the position up to which this node has seen every event.
func (h *Hub) HeadPosition() engine.Position {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.headPosition
}

// Stats returns the current counters.
func (h *Hub) Stats() Stats {
	h.mu.RLock()
	defer h.mu.RUnlock()
	stats := h.stats
	stats.BufferedEvents, stats.BufferedBytes = h.nextSeq-h.firstSeq, h.historyBytes
	return stats
}

// MeasureCapacity reports the usage of the watch limits, and of the quotas in acl, which may be nil.
func (h *Hub) MeasureCapacity(r capacity.UsageReport, acl *authz.ACL) {
	var stream, top capacity.TopConsumer
	h.mu.RLock()
	total, watches := h.stats.OpenWatches, maps.Clone(h.watchesByPrincipal)
	for u := range h.watchCounters {
		stream = stream.Max(capacity.PrincipalConsumer(u.principal, int64(u.watchCount)))
	}
	h.mu.RUnlock()
	for principal, n := range watches {
		own := capacity.PrincipalConsumer(principal, int64(n))
		top = top.Max(own)
		r.Observe(capacity.WatchQuota, own, int64(acl.PrincipalQuota(principal).Watches))
	}
	r.Observe(capacity.WatchesPerStream, stream, int64(h.cfg.MaxStreamWatches))
	fairshare.ReportUsage(r, capacity.Watches, top, int64(total), maxWatchesPerPrincipal)
}

// streamWatchCounter tracks one stream's watch count. Hub.mu guards watchCount and isReleased.
type streamWatchCounter struct {
	principal  string
	watchCount int
	// isReleased is set once the stream is closed or replaced and its watches no longer count toward limits.
	isReleased bool
}

// registerWatch registers a new watch. It returns an error if that would exceed the quota or the
// node's limit. A quota of 0 means unlimited.
func (h *Hub) registerWatch(u *streamWatchCounter, quota uint32, operator func() bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	principal, own := u.principal, h.watchesByPrincipal[u.principal]
	switch {
	case quota > 0 && own >= int(quota):
		return fmt.Errorf("%q has reached its quota of watches on this node (%d open): stop a watch or ask an operator to raise the quota",
			principal, own)
	case !fairshare.CanAllocateWithReserve(int64(own), 1, int64(h.stats.OpenWatches), maxWatchesPerPrincipal, operator):
		return fmt.Errorf("%q has reached its current limit of %d watches on this node (maximum %d): "+
			"stop unused watches, watch a common prefix, or use another node",
			principal, own, maxWatchesPerPrincipal)
	}
	h.addWatchCountLocked(u, 1)
	return nil
}

func (h *Hub) unregisterWatch(u *streamWatchCounter) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.addWatchCountLocked(u, -1)
}

// releaseWatchCount stops counting a stream's watches toward the limits. It is idempotent.
func (h *Hub) releaseWatchCount(u *streamWatchCounter) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.releaseWatchCountLocked(u)
}

func (h *Hub) releaseWatchCountLocked(u *streamWatchCounter) {
	h.addWatchCountLocked(u, -u.watchCount)
	u.isReleased = true
}

func (h *Hub) addWatchCountLocked(u *streamWatchCounter, watches int) {
	if u.isReleased {
		return
	}
	u.watchCount += watches
	if u.watchCount > 0 {
		h.watchCounters[u] = struct{}{}
	} else {
		delete(h.watchCounters, u)
	}
	h.stats.OpenWatches += watches
	h.watchesByPrincipal[u.principal] += watches
	if h.watchesByPrincipal[u.principal] == 0 {
		delete(h.watchesByPrincipal, u.principal)
	}
}

func (h *Hub) updateStats(f func(*Stats)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f(&h.stats)
}
