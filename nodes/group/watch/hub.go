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
	// ring is a ring buffer of the events with sequence numbers in [first, next). It is divided into
	// chunks that are allocated on first use.
	ring        []*[chunkEvents]engine.Event
	first, next uint64
	bytes       int
	// forgotten is the position of the last event dropped from the history. Watches cannot resume from
	// an earlier position.
	forgotten engine.Position
	// head is the position up to which the hub has seen every event.
	head   engine.Position
	clocks replica.Clocks
	// after is indexed by path prefix hash (see marksOf). Each element is one more than the sequence
	// number of the latest event under a prefix with that hash. It is unreliable for sequence numbers
	// below unknown, because restoring a snapshot skips events.
	after   [marks]uint64
	unknown uint64
	// routes is the current routing table, or nil if there is none. rerouted is one more than the
	// sequence number of the last event that changed it.
	routes   *routes.Table
	rerouted uint64
	// changed is closed when an event is added. It is nil when there are no waiters.
	changed chan struct{}
	stats   Stats
	// watches counts the watches of each principal.
	watches map[string]int
	// streams holds the usage of each stream that has watches.
	streams map[*usage]struct{}
	// named holds the streams that have a WatchSet.stream_id.
	named map[streamKey]*namedStream

	// workers limits how many streams can run concurrently, to leave CPU time for requests. A stream
	// holds a worker slot for one time slice, and releases it before waiting or writing.
	workers *fairshare.FairSemaphore
	// scratches holds one buffer per worker slot.
	scratches chan *scratch
	limiter   *workLimiter
}

// Stats holds a Hub's counters.
type Stats struct {
	// Kept is the number of buffered events.
	Kept uint64
	// Bytes is the approximate size of the buffered events.
	Bytes int
	// Watches is the number of open watches.
	Watches int
	// TooSlow counts the watches that were closed because the client fell behind.
	TooSlow uint64
}

var _ replica.Sink = (*Hub)(nil)

// chunkEvents is the number of events per ring buffer allocation.
const chunkEvents = 64

// New returns a Hub for a replica that has applied nothing yet. The caller must subscribe it before
// Raft is opened, so that the log entries replayed after a restart fill the history.
func New(cfg Config) (*Hub, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	turns := max(1, runtime.GOMAXPROCS(0)/2)
	h := &Hub{
		cfg: cfg, ring: make([]*[chunkEvents]engine.Event, min(cfg.Events, cfg.Bytes/eventBytes)/chunkEvents+1),
		watches: make(map[string]int), workers: fairshare.NewFairSemaphore(turns), scratches: make(chan *scratch, turns),
		limiter: newWorkLimiter(), named: make(map[streamKey]*namedStream), streams: make(map[*usage]struct{}),
	}
	for range turns {
		h.scratches <- &scratch{events: make([]engine.Event, 0, readEvents)}
	}
	return h, nil
}

// Applied implements replica.Sink.
func (h *Hub) Applied(_ *engine.Engine, a *replica.Applied) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range a.Outcome.Events {
		e := &a.Outcome.Events[i]
		if i == 0 || e.Time != a.Outcome.Events[i-1].Time {
			h.clocks.Note(e.Time, a.ProposedAt)
		}
		h.add(e)
	}
	h.head = engine.Position{Index: a.Entry.Index}
	if n := len(a.Outcome.Events); n > 0 {
		h.head = a.Outcome.Events[n-1].Position
	}
	h.signal()
}

// Restored implements replica.Sink. It drops the history, because a snapshot does not contain the
// events that led to its state.
func (h *Hub) Restored(e *engine.Engine) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.first < h.next {
		testprobe.Reached(testprobe.WatchHistoryRestored)
	}
	for h.first < h.next {
		h.drop()
	}
	// Skip a sequence number, so that readers waiting for the next event notice the gap.
	h.first++
	h.next = h.first
	h.unknown = h.next
	h.head = endOf(e.Index())
	h.forgotten = h.head
	h.signal()
	h.routes = e.Routes()
}

// endOf returns the position after all events of an entry.
func endOf(index uint64) engine.Position {
	return engine.Position{Index: index, Ordinal: math.MaxUint32}
}

// clock converts a log time to wall-clock time, or returns zero if it is unknown.
func (h *Hub) clock(at engine.LogTime) time.Time {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.clocks.At(at)
}

func (h *Hub) marks() []replica.ClockMark {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.clocks.Marks()
}

func (h *Hub) add(e *engine.Event) {
	size := sizeOf(e)
	for h.first < h.next && (h.next-h.first >= uint64(h.cfg.Events) || h.bytes+size > h.cfg.Bytes) {
		h.drop()
	}
	if c := h.chunk(h.next); h.ring[c] == nil {
		h.ring[c] = new([chunkEvents]engine.Event)
	}
	*h.at(h.next) = *e
	h.next++
	marksOf(e.Path, func(m uint16) { h.after[m] = h.next })
	h.bytes += size
	if e.Routes != nil {
		h.routes, h.rerouted = e.Routes.After, h.next
	}
}

func (h *Hub) drop() {
	oldest := h.at(h.first)
	h.forgotten = oldest.Position
	h.bytes -= sizeOf(oldest)
	*oldest = engine.Event{}
	h.first++
}

func (h *Hub) chunk(number uint64) uint64 { return number / chunkEvents % uint64(len(h.ring)) }

func (h *Hub) at(number uint64) *engine.Event { return &h.ring[h.chunk(number)][number%chunkEvents] }

func sizeOf(e *engine.Event) int {
	return eventBytes + len(e.Path) + len(e.Name) + valueBytes(e.Value) + e.Source.SizeBytes() + routesBytes(e.Routes)
}

