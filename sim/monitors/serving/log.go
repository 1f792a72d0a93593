package serving

import (
	"fmt"
	"sort"
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

// committedLog summarizes the committed log. It trusts the engine, which the reference-model oracle
// checks separately.
type committedLog struct {
	// appliedIndex is the highest index applied by any node.
	appliedIndex uint64
	watchEvents  []watchEvent
	sessionsByID map[uint64]*sessionHistory
	// grantsByToken includes past tokens.
	grantsByToken map[uint64]*loggedGrant
	// mayHideEvents is set once an ACL has been set that does not let everyone read all paths.
	mayHideEvents bool
}

func newCommittedLog() committedLog {
	return committedLog{sessionsByID: map[uint64]*sessionHistory{}, grantsByToken: map[uint64]*loggedGrant{}}
}

// watchEvent is an event with the fields that watches filter on.
type watchEvent struct {
	position engine.Position
	path     string
}

type loggedGrant struct {
	// issuePosition and endPosition are log positions. endPosition is zero while the grant is active.
	issuePosition, endPosition engine.Position
	hasHoldLimit, wasReentered bool
	// firstRevocationID is the number of the grant's first revocation, or 0.
	firstRevocationID uint64
	// revocationPosition is the log position of that revocation.
	revocationPosition engine.Position
}

func (g *loggedGrant) hasEndedAsOf(pos engine.Position) bool {
	return g.endPosition.Index != 0 && g.endPosition.Compare(pos) <= 0
}

func (g *loggedGrant) isRevokedAsOf(pos engine.Position) bool {
	return g.firstRevocationID != 0 && g.revocationPosition.Compare(pos) <= 0
}

type sessionHistory struct {
	states []sessionState
	// feedItems is the session's sequence of events and responses. See docs/internals/protocol.md.
	feedItems []feedItem
}

type sessionState struct {
	logIndex                           uint64
	exists, isAlive                    bool
	ttl, gracePeriod, unresponsiveTime time.Duration
	grantCount, waiterCount            uint32
	grantsChangedAt                    engine.Position
}

// feedItem is an event or a response. For responses, only the index part of the position is set.
type feedItem struct {
	position engine.Position
	// request is nil for an event.
	request      *engine.Request
	wasRejected  bool
	isFinalEvent bool
}

// String names the item.
func (i feedItem) String() string {
	if i.request == nil {
		return fmt.Sprintf("the event at %v", i.position)
	}
	return fmt.Sprintf("the response to request %d in entry %d", i.request.Sequence, i.position.Index)
}

func (l *committedLog) getOrCreateSession(id uint64) *sessionHistory {
	if l.sessionsByID[id] == nil {
		l.sessionsByID[id] = &sessionHistory{states: []sessionState{{}}}
	}
	return l.sessionsByID[id]
}

// statesSince returns the session's state at index, followed by all of its later states.
func (s *sessionHistory) statesSince(index uint64) []sessionState {
	return s.states[sort.Search(len(s.states), func(i int) bool { return s.states[i].logIndex > index })-1:]
}

func (s *sessionHistory) stateAt(index uint64) sessionState { return s.statesSince(index)[0] }

func (s *sessionHistory) feedItemCountThrough(index uint64) int {
	return sort.Search(len(s.feedItems), func(i int) bool { return s.feedItems[i].position.Index > index })
}

// addEntry records an entry the first time any node applies it. e is the resulting state.
func (l *committedLog) addEntry(e *engine.Engine, a *replica.AppliedEntry) {
	if a.Entry.Index <= l.appliedIndex {
		return
	}
	l.appliedIndex = a.Entry.Index
	events := a.Outcome.Events
	for i, command := range a.Entry.Commands {
		switch c := command.(type) {
		case *engine.Unresponsive:
			l.addSessionState(e, c.Session)
		case *engine.Alive:
			l.addSessionState(e, c.Session)
		case *engine.SetACL:
			rules := c.ACL.Rules // sorted by path and principal
			l.mayHideEvents = l.mayHideEvents || len(rules) > 0 && (rules[0].Principal != "*" || rules[0].Path != "/")
		}
		request, number := engine.RequestOf(command), uint32(i+1)
		if request == nil {
			continue
		}
		for ; len(events) > 0 && events[0].Command <= number; events = events[1:] {
			ev := &events[0]
			l.addEvent(e, ev, ev.Command == number && ev.Session == request.Session && ev.Sequence == request.Sequence)
		}
		_, rejected := a.Outcome.Results[i].(*engine.Rejected)
		s := l.getOrCreateSession(uint64(request.Session))
		s.feedItems = append(s.feedItems, feedItem{position: engine.Position{Index: l.appliedIndex}, request: request, wasRejected: rejected})
	}
	for i := range events {
		l.addEvent(e, &events[i], false /* inResponse */)
	}
}

func (l *committedLog) addSessionState(e *engine.Engine, id engine.SessionID) {
	s := l.getOrCreateSession(uint64(id))
	if s.states[len(s.states)-1].logIndex == l.appliedIndex {
		return
	}
	info, found := e.Session(id)
	s.states = append(s.states, sessionState{
		logIndex: l.appliedIndex, exists: found, isAlive: found && info.State != engine.SessionExpired,
		ttl: info.TTL, gracePeriod: info.Grace, unresponsiveTime: info.Unresponsive,
		grantCount: info.Grants, waiterCount: info.Waiters, grantsChangedAt: info.LastGrantChange,
	})
}

// addEvent adds an event. inResponse is true if the command's response already reports it.
func (l *committedLog) addEvent(e *engine.Engine, ev *engine.Event, inResponse bool) {
	if len(ev.Path) <= len("/") || e.Routes().ServesPath(ev.Path) { // watches leave out the paths of other clusters
		l.watchEvents = append(l.watchEvents, watchEvent{ev.Position, ev.Path})
	}
	if ev.Session == 0 {
		return
	}
	l.addSessionState(e, ev.Session)
	l.updateLoggedGrant(ev)
	if !inResponse && isDeliveredToSession(ev) {
		s := l.getOrCreateSession(uint64(ev.Session))
		s.feedItems = append(s.feedItems, feedItem{position: ev.Position, isFinalEvent: ev.Kind == engine.EventSessionDeleted})
	}
}

func (l *committedLog) updateLoggedGrant(ev *engine.Event) {
	switch g := l.grantsByToken[uint64(ev.Token)]; {
	case ev.Kind == engine.EventConverted:
		l.grantsByToken[uint64(ev.Token)] = l.grantsByToken[uint64(ev.PreviousToken)]
	case ev.Kind == engine.EventGranted && g == nil:
		l.grantsByToken[uint64(ev.Token)] = &loggedGrant{issuePosition: ev.Position, hasHoldLimit: ev.ExpiresAt != 0}
	case g == nil:
	case ev.Kind == engine.EventGrantEnded, ev.Kind == engine.EventOrphaned:
		g.endPosition = ev.Position
	case ev.Kind == engine.EventRevoking && g.firstRevocationID == 0:
		g.firstRevocationID, g.revocationPosition = ev.RevocationNumber, ev.Position
	case ev.HoldCount > 1:
		g.wasReentered = true
	}
}

// isDeliveredToSession reports whether an event is delivered to its session. This covers completed waits, grant
// changes that the session did not request, and session state changes.
func isDeliveredToSession(ev *engine.Event) bool {
	switch ev.Kind { //nolint:exhaustive // responses and heartbeats report the other events
	case engine.EventGranted, engine.EventConverted:
		return ev.Waiter != 0
	case engine.EventWaitEnded:
		return ev.Reason != engine.EndCancelled && !ev.IsAdditionalLock
	case engine.EventGrantEnded:
		return ev.Reason != engine.EndReleased
	case engine.EventRevoking, engine.EventOrphaned, engine.EventSessionJeopardy, engine.EventSessionAlive,
		engine.EventSessionExpired, engine.EventSessionEnded, engine.EventSessionDeleted:
		return true
	}
	return false
}
