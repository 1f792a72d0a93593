package client

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/point"
)

// origin is the name of the cluster from which an answer comes, or empty without a federation. Its methods write that name
// into the answer, because positions, log times and the numbers of sessions mean nothing in other clusters.
type origin string

func (c *Cluster) origin() origin {
	if !c.federated.Load() {
		return ""
	}
	return origin(c.Name())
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
