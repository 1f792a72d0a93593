package world

import (
	"reflect"

	"lockstep/nodes/fairshare"
)

// exhaustResources simulates other principals exhausting a node's resources, replacing any earlier reservation.
// kinds is a bitmask of fairshare.Resource. It only updates the accounting, because opening thousands of
// connections would be too slow.
func (n *nodeMachine) exhaustResources(kinds uint8) {
	w := n.world
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, release := range n.resourceReleaseFuncs {
		release()
	}
	n.resourceReleaseFuncs = nil
	if kinds == 0 || n.process == nil {
		return
	}
	table := (*fairshare.UsageTable)(reflect.ValueOf(n.process).Elem().FieldByName("peers").Elem().FieldByName("usageTable").UnsafePointer())
	others := table.RefAccount("others")
	defer others.Unref()
	for k, limit := range w.nodeConfig(n.name, million).FairShareLimits {
		if kinds&(1<<k) != 0 {
			others.AdjustUsage(fairshare.Resource(k), 2*limit)
			n.resourceReleaseFuncs = append(n.resourceReleaseFuncs, func() { others.AdjustUsage(fairshare.Resource(k), -2*limit) })
		}
	}
}
