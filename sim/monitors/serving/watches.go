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
var watchesHaveNoGap = newRule("WatchesHaveNoGap")

// watchStream is the server side of a watch stream.
type watchStream struct {
	*node
	requested map[uint64]*lockstepv1.StartWatch
	running   map[uint64]*watch
	// confirms holds the pending confirmation requests.
	confirms []arrival
}

type watch struct {
	*lockstepv1.StartWatch
	// through is the log position up to which the node has delivered all matching events.
	through engine.Position
}

func (w *watch) covers(path string) bool {
	return path == w.GetPrefix() || !w.GetExact() && (w.GetPrefix() == "/" || strings.HasPrefix(path, w.GetPrefix()+"/"))
}

func (n *node) servingWatches() *decoder {
	s := &watchStream{node: n, requested: map[uint64]*lockstepv1.StartWatch{}, running: map[uint64]*watch{}}
	return &decoder{decoding(s.request), decoding(s.reply)}
}

func (s *watchStream) request(q *lockstepv1.WatchRequest) {
	if start := q.GetStart(); start != nil {
		s.requested[start.GetWatch()] = start
	}
	if q.GetConfirm() != nil {
		s.confirms = append(s.confirms, s.arrival())
	}
}

func (s *watchStream) reply(f *lockstepv1.WatchFrame) {
	switch w := s.running[f.GetWatch()]; {
	case f.GetStarted() != nil:
		w = &watch{s.requested[f.GetWatch()], position(f.GetStarted().GetPosition())}
		if w.GetAfterPosition() != nil {
			w.through = position(w.GetAfterPosition())
		}
		s.running[f.GetWatch()] = w
	case f.GetEnded() != nil:
		delete(s.running, f.GetWatch())
	case f.GetEvents() != nil && w != nil:
		for _, e := range f.GetEvents().GetEvents() {
			at := position(e.GetPosition())
			s.require(watchesHaveNoGap, at.Compare(w.through) > 0, "%s sent the event at %v to a watch at %v", s.name, at, w.through)
			s.advance(w, at, true /* sent */)
		}
		s.advance(w, position(f.GetEvents().GetThroughPosition()), false /* sent */)
	case f.GetConfirmed() != nil, f.GetUnconfirmed() != nil:
		if !s.require(oneResponse, len(s.confirms) > 0, "%s responded twice to a confirmation request", s.name) {
			return
		}
		if f.GetConfirmed() != nil {
			s.checkConfirmed(s.confirms[0])
		}
		s.confirms = s.confirms[1:]
	}
}

// advance checks that a watch skipped no events up to a position. sent is true if the event at that
// position was delivered. Watches filtered by ACLs are left to the watches and permissions oracles.
func (s *watchStream) advance(w *watch, to engine.Position, sent bool) {
	changes := s.log.changes
	i := sort.Search(len(changes), func(i int) bool { return changes[i].at.Compare(w.through) > 0 })
	for ; i < len(changes) && changes[i].at.Compare(to) <= 0 && !s.log.restricted; i++ {
		if c := &changes[i]; w.covers(c.path) {
			s.require(watchesHaveNoGap, sent && c.at == to,
				"%s advanced a watch on %s to %v, skipping the event at %v", s.name, w.GetPrefix(), to, c.at)
		}
	}
	w.through = later(w.through, to)
}

func (s *watchStream) checkConfirmed(a arrival) {
	proved := s.ledSince(a.at) || slices.ContainsFunc(s.readIndexes, func(r readIndex) bool { return r.asked >= a.at })
	s.require(readsFitTheirIndex, proved, "%s confirmed watches without a read index since the request arrived", s.name)
	for _, id := range slices.Sorted(maps.Keys(s.running)) {
		s.advance(s.running[id], engine.Position{Index: a.committed, Ordinal: math.MaxUint32}, false /* sent */)
	}
}
