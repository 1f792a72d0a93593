package serving

import (
	"fmt"
	"sort"
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

// log summarizes the committed log. It trusts the engine, which the reference-model oracle checks separately.
type log struct {
	// index is the highest index applied by any node.
	index    uint64
	changes  []change
	sessions map[uint64]*sessionLog
	// grants maps current and past tokens to their grants.
	grants map[uint64]*grant
	// restricted is true if an ACL has ever been set.
	restricted bool
}

func newLog() log { return log{sessions: map[uint64]*sessionLog{}, grants: map[uint64]*grant{}} }

// change is an event with the fields that watches filter on.
type change struct {
	at   engine.Position
	path string
}

type grant struct {
	// began and ended are the log positions at which the grant was issued and ended. ended is zero while
	// the grant is active.
	began, ended     engine.Position
	timed, reentered bool
	// revocation is the number of the grant's first revocation, or 0.
	revocation uint64
}

func (g *grant) endedBy(at engine.Position) bool {
	return g.ended.Index != 0 && g.ended.Compare(at) <= 0
}

type sessionLog struct {
	states []sessionState
	// items is the session's sequence of events and responses. See docs/internals/protocol.md.
	items []item
}

// sessionState is a session's state as of a log index.
type sessionState struct {
	index               uint64
	exists, alive       bool
	ttl, grace, silence time.Duration
	grants, waiters     uint32
	grantsChanged       engine.Position
}

// item is an event or a response. For responses, only the index part of the position is set.
type item struct {
	at engine.Position
	// request is nil for an event.
	request  *engine.Request
	rejected bool
	// last is true for the session's final event.
	last bool
}

// String names the item.
func (i item) String() string {
	if i.request == nil {
		return fmt.Sprintf("the event at %v", i.at)
	}
	return fmt.Sprintf("the response to request %d in entry %d", i.request.Sequence, i.at.Index)
}

func (l *log) session(id uint64) *sessionLog {
	if l.sessions[id] == nil {
		l.sessions[id] = &sessionLog{states: []sessionState{{}}}
	}
	return l.sessions[id]
}

// since returns the session's state at index, followed by all of its later states.
func (s *sessionLog) since(index uint64) []sessionState {
	return s.states[sort.Search(len(s.states), func(i int) bool { return s.states[i].index > index })-1:]
}

func (s *sessionLog) at(index uint64) sessionState { return s.since(index)[0] }

// itemsThrough returns the number of events and responses at or before the given log index.
func (s *sessionLog) itemsThrough(index uint64) int {
	return sort.Search(len(s.items), func(i int) bool { return s.items[i].at.Index > index })
}

// add records an entry the first time any node applies it. e is the resulting state.
func (l *log) add(e *engine.Engine, a *replica.AppliedEntry) {
	if a.Entry.Index <= l.index {
		return
	}
	l.index = a.Entry.Index
	events := a.Outcome.Events
	for i, command := range a.Entry.Commands {
		switch c := command.(type) {
		case *engine.Unresponsive:
			l.addState(e, c.Session)
		case *engine.Alive:
			l.addState(e, c.Session)
		case *engine.SetACL:
			l.restricted = true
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
		s := l.session(uint64(request.Session))
		s.items = append(s.items, item{at: engine.Position{Index: l.index}, request: request, rejected: rejected})
	}
	for i := range events {
		l.addEvent(e, &events[i], false /* inResponse */)
	}
}

func (l *log) addState(e *engine.Engine, id engine.SessionID) {
	s := l.session(uint64(id))
	if s.states[len(s.states)-1].index == l.index {
		return
	}
	info, found := e.Session(id)
	s.states = append(s.states, sessionState{
		index: l.index, exists: found, alive: found && info.State != engine.SessionExpired,
		ttl: info.TTL, grace: info.Grace, silence: info.Unresponsive,
		grants: info.Grants, waiters: info.Waiters, grantsChanged: info.LastGrantChange,
	})
}

// addEvent adds an event. inResponse is true if the command's response already reports it.
func (l *log) addEvent(e *engine.Engine, ev *engine.Event, inResponse bool) {
	if len(ev.Path) <= len("/") || e.Routes().Serves(ev.Path) { // watches leave out the paths of other clusters
		l.changes = append(l.changes, change{ev.Position, ev.Path})
	}
	if ev.Session == 0 {
		return
	}
	l.addState(e, ev.Session)
	l.followGrant(ev)
	if !inResponse && isNews(ev) {
		s := l.session(uint64(ev.Session))
		s.items = append(s.items, item{at: ev.Position, last: ev.Kind == engine.EventSessionDeleted})
	}
}

func (l *log) followGrant(ev *engine.Event) {
	switch g := l.grants[uint64(ev.Token)]; {
	case ev.Kind == engine.EventConverted:
		l.grants[uint64(ev.Token)] = l.grants[uint64(ev.PreviousToken)]
	case ev.Kind == engine.EventGranted && g == nil:
		l.grants[uint64(ev.Token)] = &grant{began: ev.Position, timed: ev.ExpiresAt != 0}
	case g == nil:
	case ev.Kind == engine.EventGrantEnded, ev.Kind == engine.EventOrphaned:
		g.ended = ev.Position
	case ev.Kind == engine.EventRevoking && g.revocation == 0:
		g.revocation = ev.RevocationNumber
	case ev.HoldCount > 1:
		g.reentered = true
	}
}

// isNews reports whether an event is delivered to its session. This covers completed waits, grant
// changes that the session did not request, and session state changes.
func isNews(ev *engine.Event) bool {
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