func valueBytes(v *engine.Value) int {
	if v == nil {
		return 0
	}
	return valueRecord + len(v.Data)
}

func (h *Hub) signal() {
	if h.changed != nil {
		close(h.changed)
		h.changed = nil
	}
}

// Seek returns the sequence number of the first event after the given position, which may be ahead of
// this node. It returns a *HistoryGoneError if the position is no longer in the history.
func (h *Hub) Seek(after engine.Position) (uint64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if after.Compare(h.forgotten) < 0 {
		testprobe.Reached(testprobe.WatchHistoryGone)
		return 0, &HistoryGoneError{Oldest: h.forgotten}
	}
	kept := int(h.next - h.first)
	n := sort.Search(kept, func(i int) bool {
		return h.at(h.first+uint64(i)).Position.Compare(after) > 0
	})
	if n < kept {
		testprobe.Reached(testprobe.WatchResumedInHistory)
	}
	return h.first + uint64(n), nil
}

// Read copies events into buffer, starting at the given sequence number. It also returns the next
// sequence number to read and the position that the caller has reached, which is Head if there are no
// more events. It returns ErrGap if the events have been dropped.
func (h *Hub) Read(from uint64, buffer []engine.Event) (events []engine.Event, next uint64, through engine.Position, err error) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if from < h.first {
		return nil, 0, engine.Position{}, ErrGap
	}
	events = buffer[:0]
	for next = from; next < h.next && len(events) < cap(buffer); next++ {
		events = append(events, *h.at(next))
	}
	if next == h.next {
		return events, next, h.head, nil
	}
	return events, next, events[len(events)-1].Position, nil
}

// Skip lets a stream skip irrelevant events, even if they have been dropped from the history. prefixes
// holds the hashes of the watched prefixes. If no event at or after from matches them or changes the
// routing table, Skip returns the next sequence number, the head position and true.
func (h *Hub) Skip(from uint64, prefixes []uint16) (next uint64, through engine.Position, nothing bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if from < max(h.unknown, h.rerouted) || slices.ContainsFunc(prefixes, func(m uint16) bool { return h.after[m] > from }) {
		return 0, engine.Position{}, false
	}
	return h.next, h.head, true
}

// Wait returns a channel that is closed when the event with the given sequence number may be
// available. It returns nil if that event has already been added.
func (h *Hub) Wait(next uint64) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if next < h.next {
		return nil
	}
	if h.changed == nil {
		h.changed = make(chan struct{})
	}
	return h.changed
}

// end returns the sequence number that will be assigned to the next event.
func (h *Hub) end() uint64 {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.next
}

// Oldest returns the oldest position from which a watch can resume.
func (h *Hub) Oldest() engine.Position {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.forgotten
}

// Head returns the position up to which this node has seen every event.
func (h *Hub) Head() engine.Position {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.head
}

// Stats returns the current counters.
func (h *Hub) Stats() Stats {
	h.mu.RLock()
	defer h.mu.RUnlock()
	stats := h.stats
	stats.Kept, stats.Bytes = h.next-h.first, h.bytes
	return stats
}

// Measure reports the usage of the watch limits, and of the quotas in acl, which may be nil.
func (h *Hub) Measure(r capacity.Report, acl *authz.ACL) {
	var stream, top capacity.Top
	h.mu.RLock()
	total, watches := h.stats.Watches, maps.Clone(h.watches)
	for u := range h.streams {
		stream = stream.Max(capacity.Principal(u.principal, int64(u.watches)))
	}
	h.mu.RUnlock()
	for principal, n := range watches {
		own := capacity.Principal(principal, int64(n))
		top = top.Max(own)
		r.Observe(capacity.WatchQuota, own, int64(acl.PrincipalQuota(principal).Watches))
	}
	r.Observe(capacity.StreamWatches, stream, int64(h.cfg.Watches))
	fairshare.Observe(r, capacity.Watches, top, int64(total), maxWatches)
}

// usage tracks one stream's watch count. Hub.mu guards watches and released.
type usage struct {
	principal string
	watches   int
	// released is set once the stream is closed or replaced and its watches no longer count toward limits.
	released bool
}

// enter registers a new watch. It returns an error if that would exceed the quota or the
// node's limit. A quota of 0 means unlimited.
func (h *Hub) enter(u *usage, quota uint32, operator func() bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	principal, own := u.principal, h.watches[u.principal]
	switch {
	case quota > 0 && own >= int(quota):
		return fmt.Errorf("%q has reached its quota of watches on this node (%d open): stop a watch or ask an operator to raise the quota",
			principal, own)
	case !fairshare.FitsOperator(int64(own), 1, int64(h.stats.Watches), maxWatches, operator):
		return fmt.Errorf("%q has reached its current limit of %d watches on this node (maximum %d): "+
			"stop unused watches, watch a common prefix, or use another node",
			principal, own, maxWatches)
	}
	h.addLocked(u, 1)
	return nil
}

// leave unregisters a watch.
func (h *Hub) leave(u *usage) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.addLocked(u, -1)
}

// release stops counting a stream's watches toward the limits. It is idempotent.
func (h *Hub) release(u *usage) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.releaseLocked(u)
}

func (h *Hub) releaseLocked(u *usage) {
	h.addLocked(u, -u.watches)
	u.released = true
}

func (h *Hub) addLocked(u *usage, watches int) {
	if u.released {
		return
	}
	u.watches += watches
	if u.watches > 0 {
		h.streams[u] = struct{}{}
	} else {
		delete(h.streams, u)
	}
	h.stats.Watches += watches
	h.watches[u.principal] += watches
	if h.watches[u.principal] == 0 {
		delete(h.watches, u.principal)
	}
}

func (h *Hub) count(f func(*Stats)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f(&h.stats)
}
