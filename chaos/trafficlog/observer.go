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
	processName string
	recorder    history.Recorder
	now         func() time.Duration
	// callNumberBase is added to call numbers to keep them unique, because they start again at 1 after a restart.
	callNumberBase uint64
	// clusterClientCount counts the per-cluster clients, each of which also numbers its calls from 1.
	clusterClientCount *atomic.Uint64
}

var _ clientapi.Observer = (*Observer)(nil)

// New returns an observer for the named client process. The incarnation starts at 1 and increases with
// each restart. The now function must read the run's reference clock.
func New(process string, incarnation uint64, recorder history.Recorder, now func() time.Duration) *Observer {
	return &Observer{
		processName: process, recorder: recorder, now: now, callNumberBase: (incarnation - 1) << 32, clusterClientCount: new(atomic.Uint64),
	}
}

// ForCluster implements clientapi.Observer.
func (o *Observer) ForCluster(cluster string) clientapi.Observer {
	const shift = 48
	inner := *o
	inner.recorder = history.ClusterRecorder{Cluster: cluster, Next: o.recorder}
	inner.callNumberBase = o.callNumberBase%(1<<shift) + o.clusterClientCount.Add(1)<<shift
	return &inner
}

// Now implements clientapi.Observer.
func (o *Observer) Now() time.Duration { return o.now() }

// OnRequest records a request that the client sends.
func (o *Observer) OnRequest(s clientapi.RequestAttempt) {
	o.recorder.Record(history.Request{
		Client: o.processName, Call: o.callNumberBase + s.CallID, Attempt: s.Attempt, Node: s.Node, Command: requestToHistory(s.Frame),
	})
}

// OnResponse records the response to a request.
func (o *Observer) OnResponse(s clientapi.RequestAttempt, f *lockstepv1.NodeFrame) {
	result, view := responseToHistory(f)
	o.recorder.Record(history.Response{
		Client: o.processName, Call: o.callNumberBase + s.CallID, Attempt: s.Attempt, Node: s.Node, Result: result, View: view,
	})
}

// OnKeepAliveAck records when the client sent the message that extended a session.
func (o *Observer) OnKeepAliveAck(a clientapi.KeepAliveAck) {
	o.recorder.Record(history.HeartbeatAck{
		Client: o.processName, Session: a.Session, Source: history.HeartbeatKind(a.Kind),
		SentAt: a.SentAt, TTL: a.TTL, Grace: a.Grace, GrantsOutdated: a.IsMissingEvents,
	})
}

// OnSessionChange records a change in the client's view of its session.
func (o *Observer) OnSessionChange(c clientapi.SessionChange) {
	e := history.Session{
		Client: o.processName, Session: c.Session, State: history.SessionState(c.State),
		TTL: c.TTL, Grace: c.Grace,
	}
	if c.Cause != nil {
		e.Cause = c.Cause.Error()
	}
	o.recorder.Record(e)
}
