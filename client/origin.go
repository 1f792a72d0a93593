package client

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/point"
)

// origin is the name of the cluster from which an answer comes, or empty without a federation. Its methods write that name
// into the answer, because positions, log times and the numbers of sessions mean nothing in other clusters.
type origin string

func (c *Client) origin() origin {
	if !c.Federated() {
		return ""
	}
	return origin(c.Cluster())
}

func (o origin) position(p *Position) {
	if *p != (Position{}) {
		*p = Position(point.Point(*p).In(string(o)))
	}
}

func (o origin) grant(g *GrantInfo) { o.position(&g.Since) }

func (o origin) lock(l *LockInfo) {
	l.Cluster = string(o)
	forEach(l.Holders, o.grant)
}

func (o origin) waiter(w *WaiterInfo) {
	w.Cluster = string(o)
	o.position(&w.Since)
}

func (o origin) session(s *SessionInfo) {
	s.Cluster = string(o)
	o.position(&s.Opened)
}

func (o origin) read(r *ReadInfo) {
	r.Cluster = string(o)
	o.position(&r.Position)
}

func (o origin) blockingLock(l *BlockingLock) {
	l.Cluster = string(o)
	forEach(l.Holders, o.grant)
	forEach(l.Requests, func(r *BlockedRequest) {
		o.waiter(&r.Waiter)
		forEach(r.Holds, o.blockingLock)
	})
}

func (o origin) explanation(x *Explanation) {
	o.lock(&x.Lock)
	o.read(&x.Read)
	forEach(x.Sessions, o.session)
	forEach(x.Waiters, func(w *ExplainedWaiter) { o.waiter(&w.WaiterInfo) })
}

func (o origin) event(e *Event) {
	e.Cluster = string(o)
	o.position(&e.Position)
	forEach(e.Locks, o.lock)
}

func (o origin) readInfo(m *lockstepv1.ReadInfo) ReadInfo {
	r := readInfo(m)
	o.read(&r)
	return r
}

func (o origin) lockInfo(m *lockstepv1.Lock) LockInfo {
	l := lockInfo(m)
	o.lock(&l)
	return l
}

func (o origin) waiterInfo(m *lockstepv1.Waiter) WaiterInfo {
	w := waiterInfo(m)
	o.waiter(&w)
	return w
}

func (o origin) sessionInfo(m *lockstepv1.SessionInfo) SessionInfo {
	s := sessionInfo(m)
	o.session(&s)
	return s
}

func forEach[T any](items []T, change func(*T)) {
	for i := range items {
		change(&items[i])
	}
}
