package serve

import (
	"slices"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/share"
	"lockstep/nodes/wire"
)

// pushes lists the callers by which each session is bound, in binding order. Events go to the
// caller that bound it last, because a client rebinds after it reconnects. If that caller ends first, they
// go to the previous one. This happens when a request on an earlier connection binds the session
// late.
type pushes struct {
	mu      sync.Mutex
	callers map[engine.SessionID][]*Caller
}

func (p *pushes) add(id engine.SessionID, c *Caller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.ended {
		return // the caller ended before the session was bound
	}
	p.leave(id, c)
	p.callers[id] = append(p.callers[id], c)
	if _, already := c.pushed[id]; !already {
		c.pushed[id] = struct{}{}
		c.conn.account.Add(share.Bindings, 1)
	}
}

// conn returns the connection that bound a session last, or nil.
func (p *pushes) conn(id engine.SessionID) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if callers := p.callers[id]; len(callers) > 0 {
		return callers[len(callers)-1].conn
	}
	return nil
}

func (p *pushes) leave(id engine.SessionID, c *Caller) {
	others := slices.DeleteFunc(p.callers[id], func(s *Caller) bool { return s == c })
	if len(others) == 0 {
		delete(p.callers, id)
		return
	}
	p.callers[id] = others
}

func (p *pushes) remove(c *Caller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.ended = true
	for id := range c.pushed {
		p.leave(id, c)
	}
	c.conn.account.Add(share.Bindings, -int64(len(c.pushed)))
	clear(c.pushed)
}

// applied sends an entry's events to the sessions bound here, in one frame per session. They leave
// before the replies to the entry's commands.
func (p *pushes) applied(a *replica.Applied) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.callers) == 0 {
		return
	}
	var frames []push
	events := a.Outcome.Events
	for i := range events {
		if !untold(&events[i]) {
			continue
		}
		if bound := p.callers[events[i].Session]; len(bound) > 0 {
			frames = appendPush(frames, bound[len(bound)-1], &events[i])
		}
		if k := events[i].Kind; k == engine.EventSessionGone || k == engine.EventSessionTakenOver {
			p.forget(events[i].Session)
		}
	}
	for i := range frames {
		f := &frames[i]
		f.caller.send(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionEvents{SessionEvents: f.events}})
	}
}

func (p *pushes) forget(id engine.SessionID) {
	for _, c := range p.callers[id] {
		delete(c.pushed, id)
		c.conn.account.Add(share.Bindings, -1)
	}
	delete(p.callers, id)
}

// push holds the events of one entry for one session.
type push struct {
	session engine.SessionID
	caller  *Caller
	events  *lockstepv1.SessionEvents
}

func appendPush(frames []push, c *Caller, ev *engine.Event) []push {
	for i := range frames {
		if frames[i].session == ev.Session {
			frames[i].events.Events = append(frames[i].events.Events, wire.Event(ev))
			frames[i].events.Through = wire.Position(ev.Position)
			return frames
		}
	}
	return append(frames, push{ev.Session, c, &lockstepv1.SessionEvents{
		Session: uint64(ev.Session), Events: []*lockstepv1.Event{wire.Event(ev)}, Through: wire.Position(ev.Position),
	}})
}

// untold reports whether an event tells its session more than the reply to the request that caused
// it. Replies already contain the effects of a session's own requests, and sending them twice would
// double the traffic of every acquire.
func untold(ev *engine.Event) bool {
	switch ev.Kind {
	case engine.EventGranted, engine.EventConverted:
		return ev.Waiter != 0
	case engine.EventGrantEnded:
		return ev.Reason != engine.EndReleased
	case engine.EventWaitEnded:
		return ev.Reason != engine.EndCancelled
	case engine.EventSessionTakenOver, engine.EventSessionLeft, engine.EventSessionJeopardy, engine.EventSessionAlive,
		engine.EventSessionExpired, engine.EventSessionEnded, engine.EventSessionGone,
		engine.EventRevoking, engine.EventLeftBehind:
		return true
	case engine.EventLeadershipBegan, engine.EventSessionOpened, engine.EventQueued, engine.EventReentered,
		engine.EventLeftOnce, engine.EventClosed, engine.EventReopened, engine.EventValueSet, engine.EventValueCleared,
		engine.EventRulesSet, engine.EventACLSet, engine.EventTTLChanged: // heartbeat replies report the TTL
		return false
	default:
		return false
	}
}
