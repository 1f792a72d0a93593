package nodes

import (
	"lockstep/engine"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/serve"
)

// Observer receives what a node does as leader, and the requests of its clients. Its methods must return quickly and must not
// call the node.
type Observer interface {
	// Led is called for each entry that the node applies as leader, with the engine's state right
	// after the entry. now is the leader's log clock, to which the log times of the events refer.
	Led(e *engine.Engine, a *replica.Applied, now engine.LogTime)
	leadership.Observer
	serve.Meter
}

// Meter returns what gateways report their requests to, or nil if the node has no Observer.
func (n *Node) Meter() serve.Meter { return n.deps.Observer }

// observed passes the entries of this node's own leaderships to an Observer. Entries that the node
// applies again after a restart, or that another node led, are not passed on.
type observed struct {
	tracker  *leadership.Tracker
	observer Observer
}

var _ replica.Sink = observed{}

// Applied implements replica.Sink.
func (o observed) Applied(e *engine.Engine, a *replica.Applied) {
	if t := o.tracker.Current(); t != nil {
		o.observer.Led(e, a, t.Now())
	}
}

// Restored implements replica.Sink.
func (observed) Restored(*engine.Engine) {}
