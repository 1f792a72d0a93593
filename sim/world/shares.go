package world

import (
	"reflect"

	"lockstep/nodes/fairshare"
)

// useUp simulates other principals exhausting a node's resources, replacing any earlier reservation.
// kinds is a bitmask of fairshare.Kind. It only updates the accounting, because opening thousands of
// connections would be too slow.
func (n *node) useUp(kinds uint8) {
	w := n.world
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, giveBack := range n.usedUp {
		giveBack()
	}
	n.usedUp = nil
	if kinds == 0 || n.process == nil {
		return
	}
	table := (*fairshare.Table)(reflect.ValueOf(n.process).Elem().FieldByName("peers").Elem().FieldByName("shares").UnsafePointer())
	others := table.Enter("others")
	defer others.Leave()
	for k, limit := range w.nodeConfig(n.name, million).ShareLimits {
		if kinds&(1<<k) != 0 {
			others.Add(fairshare.Kind(k), 2*limit)
			n.usedUp = append(n.usedUp, func() { others.Add(fairshare.Kind(k), -2*limit) })
		}
	}
}
