package serving

import (
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
)

var (
	// While a session is bound, its stream delivers all events, responses and state snapshots in log order.
	ruleSessionEventsHaveNoGaps = newRule("SessionEventsHaveNoGaps")
	// A session state snapshot includes every response that the client has not yet acknowledged.
	ruleUnackedResponsesAreRetained = newRule("UnackedResponsesAreRetained")
)

type sessionFeed struct {
	sessionID      uint64
	sessionHistory *sessionHistory
	// nextItemIndex is the first unsent item. lastSentLogIndex is the log index of the last item sent.
	nextItemIndex    int
	lastSentLogIndex uint64
}

// nextExpectedItem returns the next event or response that the node must send, or nil if there is none yet.
func (f *sessionFeed) nextExpectedItem() *feedItem {
	if f.nextItemIndex < len(f.sessionHistory.feedItems) {
		return &f.sessionHistory.feedItems[f.nextItemIndex]
	}
	return nil
}

// beginFeed starts tracking a session's items after index, if the session still exists.
func (s *serverStream) beginFeed(session, index uint64) {
	if log := s.log.getOrCreateSession(session); log.stateAt(index).exists {
		s.endFeed(session)
		s.sessionFeeds = append(s.sessionFeeds,
			&sessionFeed{sessionID: session, sessionHistory: log, nextItemIndex: log.feedItemCountThrough(index), lastSentLogIndex: index})
	}
}

func (s *serverStream) endFeed(session uint64) {
	s.sessionFeeds = slices.DeleteFunc(s.sessionFeeds, func(f *sessionFeed) bool { return f.sessionID == session })
}

// findFeed returns the feed of a session, or nil.
func (s *serverStream) findFeed(session uint64) *sessionFeed {
	if i := slices.IndexFunc(s.sessionFeeds, func(f *sessionFeed) bool { return f.sessionID == session }); i >= 0 {
		return s.sessionFeeds[i]
	}
	return nil
}

func (s *serverStream) checkFeedOrder(f *lockstepv1.NodeFrame) {
	events := f.GetSessionEvents()
	for _, e := range events.GetEvents() {
		pos := toEnginePosition(e.GetPosition())
		s.checkNextFeedItem(events.GetSession(), "the event at", pos, func(it *feedItem) bool { return it.request == nil && it.position == pos })
	}
	if events.GetInterrupted() {
		s.endFeed(events.GetSession())
	}
	if sequence := f.GetSequence(); sequence != 0 {
		s.checkNextFeedItem(f.GetSession(), "the response to request", sequence, func(it *feedItem) bool {
			return it.request != nil && it.request.Sequence == sequence
		})
	}
	if state := f.GetSessionState(); state != nil {
		s.checkSessionState(state)
	}
}

// checkNextFeedItem checks that the node sent the next expected item. kind and name describe the item actually sent.
func (s *serverStream) checkNextFeedItem(session uint64, kind string, name any, matches func(*feedItem) bool) {
	f := s.findFeed(session)
	if !s.require(ruleSessionEventsHaveNoGaps, f != nil, "%s sent %s %v on a stream that has not bound session %d",
		s.name, kind, name, session) {
		return
	}
	expected := f.nextExpectedItem()
	if !s.require(ruleSessionEventsHaveNoGaps, expected != nil && matches(expected),
		"%s sent session %d %s %v instead of %v", s.name, session, kind, name, expected) {
		return
	}
	f.nextItemIndex++
	f.lastSentLogIndex = expected.position.Index
	if expected.isFinalEvent {
		s.endFeed(session)
	}
	s.checkFeedsSentUpTo(expected.position.Index - 1)
}

// checkFeedsSentUpTo checks that every session on the stream was sent all items through index.
func (s *serverStream) checkFeedsSentUpTo(index uint64) {
	for _, f := range s.sessionFeeds {
		if expected := f.nextExpectedItem(); expected != nil {
			s.require(ruleSessionEventsHaveNoGaps, expected.position.Index > index,
				"%s has passed index %d without sending session %d %v", s.name, index, f.sessionID, expected)
		}
	}
}

func (s *serverStream) checkSessionState(state *lockstepv1.SessionState) {
	id, index := state.GetSession().GetSession(), state.GetPosition().GetIndex()
	s.checkFeedsSentUpTo(index)
	f := s.findFeed(id)
	if f == nil {
		return
	}
	s.require(ruleSessionEventsHaveNoGaps, f.lastSentLogIndex <= index, "%s sent session %d its state at index %d after entry %d",
		s.name, id, index, f.lastSentLogIndex)
	if !f.sessionHistory.stateAt(index).isAlive {
		return
	}
	var acknowledged uint64
	for _, it := range slices.Backward(f.sessionHistory.feedItems[:f.sessionHistory.feedItemCountThrough(index)]) {
		if it.request == nil {
			continue
		}
		acknowledged = max(acknowledged, it.request.AckedThrough)
		if sequence := it.request.Sequence; sequence > acknowledged && !it.wasRejected { // the engine does not store every rejection
			isIncluded := slices.ContainsFunc(state.GetResponses(), func(a *lockstepv1.NodeFrame) bool { return a.GetSequence() == sequence })
			s.require(ruleUnackedResponsesAreRetained, isIncluded, "%s sent session %d a state without %v", s.name, id, it)
		}
	}
}
