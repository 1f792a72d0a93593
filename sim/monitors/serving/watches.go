package serving

import (
	"maps"
	"math"
	"slices"
	"sort"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// A node delivers all earlier events to a watch before it sends an event, a progress report or a confirmation.
var ruleWatchEventsHaveNoGaps = newRule("WatchEventsHaveNoGaps")

type watchStream struct {
	*nodeMonitor
	requestedWatches     map[uint64]*lockstepv1.StartWatch
	activeWatches        map[uint64]*activeWatch
	pendingWatchConfirms []requestArrival
}

type activeWatch struct {
	*lockstepv1.StartWatch
	// deliveredThrough is the log position up to which the node has delivered all matching events.
	deliveredThrough engine.Position
}

func (w *activeWatch) matchesPath(path string) bool {
	return path == w.GetPrefix() || !w.GetExact() && (w.GetPrefix() == "/" || strings.HasPrefix(path, w.GetPrefix()+"/"))
}

func (n *nodeMonitor) newWatchObserver() *streamObserver {
	s := &watchStream{nodeMonitor: n, requestedWatches: map[uint64]*lockstepv1.StartWatch{}, activeWatches: map[uint64]*activeWatch{}}
	return &streamObserver{decodeAndObserve(s.observeRequest), decodeAndObserve(s.observeWatchFrame)}
}

func (s *watchStream) observeRequest(q *lockstepv1.WatchRequest) {
	if start := q.GetStart(); start != nil {
		s.requestedWatches[start.GetWatch()] = start
	}
	if q.GetConfirm() != nil {
		s.pendingWatchConfirms = append(s.pendingWatchConfirms, s.newRequestArrival())
	}
}

func (s *watchStream) observeWatchFrame(f *lockstepv1.WatchFrame) {
	switch w := s.activeWatches[f.GetWatch()]; {
	case f.GetStarted() != nil:
		w = &activeWatch{s.requestedWatches[f.GetWatch()], toEnginePosition(f.GetStarted().GetPosition())}
		if w.GetAfterPosition() != nil {
			w.deliveredThrough = toEnginePosition(w.GetAfterPosition())
		}
		s.activeWatches[f.GetWatch()] = w
	case f.GetEnded() != nil:
		delete(s.activeWatches, f.GetWatch())
	case f.GetEvents() != nil && w != nil:
		for _, e := range f.GetEvents().GetEvents() {
			pos := toEnginePosition(e.GetPosition())
			s.require(ruleWatchEventsHaveNoGaps, pos.Compare(w.deliveredThrough) > 0,
				"%s sent the event at %v to a watch at %v", s.name, pos, w.deliveredThrough)
			s.advanceWatch(w, pos, true /* wasSent */)
		}
		s.advanceWatch(w, toEnginePosition(f.GetEvents().GetThroughPosition()), false /* wasSent */)
	case f.GetConfirmed() != nil, f.GetUnconfirmed() != nil:
		if !s.require(ruleOneResponsePerRequest, len(s.pendingWatchConfirms) > 0, "%s responded twice to a confirmation request", s.name) {
			return
		}
		if f.GetConfirmed() != nil {
			s.checkWatchConfirmation(s.pendingWatchConfirms[0])
		}
		s.pendingWatchConfirms = s.pendingWatchConfirms[1:]
	}
}

// advanceWatch checks that a watch skipped no events up to a position. wasSent is true if the event at
// that position was delivered. Watches filtered by ACLs are left to the watches and permissions
// oracles.
func (s *watchStream) advanceWatch(w *activeWatch, to engine.Position, wasSent bool) {
	events := s.log.watchEvents
	i := sort.Search(len(events), func(i int) bool { return events[i].position.Compare(w.deliveredThrough) > 0 })
	for ; i < len(events) && events[i].position.Compare(to) <= 0 && !s.log.mayHideEvents; i++ {
		if c := &events[i]; w.matchesPath(c.path) {
			s.require(ruleWatchEventsHaveNoGaps, wasSent && c.position == to,
				"%s advanced a watch on %s to %v, skipping the event at %v", s.name, w.GetPrefix(), to, c.position)
		}
	}
	w.deliveredThrough = maxPosition(w.deliveredThrough, to)
}

func (s *watchStream) checkWatchConfirmation(a requestArrival) {
	hasReadIndex := s.isLeaderConfirmedSince(a.arrivedAt) ||
		slices.ContainsFunc(s.readIndexes, func(r readIndexResult) bool { return r.requestedAt >= a.arrivedAt })
	s.require(ruleReadsReflectReadIndex, hasReadIndex, "%s confirmed watches without a read index since the request arrived", s.name)
	for _, id := range slices.Sorted(maps.Keys(s.activeWatches)) {
		s.advanceWatch(s.activeWatches[id], engine.Position{Index: a.commitIndex, Ordinal: math.MaxUint32}, false /* wasSent */)
	}
}
