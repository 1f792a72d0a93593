package client

import (
	"errors"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/logpos"
)

func position(p *lockstepv1.Position) Position {
	return Position(logpos.At(p.GetIndex(), p.GetOrdinal()))
}

func wirePosition(p Position) *lockstepv1.Position {
	return &lockstepv1.Position{Index: logpos.Position(p).Index(), Ordinal: logpos.Position(p).Ordinal()}
}

func later(a, b Position) Position {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}

// The message conversion functions are generated from these directives. See tools/generate.
//
//lockstep:copy grantInfo(*lockstepv1.Grant) GrantInfo
//lockstep:copy waiterInfo(*lockstepv1.Waiter) WaiterInfo Cluster=-
//lockstep:copy lockInfo(*lockstepv1.Lock) LockInfo Cluster=-
//lockstep:copy value(*lockstepv1.Value) *Value
//lockstep:copy rulesInfo(*lockstepv1.Rules) Rules
//lockstep:copy sessionInfo(*lockstepv1.SessionInfo) SessionInfo Cluster=-
//lockstep:copy revoker(*lockstepv1.Revoker) *Revoker
//lockstep:copy event(*lockstepv1.Event) Event WallTime=timeOfDay(WallTimeNs) Locks=- Cluster=-
//lockstep:copy readInfo(*lockstepv1.ReadInfo) ReadInfo More=- Cluster=- Clusters=-
//lockstep:copy mark(*lockstepv1.ClockMark) clockMark logTime=LogTimeNs wallTime=timeOfDay(WallTimeNs)
//lockstep:copy member(*lockstepv1.Member) Member

func finishLockInfo(l *LockInfo, _ *lockstepv1.Lock) {
	for i := range l.Holders {
		l.Holders[i].Path = l.Path
	}
}

// timeOfDay converts Unix time in nanoseconds. In the protocol, 0 means the zero time.
func timeOfDay(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}

// origin identifies the cluster and epoch that a response came from. Its methods tag responses with
// them, because positions, log times and session IDs are only meaningful within one log.
type origin logpos.Log

func (c *Cluster) origin() origin { return c.originIn(c.Epoch()) }

func (c *Cluster) originIn(epoch uint64) origin {
	var o origin
	if c.federated.Load() {
		o.Cluster = c.Name()
	}
	if epoch > 1 {
		o.Epoch = epoch
	}
	return o
}

func (o origin) position(p *Position) {
	if *p != (Position{}) {
		*p = Position(logpos.Position(*p).In(logpos.Log(o)))
	}
}

func (o origin) grant(g *GrantInfo) { o.position(&g.GrantedPosition) }

func (o origin) rejection(err error) {
	if e, is := errors.AsType[*Error](err); is && e.Holder != nil {
		o.grant(e.Holder)
	}
}

func (o origin) lock(l *LockInfo) {
	l.Cluster = o.Cluster
	forEach(l.Holders, o.grant)
}

func (o origin) waiter(w *WaiterInfo) {
	w.Cluster = o.Cluster
	o.position(&w.QueuedPosition)
}

func (o origin) session(s *SessionInfo) {
	s.Cluster = o.Cluster
	o.position(&s.OpenedPosition)
}

func (o origin) read(r *ReadInfo) {
	r.Cluster = o.Cluster
	o.position(&r.Position)
}

func (o origin) event(e *Event) {
	e.Cluster = o.Cluster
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
