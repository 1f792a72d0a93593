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
	// countWindowDuration is how long a path stays in the table after its last rejection. Reported counts are the sum
	// of the current and previous windows.
	countWindowDuration = 2 * time.Minute
	// polledPathRetention replaces countWindowDuration as the retention time if the lock has not been
	// granted since the last rejection. It is long enough to track a job that retries hourly.
	polledPathRetention = 65 * time.Minute
	// pollingGracePeriod determines when a client is considered to have stopped polling. This happens
	// if it makes no attempt for twice its longest retry interval plus pollingGracePeriod.
	pollingGracePeriod = 10 * time.Second
	// The total number of tracked paths is limited to twice maxPathsPerPrincipal.
	maxPathsPerPrincipal = 4096
)

// TryLockCounts describes the recent attempts for one lock.
type TryLockCounts struct {
	Granted, Rejected uint64
	// RejectionStreakStart is the log time at which the current streak of failures began. It is 0 after a grant
	// or once polling stops.
	RejectionStreakStart engine.LogTime
}

// TryLockTracker tracks paths with recent rejections. The zero value is ready to use, and it is safe for concurrent use.
type TryLockTracker struct {
	mu          sync.Mutex
	statsByPath map[string]*pathStats
	// lruByPrincipal charges each path to the principal whose rejected attempt created its entry.
	lruByPrincipal map[string]*list.List
	lastSweepAt    engine.LogTime
}

type pathStats struct {
	// lastRejectedRequest holds the last rejected request. A grant resets its RejectedSince field to 0.
	lastRejectedRequest engine.PolledLock
	lastRejectedAt      engine.LogTime
	// maxRetryInterval is the longest time between two rejections since lastRejectedRequest.RejectedSince.
	maxRetryInterval              time.Duration
	windowStart                   engine.LogTime
	currentWindow, previousWindow windowCounts

	principal  string
	lruElement *list.Element
}

type windowCounts struct{ granted, rejected uint64 }

func (s *pathStats) advanceWindow(now engine.LogTime) {
	switch elapsed := now.Sub(s.windowStart); {
	case elapsed >= 2*countWindowDuration:
		s.previousWindow, s.currentWindow = windowCounts{}, windowCounts{}
		s.windowStart = now
	case elapsed >= countWindowDuration:
		s.previousWindow, s.currentWindow = s.currentWindow, windowCounts{}
		s.windowStart += engine.LogTime(countWindowDuration)
	}
}

func (s *pathStats) isExpired(now engine.LogTime) bool {
	if s.lastRejectedRequest.RejectedSince != 0 {
		return now.Sub(s.lastRejectedAt) >= polledPathRetention
	}
	return now.Sub(s.lastRejectedAt) >= countWindowDuration
}

func (s *pathStats) recentCounts(now engine.LogTime) TryLockCounts {
	c := TryLockCounts{
		Granted: s.currentWindow.granted + s.previousWindow.granted, Rejected: s.currentWindow.rejected + s.previousWindow.rejected,
	}
	if now.Sub(s.lastRejectedAt) <= pollingGracePeriod+2*s.maxRetryInterval {
		c.RejectionStreakStart = s.lastRejectedRequest.RejectedSince
	}
	if s.isExpired(now) || c.RejectionStreakStart == 0 && now.Sub(s.lastRejectedAt) >= countWindowDuration {
		return TryLockCounts{}
	}
	return c
}

// recordGrant counts a grant. It only resets the failure streak if the grant is at least as strong as the
// rejected request.
func (s *pathStats) recordGrant(ev *engine.Event) {
	s.advanceWindow(ev.Time)
	s.currentWindow.granted++
	weaker := ev.Mode != s.lastRejectedRequest.Mode && !mode.Covers(ev.Mode, s.lastRejectedRequest.Mode)
	fewer := ev.Mode == s.lastRejectedRequest.Mode && ev.Permits < s.lastRejectedRequest.Permits
	if !weaker && !fewer {
		s.lastRejectedRequest.RejectedSince, s.maxRetryInterval = 0, 0
	}
}

