package client

import (
	"errors"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/logpos"
)

func positionFromProto(p *lockstepv1.Position) Position {
	return Position(logpos.NewPosition(p.GetIndex(), p.GetOrdinal()))
}

func positionToProto(p Position) *lockstepv1.Position {
	return &lockstepv1.Position{Index: logpos.Position(p).Index(), Ordinal: logpos.Position(p).Ordinal()}
}

func maxPosition(a, b Position) Position {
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
//lockstep:copy revoker(*lockstepv1.Revoker) *Revoker
//lockstep:copy event(*lockstepv1.Event) Event WallTime=timeFromUnixNanos(WallTimeNs) Locks=- Cluster=-
//lockstep:copy readInfo(*lockstepv1.ReadInfo) ReadInfo More=- Cluster=- Clusters=-
//lockstep:copy mark(*lockstepv1.ClockMark) clockMark logTime=LogTimeNs wallTime=timeFromUnixNanos(WallTimeNs)
//lockstep:copy member(*lockstepv1.Member) Member

func postProcessLockInfo(l *LockInfo, _ *lockstepv1.Lock) {
	for i := range l.Holders {
		l.Holders[i].Path = l.Path
	}
}

// timeFromUnixNanos converts Unix time in nanoseconds. In the protocol, 0 means the zero time.
func timeFromUnixNanos(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}

// logID identifies the cluster and epoch that a response came from. Its methods tag responses with
// them, because positions, log times and session IDs are only meaningful within one log.
type logID logpos.LogID

func (c *Cluster) logID() logID { return c.logIDInEpoch(c.Epoch()) }

func (c *Cluster) logIDInEpoch(epoch uint64) logID {
	var o logID
	if c.isFederated.Load() {
		o.Cluster = c.Name()
	}
	if epoch > 1 {
		o.Epoch = epoch
	}
	return o
}

func (o logID) tagPosition(p *Position) {
	if *p != (Position{}) {
		*p = Position(logpos.Position(*p).WithLogID(logpos.LogID(o)))
	}
}

func (o logID) tagGrant(g *GrantInfo) { o.tagPosition(&g.GrantedPosition) }

func (o logID) tagRejection(err error) {
	if e, ok := errors.AsType[*Error](err); ok && e.Holder != nil {
		o.tagGrant(e.Holder)
	}
}

func (o logID) tagLock(l *LockInfo) {
	l.Cluster = o.Cluster
	forEach(l.Holders, o.tagGrant)
}

func (o logID) tagWaiter(w *WaiterInfo) {
	w.Cluster = o.Cluster
	o.tagPosition(&w.QueuedPosition)
}

func (o logID) tagReadInfo(r *ReadInfo) {
	r.Cluster = o.Cluster
	o.tagPosition(&r.Position)
}

func (o logID) tagEvent(e *Event) {
	e.Cluster = o.Cluster
	o.tagPosition(&e.Position)
	forEach(e.Locks, o.tagLock)
}

func (o logID) toReadInfo(m *lockstepv1.ReadInfo) ReadInfo {
	r := readInfo(m)
	o.tagReadInfo(&r)
	return r
}

func (o logID) toLockInfo(m *lockstepv1.Lock) LockInfo {
	l := lockInfo(m)
	o.tagLock(&l)
	return l
}

func (o logID) toWaiterInfo(m *lockstepv1.Waiter) WaiterInfo {
	w := waiterInfo(m)
	o.tagWaiter(&w)
	return w
}

func forEach[T any](items []T, change func(*T)) {
	for i := range items {
		change(&items[i])
	}
}
