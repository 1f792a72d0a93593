package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/probe"
)

// binding is the request that binds a session to a connection.
type binding struct {
	call
	of *Session
	on *conn
}

// bindLocked binds the session to the link's connection, unless that is already in progress.
func (l *link) bindLocked(s *Session) {
	n := l.conn
	if n == nil || n.pending == nil || s.binding == n || s.bound == n {
		return
	}
	s.binding = n
	b := &binding{of: s, on: n}
	b.handler = b
	b.oneConn = true
	b.link = l
	b.frame.Body = &lockstepv1.ClientFrame_BindSession{BindSession: &lockstepv1.BindSession{
		Session: uint64(s.id), Secret: s.secret,
	}}
	if !l.sendLocked(&b.call) {
		l.waiting = append(l.waiting, &b.call)
	}
}

// rebind binds the session to n again after the node has forgotten it, or has interrupted its events.
func (l *link) rebind(s *Session, n *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.bound == n {
		probe.Reached(probe.ClientBoundAnew)
		s.bound = nil
	}
	l.bindLocked(s)
}

func (b *binding) answered(_ *call, f *lockstepv1.NodeFrame, err error) {
	s, l := b.of, b.link
	bound := f.GetSessionBound()
	l.mu.Lock()
	current := s.binding == b.on
	if current {
		s.binding = nil
		if bound != nil && l.conn == b.on {
			s.bound = b.on
		}
	}
	l.mu.Unlock()
	if !current {
		return
	}
	switch {
	case bound != nil:
		s.feed.begin(position(bound.GetPosition()))
		l.mu.Lock()
		l.flushLocked(l.cluster.mono().Now())
		s.nextBeat = time.Time{}
		b.on.kickLocked()
		l.mu.Unlock()
	case f.GetRefusal() != nil:
		s.over(refused("session", "", f.GetRefusal()))
	case err != nil:
		l.cluster.log.Error("a node refuses to bind a session", "session", s.id, "node", b.on.node(), "why", err)
		b.on.close(err)
	default:
		b.on.close(unexpected("bind", "", f))
	}
}

func (b *binding) overdue(*call) bool { return false }
