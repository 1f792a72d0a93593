package datagrams

import (
	"fmt"
	"maps"
	"slices"

	"lockstep/transport/simnet"
)

var _ simnet.FaultInjector = (*Net)(nil)

// CutLink implements simnet.FaultInjector. Packets are dropped, and QUIC retransmits lost data.
func (n *Net) CutLink(from, to string) { n.setLinkCut(from, to, true) }

// RestoreLink implements simnet.FaultInjector.
func (n *Net) RestoreLink(from, to string) { n.setLinkCut(from, to, false) }

func (n *Net) setLinkCut(from, to string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.getOrCreateLink(from, to).isCut = cut
}

// SetLink implements simnet.FaultInjector. Packets in transit keep their arrival time.
func (n *Net) SetLink(from, to string, q simnet.LinkQuality) {
	if err := q.Validate(); err != nil {
		panic(err)
	}
	if q.NeedsRand() && n.deps.Rand == nil {
		panic(fmt.Sprintf("datagrams: %+v needs Deps.Rand, which is nil", q))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	w := n.getOrCreateLink(from, to)
	w.quality = q
	w.lastArrivalAt = 0 // let new packets overtake those in transit if the latency has dropped
}

// ResetConnections implements simnet.FaultInjector by forging a stateless reset to each side. Both hosts must have
// called SetResetKey. It returns the number of connections that were active in the last ten seconds.
func (n *Net) ResetConnections(a, b string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return max(n.resetAllFlows(n.getOrCreateLink(a, b)), n.resetAllFlows(n.getOrCreateLink(b, a)))
}

// Pause implements simnet.FaultInjector. Writes block, and incoming packets are buffered until the
// sockets are full.
func (n *Net) Pause(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mustFindHost(host).paused = true
}

// Resume implements simnet.FaultInjector.
func (n *Net) Resume(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mustFindHost(host).resume()
}

func (h *Host) resume() {
	h.paused = false
	h.resumedCond.Broadcast()
	for _, port := range slices.Sorted(maps.Keys(h.socketsByPort)) {
		h.socketsByPort[port].wakeReader()
	}
}

// Crash implements simnet.FaultInjector. It closes the host's sockets and discards the packets in them.
func (n *Net) Crash(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.mustFindHost(host)
	for _, port := range slices.Sorted(maps.Keys(h.socketsByPort)) {
		h.socketsByPort[port].closeLocked()
	}
	h.resume()
}

// EventCounts implements simnet.FaultInjector.
func (n *Net) EventCounts() simnet.EventCounts {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.eventCounts
}
