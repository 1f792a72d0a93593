package attempts

import (
	"container/list"
	"slices"
	"strings"
	"sync"
	"time"

	"lockstep/engine"
	"lockstep/engine/mode"
	"lockstep/nodes/fairshare"
)

const (
	// window is how long a path stays in the table after its last rejection. Reported counts are the sum
	// of the current and previous windows.
	window = 2 * time.Minute
	// maxPause replaces window as the retention time if the lock has not been granted since the last
	// rejection. It is long enough to track a job that retries hourly.
	maxPause = 65 * time.Minute
	// patience determines when a client is considered to have stopped polling. This happens if it makes
	// no attempt for twice its longest retry interval plus patience.
	patience = 10 * time.Second
	// maxPaths is the number of paths tracked per principal. The total limit is twice that.
	maxPaths = 4096
)

// Counts describes the recent attempts for one lock.
type Counts struct {
	Granted, Rejected uint64
	// RejectedSince is the log time at which the current streak of failures began. It is 0 after a grant
	// or once polling stops.
	RejectedSince engine.LogTime
}

// Table tracks paths with recent rejections. The zero value is ready to use, and it is safe for concurrent use.
type Table struct {
	mu   sync.Mutex
	rows map[string]*row
	// added holds an LRU list of rows for each principal. A row is charged to the principal whose
	// rejected attempt created it.
	added map[string]*list.List
	// swept is when old rows were last deleted.
	swept engine.LogTime
}

type row struct {
	// poller holds the last rejected request. A grant resets its Since field to 0.
	poller engine.Poller
	// last is the time of the last rejection.
	last engine.LogTime
	// pause is the longest time between two rejections since poller.Since.
	pause time.Duration
	// began is the start of the current window.
	began             engine.LogTime
	current, previous tally

	principal string
	element   *list.Element
}

// tally holds the counts for one window.
type tally struct{ granted, rejected uint64 }

// advance rolls the counts over to a new window if the current window has ended.
func (r *row) advance(now engine.LogTime) {
	switch passed := now.Sub(r.began); {
	case passed >= 2*window:
		r.previous, r.current = tally{}, tally{}
		r.began = now
	case passed >= window:
		r.previous, r.current = r.current, tally{}
		r.began += engine.LogTime(window)
	}
}

func (r *row) expired(now engine.LogTime) bool {
	if r.poller.RejectedSince != 0 {
		return now.Sub(r.last) >= maxPause
	}
	return now.Sub(r.last) >= window
}

func (r *row) counts(now engine.LogTime) Counts {
	c := Counts{Granted: r.current.granted + r.previous.granted, Rejected: r.current.rejected + r.previous.rejected}
	if now.Sub(r.last) <= patience+2*r.pause {
		c.RejectedSince = r.poller.RejectedSince
	}
	if r.expired(now) || c.RejectedSince == 0 && now.Sub(r.last) >= window {
		return Counts{}
	}
	return c
}

// grant counts a grant. It only resets the failure streak if the grant is at least as strong as the
// rejected request.
func (r *row) grant(ev *engine.Event) {
	r.advance(ev.Time)
	r.current.granted++
	weaker := ev.Mode != r.poller.Mode && !mode.Covers(ev.Mode, r.poller.Mode)
	fewer := ev.Mode == r.poller.Mode && ev.Permits < r.poller.Permits
	if !weaker && !fewer {
		r.poller.RejectedSince, r.pause = 0, 0
	}
}

// Reject counts a rejection. If the principal's share of the table is full, its least recently used
// path is evicted.
func (t *Table) Reject(principal string, want engine.LockRequest, now engine.LogTime) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.find(want.Path, now)
	if r == nil {
		r = t.add(principal, want.Path, now)
	}
	if r == nil {
		return
	}
	r.advance(now)
	r.current.rejected++
	if r.poller.RejectedSince == 0 {
		r.poller.RejectedSince = max(now, 1)
	} else {
		r.pause = max(r.pause, now.Sub(r.last))
	}
	want.Path = r.poller.Path
	r.poller.LockRequest = want
	r.last = max(r.last, now)
	t.added[r.principal].MoveToBack(r.element)
}

// Follow counts the grants in a log entry's events. A leader change clears the table.
func (t *Table) Follow(events []engine.Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := 0; i < len(events) && len(t.rows) > 0; i++ {
		ev := &events[i]
		t.sweep(ev.Time)
		if ev.Kind == engine.EventLeadershipBegan {
			t.rows, t.added = nil, nil
		}
		if ev.Kind != engine.EventGranted && ev.Kind != engine.EventConverted {
			continue
		}
		if r := t.find(ev.Path, ev.Time); r != nil {
			r.grant(ev)
		}
	}
}

// Of returns the counts for a path, or zero counts if it has no recent rejections.
func (t *Table) Of(path string, now engine.LogTime) Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.find(path, now); r != nil {
		return r.counts(now)
	}
	return Counts{}
}

// All returns the counts of all paths with recent rejections.
func (t *Table) All(now engine.LogTime) map[string]Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[string]Counts, len(t.rows))
	for path, r := range t.rows {
		if c := r.counts(now); c != (Counts{}) {
			all[path] = c
		}
	}
	return all
}

// Pollers returns the requests that are still being retried without success, sorted by path.
func (t *Table) Pollers(now engine.LogTime) (all []engine.Poller) {
	t.mu.Lock()
	for _, r := range t.rows {
		if r.counts(now).RejectedSince != 0 {
			all = append(all, r.poller)
		}
	}
	t.mu.Unlock() // sort without blocking the apply loop
	slices.SortFunc(all, func(a, b engine.Poller) int { return strings.Compare(a.Path, b.Path) })
	return all
}

func (t *Table) find(path string, now engine.LogTime) *row {
	r := t.rows[path]
	if r != nil && r.expired(now) {
		t.remove(r)
		return nil
	}
	return r
}

// add returns a new row, or nil if the table is full.
func (t *Table) add(principal, path string, now engine.LogTime) *row {
	if t.rows == nil {
		t.rows, t.added = map[string]*row{}, map[string]*list.List{}
	}
	t.sweep(now)
	own := t.added[principal]
	if own == nil {
		own = list.New()
	}
	if !fairshare.Fits(int64(own.Len()), 1, int64(len(t.rows)), maxPaths) {
		if own.Len() == 0 {
			return nil
		}
		t.remove(own.Front().Value.(*row))
	}
	r := &row{began: now, last: now, principal: strings.Clone(principal)}
	r.poller.Path = strings.Clone(path) // avoid retaining the log entry that backs the string
	r.element = own.PushBack(r)
	t.rows[r.poller.Path], t.added[r.principal] = r, own
	return r
}

func (t *Table) remove(r *row) {
	delete(t.rows, r.poller.Path)
	own := t.added[r.principal]
	own.Remove(r.element)
	if own.Len() == 0 {
		delete(t.added, r.principal)
	}
}

// sweep periodically deletes expired rows.
func (t *Table) sweep(now engine.LogTime) {
	if now.Sub(t.swept) < patience {
		return
	}
	t.swept = now
	for _, r := range t.rows {
		if r.expired(now) {
			t.remove(r)
		}
	}
}
