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

// pushes delivers each session's events and responses, in log order, to the caller that most recently
// bound it. Clients rely on this order; see docs/internals/protocol.md.
type pushes struct {
	mu        sync.Mutex
	receivers map[engine.SessionID]*receiver
	// pending lists the receivers that have had events in the current entry.
	pending []*receiver
}

// receiver is the destination for a session's events.
type receiver struct {
	*Caller
	// events holds the unsent events from the current entry, or nil.
	events *lockstepv1.SessionEvents
}

// add makes c the receiver for a session. The replica must be locked.
func (p *pushes) add(id engine.SessionID, c *Caller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.ended {
		return // the caller was closed before the session was bound
	}
	if before := p.receivers[id]; before != nil && before.Caller != c {
		// Usually the client has abandoned the old caller, but this may also be a late request from an earlier connection.
		testprobe.Reached(testprobe.ServeMovedASession)
		before.interrupt(id)
	}
	p.forget(id)
	p.receivers[id] = &receiver{Caller: c}
	c.pushed[id] = struct{}{}
	c.conn.account.Add(fairshare.Bindings, 1)
}

// conn returns the connection that most recently bound a session, or nil.
func (p *pushes) conn(id engine.SessionID) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.receivers[id]; r != nil {
		return r.conn
	}
	return nil
}

func (p *pushes) remove(c *Caller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.ended = true
	for id := range c.pushed {
		p.forget(id)
	}
}

// interruptAll notifies every receiver that it has missed events, and unregisters it. It is called
// when the node restores a snapshot.
func (p *pushes) interruptAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, r := range p.receivers {
		r.interrupt(id)
		p.forget(id)
	}
}

func (p *pushes) forget(id engine.SessionID) {
	if r := p.receivers[id]; r != nil {
		delete(p.receivers, id)
		delete(r.pushed, id)
		r.conn.account.Add(fairshare.Bindings, -1)
	}
}

// applied sends an entry's events and responses to the bound sessions. Each response is sent after its
// own command's events and before the next command's.
func (p *pushes) applied(a *replica.Applied) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.receivers) == 0 {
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
				p.collect(ev)
			}
		}
		if r := p.receivers[header.Session]; r != nil {
			r.flush()
			r.respond(header, a.Outcome.Results[i])
		}
	}
	for i := range events {
		p.collect(&events[i])
	}
	for _, r := range p.pending {
		r.flush()
	}
	clear(p.pending)
	p.pending = p.pending[:0]
}

// collect adds an event to the next frame of its session.
func (p *pushes) collect(ev *engine.Event) {
	if !needsPush(ev) {
		return
	}
	r := p.receivers[ev.Session]
	if r == nil {
		return
	}
	if r.events == nil {
		r.events = &lockstepv1.SessionEvents{Session: uint64(ev.Session)}
		p.pending = append(p.pending, r)
	}
	r.events.Events = append(r.events.Events, protoconv.Event(ev))
	if ev.Kind == engine.EventSessionDeleted {
		p.forget(ev.Session)
	}
}

func (r *receiver) flush() {
	if r.events != nil {
		r.sendInOrder(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionEvents{SessionEvents: r.events}})
		r.events = nil
	}
}

// interrupt notifies the client that this stream will receive no more events for the session.
func (r *receiver) interrupt(id engine.SessionID) {
	r.events = &lockstepv1.SessionEvents{Session: uint64(id), Interrupted: true}
	r.flush()
}

// needsPush reports whether an event must be sent separately. Responses already describe the effects
// of a session's own requests, and repeating them would double the traffic for every acquire.
func needsPush(ev *engine.Event) bool {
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
