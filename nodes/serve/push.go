package serve

import (
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/protoconv"
)

// sessionEventPusher delivers each session's events and responses, in log order, to the caller that most recently
// bound it. Clients rely on this order; see docs/internals/protocol.md.
type sessionEventPusher struct {
	mu          sync.Mutex
	subscribers map[engine.SessionID]*sessionSubscriber
	// subscribersToFlush lists the subscribers that have had events in the current entry.
	subscribersToFlush []*sessionSubscriber
}

type sessionSubscriber struct {
	*Caller
	// unsentEvents is nil if the current entry has had no events for the session.
	unsentEvents *lockstepv1.SessionEvents
}

// subscribe makes c the subscriber for a session. The replica must be locked.
func (p *sessionEventPusher) subscribe(id engine.SessionID, c *Caller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.closed {
		return // the caller was closed before the session was bound
	}
	if previous := p.subscribers[id]; previous != nil && previous.Caller != c {
		// Usually the client has abandoned the old caller, but this may also be a late request from an earlier connection.
		testprobe.Reached(testprobe.ServeSessionMovedToAnotherStream)
		previous.sendEventsInterrupted(id)
	}
	p.unsubscribeSession(id)
	p.subscribers[id] = &sessionSubscriber{Caller: c}
	c.subscribedSessions[id] = struct{}{}
	c.conn.usageAccount.AdjustUsage(fairshare.ResourceSessionBindings, 1)
}

// subscriberConn returns the connection that most recently bound a session, or nil.
func (p *sessionEventPusher) subscriberConn(id engine.SessionID) *clientConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.subscribers[id]; r != nil {
		return r.conn
	}
	return nil
}

func (p *sessionEventPusher) unsubscribeCaller(c *Caller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.closed = true
	for id := range c.subscribedSessions {
		p.unsubscribeSession(id)
	}
}

// interruptAllSubscribers notifies every subscriber that it has missed events, and unregisters it. It is called
// when the node restores a snapshot.
func (p *sessionEventPusher) interruptAllSubscribers() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, r := range p.subscribers {
		r.sendEventsInterrupted(id)
		p.unsubscribeSession(id)
	}
}

func (p *sessionEventPusher) unsubscribeSession(id engine.SessionID) {
	if r := p.subscribers[id]; r != nil {
		delete(p.subscribers, id)
		delete(r.subscribedSessions, id)
		r.conn.usageAccount.AdjustUsage(fairshare.ResourceSessionBindings, -1)
	}
}

// pushAppliedEntry sends an entry's events and responses to the bound sessions. Each response is sent after its
// own command's events and before the next command's.
func (p *sessionEventPusher) pushAppliedEntry(a *replica.AppliedEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.subscribers) == 0 {
		return
	}
	events := a.Outcome.Events
	for i, command := range a.Entry.Commands {
		header, number := engine.RequestOf(command), uint32(i+1)
		if header == nil {
			continue
		}
		for ; len(events) > 0 && events[0].Command <= number; events = events[1:] {
			// If a wait starts and ends in the same command, the response already includes the outcome.
			if ev := &events[0]; ev.Command != number || ev.Session != header.Session || ev.Sequence != header.Sequence {
				p.bufferEvent(ev)
			}
		}
		if r := p.subscribers[header.Session]; r != nil {
			r.flush()
			r.pushResponse(header, a.Outcome.Results[i])
		}
	}
	for i := range events {
		p.bufferEvent(&events[i])
	}
	for _, r := range p.subscribersToFlush {
		r.flush()
	}
	clear(p.subscribersToFlush)
	p.subscribersToFlush = p.subscribersToFlush[:0]
}

func (p *sessionEventPusher) bufferEvent(ev *engine.Event) {
	if !eventNeedsPush(ev) {
		return
	}
	r := p.subscribers[ev.Session]
	if r == nil {
		return
	}
	if r.unsentEvents == nil {
		r.unsentEvents = &lockstepv1.SessionEvents{Session: uint64(ev.Session)}
		p.subscribersToFlush = append(p.subscribersToFlush, r)
	}
	r.unsentEvents.Events = append(r.unsentEvents.Events, protoconv.Event(ev))
	if ev.Kind == engine.EventSessionDeleted {
		p.unsubscribeSession(ev.Session)
	}
}

func (s *sessionSubscriber) flush() {
	if s.unsentEvents != nil {
		s.sendInOrder(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionEvents{SessionEvents: s.unsentEvents}})
		s.unsentEvents = nil
	}
}

// sendEventsInterrupted notifies the client that this stream will receive no more events for the session.
func (s *sessionSubscriber) sendEventsInterrupted(id engine.SessionID) {
	s.unsentEvents = &lockstepv1.SessionEvents{Session: uint64(id), Interrupted: true}
	s.flush()
}

// eventNeedsPush reports whether an event must be sent separately. Responses already describe the effects
// of a session's own requests, and repeating them would double the traffic for every acquire.
func eventNeedsPush(ev *engine.Event) bool {
	switch ev.Kind { //nolint:exhaustive // TestEveryEventTypeIsHandled lists the others
	case engine.EventGranted, engine.EventConverted:
		return ev.Waiter != 0
	case engine.EventGrantEnded:
		return ev.Reason != engine.EndReleased
	case engine.EventWaitEnded:
		return ev.Reason != engine.EndCancelled && !ev.IsAdditionalLock
	case engine.EventSessionJeopardy, engine.EventSessionAlive,
		engine.EventSessionExpired, engine.EventSessionEnded, engine.EventSessionDeleted,
		engine.EventRevoking, engine.EventOrphaned:
		return true
	default:
		return false
	}
}