// RecordRejection counts a rejection. If the principal's share of the table is full, its least recently used
// path is evicted.
func (t *TryLockTracker) RecordRejection(principal string, request engine.LockRequest, now engine.LogTime) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.findUnexpired(request.Path, now)
	if r == nil {
		r = t.addPath(principal, request.Path, now)
	}
	if r == nil {
		return
	}
	r.advanceWindow(now)
	r.currentWindow.rejected++
	if r.lastRejectedRequest.RejectedSince == 0 {
		r.lastRejectedRequest.RejectedSince = max(now, 1)
	} else {
		r.maxRetryInterval = max(r.maxRetryInterval, now.Sub(r.lastRejectedAt))
	}
	request.Path = r.lastRejectedRequest.Path
	r.lastRejectedRequest.LockRequest = request
	r.lastRejectedAt = max(r.lastRejectedAt, now)
	t.lruByPrincipal[r.principal].MoveToBack(r.lruElement)
}

// RecordEvents counts the grants in a log entry's events. A leader change clears the table.
func (t *TryLockTracker) RecordEvents(events []engine.Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := 0; i < len(events) && len(t.statsByPath) > 0; i++ {
		ev := &events[i]
		t.sweepExpired(ev.Time)
		if ev.Kind == engine.EventLeadershipBegan {
			t.statsByPath, t.lruByPrincipal = nil, nil
		}
		if ev.Kind != engine.EventGranted && ev.Kind != engine.EventConverted {
			continue
		}
		if r := t.findUnexpired(ev.Path, ev.Time); r != nil {
			r.recordGrant(ev)
		}
	}
}

// PathCounts returns the counts for a path, or zero counts if it has no recent rejections.
func (t *TryLockTracker) PathCounts(path string, now engine.LogTime) TryLockCounts {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.findUnexpired(path, now); r != nil {
		return r.recentCounts(now)
	}
	return TryLockCounts{}
}

// AllCounts returns the counts of all paths with recent rejections.
func (t *TryLockTracker) AllCounts(now engine.LogTime) map[string]TryLockCounts {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[string]TryLockCounts, len(t.statsByPath))
	for path, r := range t.statsByPath {
		if c := r.recentCounts(now); c != (TryLockCounts{}) {
			all[path] = c
		}
	}
	return all
}

// ActivePollers returns the requests that are still being retried without success, sorted by path.
func (t *TryLockTracker) ActivePollers(now engine.LogTime) (all []engine.PolledLock) {
	t.mu.Lock()
	for _, r := range t.statsByPath {
		if r.recentCounts(now).RejectionStreakStart != 0 {
			all = append(all, r.lastRejectedRequest)
		}
	}
	t.mu.Unlock() // sort without blocking the apply loop
	slices.SortFunc(all, func(a, b engine.PolledLock) int { return strings.Compare(a.Path, b.Path) })
	return all
}

func (t *TryLockTracker) findUnexpired(path string, now engine.LogTime) *pathStats {
	r := t.statsByPath[path]
	if r != nil && r.isExpired(now) {
		t.remove(r)
		return nil
	}
	return r
}

// addPath returns a new entry, or nil if the table is full.
func (t *TryLockTracker) addPath(principal, path string, now engine.LogTime) *pathStats {
	if t.statsByPath == nil {
		t.statsByPath, t.lruByPrincipal = map[string]*pathStats{}, map[string]*list.List{}
	}
	t.sweepExpired(now)
	own := t.lruByPrincipal[principal]
	if own == nil {
		own = list.New()
	}
	if !fairshare.CanAllocate(int64(own.Len()), 1, int64(len(t.statsByPath)), maxPathsPerPrincipal) {
		if own.Len() == 0 {
			return nil
		}
		t.remove(own.Front().Value.(*pathStats))
	}
	r := &pathStats{windowStart: now, lastRejectedAt: now, principal: strings.Clone(principal)}
	r.lastRejectedRequest.Path = strings.Clone(path) // avoid retaining the log entry that backs the string
	r.lruElement = own.PushBack(r)
	t.statsByPath[r.lastRejectedRequest.Path], t.lruByPrincipal[r.principal] = r, own
	return r
}

func (t *TryLockTracker) remove(r *pathStats) {
	delete(t.statsByPath, r.lastRejectedRequest.Path)
	own := t.lruByPrincipal[r.principal]
	own.Remove(r.lruElement)
	if own.Len() == 0 {
		delete(t.lruByPrincipal, r.principal)
	}
}

// sweepExpired periodically deletes expired entries.
func (t *TryLockTracker) sweepExpired(now engine.LogTime) {
	if now.Sub(t.lastSweepAt) < pollingGracePeriod {
		return
	}
	t.lastSweepAt = now
	for _, r := range t.statsByPath {
		if r.isExpired(now) {
			t.remove(r)
		}
	}
}
