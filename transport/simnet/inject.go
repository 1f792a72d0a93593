package simnet

import (
	"fmt"
	"time"
)

var _ FaultInjector = (*Net)(nil)

// CutLink implements FaultInjector. Data sent while the link is cut is delivered in order after
// RestoreLink, unless the connection has closed.
func (n *Net) CutLink(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.setLinkCut(from, to, true)
}

// RestoreLink implements FaultInjector.
func (n *Net) RestoreLink(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.setLinkCut(from, to, false)
	n.eventQueue.RunDue()
}

// SetLink implements FaultInjector. In-flight data keeps its arrival time, and each socket's data stays in
// order. A link with 100% loss behaves as if it were cut.
func (n *Net) SetLink(from, to string, q LinkQuality) {
	if err := q.Validate(); err != nil {
		panic(err)
	}
	if q.NeedsRand() && n.deps.Rand == nil {
		panic(fmt.Sprintf("simnet: %+v needs Deps.Rand, which is nil", q))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.getOrCreateLink(from, to).setQuality(q)
	n.eventQueue.RunDue()
}

// ResetConnections implements FaultInjector.
func (n *Net) ResetConnections(a, b string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := n.socketsBetween(a, b)
	for _, s := range all {
		s.resetBothEnds()
	}
	return len(all)
}

// Pause implements FaultInjector.
func (n *Net) Pause(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mustFindHost(host).paused = true
}

// Resume implements FaultInjector.
func (n *Net) Resume(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mustFindHost(host).resume()
}

// Crash implements FaultInjector. The peers' connections remain half open. Once the host is listening again,
// it responds to data on those connections with a reset.
func (n *Net) Crash(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mustFindHost(host).crash()
}

// Kill simulates SIGKILL. Unlike with Crash, the kernel closes the sockets, so peers are notified.
func (n *Net) Kill(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mustFindHost(host).endProcess((*socket).close)
}

// EventCounts implements FaultInjector.
func (n *Net) EventCounts() EventCounts {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.eventCounts
}

// PartitionOneWay is the same as CutLink.
func (n *Net) PartitionOneWay(from, to string) { n.CutLink(from, to) }

// Partition cuts both links between two hosts.
func (n *Net) Partition(a, b string) {
	n.CutLink(a, b)
	n.CutLink(b, a)
}

// Heal restores both links between two hosts.
func (n *Net) Heal(a, b string) {
	n.RestoreLink(a, b)
	n.RestoreLink(b, a)
}

// HealAll restores all links.
func (n *Net) HealAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range n.orderedLinks {
		n.setLinkCut(w.endpoints.from, w.endpoints.to, false)
	}
	n.eventQueue.RunDue()
}

// CutConnections is the same as ResetConnections.
func (n *Net) CutConnections(a, b string) int { return n.ResetConnections(a, b) }

// SetLatency changes only the latency of a link.
func (n *Net) SetLatency(from, to string, latency time.Duration) {
	n.mu.Lock()
	q := n.getOrCreateLink(from, to).quality
	n.mu.Unlock()
	q.Latency = max(latency, 0)
	n.SetLink(from, to, q)
}

// CountConnections returns the number of live connections between two hosts.
func (n *Net) CountConnections(a, b string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.socketsBetween(a, b))
}

func (n *Net) setLinkCut(from, to string, cut bool) {
	w := n.getOrCreateLink(from, to)
	blocked := w.isBlocked()
	w.isCut = cut
	if blocked && !w.isBlocked() {
		w.resendBlockedSegments()
	}
}

// socketsBetween returns the dialing socket of each live connection between two hosts.
func (n *Net) socketsBetween(a, b string) []*socket {
	var found []*socket
	for _, s := range n.sockets {
		if s.isDialer && s.canSend() && s.peer.canSend() && (s.outLink.endpoints == linkKey{a, b} || s.outLink.endpoints == linkKey{b, a}) {
			found = append(found, s)
		}
	}
	return found
}
