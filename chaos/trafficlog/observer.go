package trafficlog

import (
	"sync/atomic"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
)

// Observer records the messages of one client process. It is safe for concurrent use.
type Observer struct {
	process string
	record  history.Recorder
	now     func() time.Duration
	// base is added to call numbers to keep them unique, because they start again at 1 after a restart.
	base uint64
	// dialed counts the per-cluster clients, each of which also numbers its calls from 1.
	dialed *atomic.Uint64
}

var _ clientapi.Observer = (*Observer)(nil)

// New returns an observer for the named client process. The incarnation starts at 1 and increases with
// each restart. The now function must read the run's reference clock.
func New(process string, incarnation uint64, record history.Recorder, now func() time.Duration) *Observer {
	return &Observer{process: process, record: record, now: now, base: (incarnation - 1) << 32, dialed: new(atomic.Uint64)}
}

// ForCluster implements clientapi.Observer.
func (o *Observer) ForCluster(cluster string) clientapi.Observer {
	const shift = 48
	inner := *o
	inner.record = history.ClusterRecorder{Cluster: cluster, Next: o.record}
	inner.base = o.base%(1<<shift) + o.dialed.Add(1)<<shift
	return &inner
}

// Now implements clientapi.Observer.
func (o *Observer) Now() time.Duration { return o.now() }

// OnRequest records a request that the client sends.
func (o *Observer) OnRequest(s clientapi.RequestAttempt) {
	o.record.Record(history.Request{
		Client: o.process, Call: o.base + s.CallID, Attempt: s.Attempt, Node: s.Node, Command: requestOf(s.Frame),
	})
}

// OnResponse records the response to a request.
func (o *Observer) OnResponse(s clientapi.RequestAttempt, f *lockstepv1.NodeFrame) {
	result, view := responseOf(f)
	o.record.Record(history.Response{
		Client: o.process, Call: o.base + s.CallID, Attempt: s.Attempt, Node: s.Node, Result: result, View: view,
	})
}

// OnKeepAliveAck records when the client sent the message that extended a session.
func (o *Observer) OnKeepAliveAck(a clientapi.KeepAliveAck) {
	o.record.Record(history.HeartbeatAck{
		Client: o.process, Session: a.Session, Source: history.HeartbeatKind(a.Kind),
		SentAt: a.SentAt, TTL: a.TTL, Grace: a.Grace, GrantsOutdated: a.IsMissingEvents,
	})
}

// OnSessionChange records a change in the client's view of its session.
func (o *Observer) OnSessionChange(c clientapi.SessionChange) {
	e := history.Session{
		Client: o.process, Session: c.Session, State: history.SessionState(c.State),
		TTL: c.TTL, Grace: c.Grace,
	}
	if c.Cause != nil {
		e.Cause = c.Cause.Error()
	}
	o.record.Record(e)
}
