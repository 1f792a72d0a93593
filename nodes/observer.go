package nodes

import (
	"lockstep/engine"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/serve"
)

// MetricsObserver is notified of leader activity and client requests. Its methods must return quickly and
// must not call back into the node.
type MetricsObserver interface {
	// ObserveLeaderApply is called for each entry that the node applies as leader. e is the state
	// immediately after the entry was applied. now is the current log time, which can be compared
	// with event timestamps.
	ObserveLeaderApply(e *engine.Engine, a *replica.AppliedEntry, now engine.LogTime)
	leadership.MetricsObserver
	serve.RequestMeter
}

// RequestMeter returns the request meter for gateways, or nil if the node has no Observer.
func (n *Node) RequestMeter() serve.RequestMeter { return n.deps.Observer }

// leaderObserverSink forwards entries to a MetricsObserver while this node is the leader. It skips
// entries applied as a follower or replayed after a restart.
type leaderObserverSink struct {
	leaderTracker *leadership.Tracker
	observer      MetricsObserver
}

var _ replica.ApplySink = leaderObserverSink{}

// OnApply implements replica.ApplySink.
func (o leaderObserverSink) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	if current := o.leaderTracker.Current(); current != nil {
		o.observer.ObserveLeaderApply(e, a, current.Now())
	}
}

// OnRestore implements replica.ApplySink.
func (leaderObserverSink) OnRestore(*engine.Engine) {}
