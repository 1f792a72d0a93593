package simnet

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/internal/probe"
	"lockstep/transport"
)

var _ Faults = (*Net)(nil)

// Cut implements Faults. Data sent during the Cut arrives after the Join, in order, if its
// connection still exists. The receiving side loses the connection after the idle timeout. It then
// falls silent itself, so the sending side loses the connection one idle timeout later.
func (n *Net) Cut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.setCut(from, to, true)
}

// Join implements Faults.
func (n *Net) Join(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.setCut(from, to, false)
	n.agenda.Settle()
}

// SetLink implements Faults. Data in transit keeps its arrival time, and data of one stream stays
// in order. A way that loses everything behaves as if it were cut.
func (n *Net) SetLink(from, to string, q Quality) {
	if err := q.Validate(); err != nil {
		panic(err)
	}
	if q.NeedsChance() && n.deps.Rand == nil {
		panic(fmt.Sprintf("simnet: %+v needs chance, and none was handed in", q))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.way(from, to).set(q)
	n.watchSilence()
	n.agenda.Settle()
}

// ResetConnections implements Faults.
func (n *Net) ResetConnections(a, b string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := n.between(a, b)
	for _, c := range all {
		c.breakOff()
	}
	return len(all)
}

// Pause implements Faults.
func (n *Net) Pause(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.host(host).paused = true
	n.watchSilence()
}

// Resume implements Faults. If a peer has lost a connection, the process learns of it when it sends
// something on the connection, or else after the idle timeout.
func (n *Net) Resume(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.host(host)
	if !h.paused {
		return
	}
	h.paused = false
	waiting, unsent := h.waiting, h.unsent
	h.waiting, h.unsent = nil, nil
	for _, p := range waiting {
		if p.from.vanished {
			probe.Reached(probe.SimnetHeardOfTheLost)
		}
		n.reach(p)
	}
	for _, p := range unsent {
		p.from.out.post(p)
	}
	n.watchSilence()
	for _, c := range n.conns {
		for _, s := range [2]*side{c.dialer, c.listener} {
			if s.host == h {
				s.wake() // a deadline may have expired in the meantime
			}
		}
	}
	n.agenda.Settle()
}

// Crash implements Faults. Pending calls of the process return transport.ErrLost. Those on its
// listeners return transport.ErrClosed.
func (n *Net) Crash(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.host(host)
	h.paused, h.down = false, true
	waiting := append(h.waiting, h.unsent...)
	h.waiting, h.unsent = nil, nil
	for _, p := range waiting {
		n.drop(p)
	}
	for _, port := range slices.Sorted(maps.Keys(h.listeners)) {
		h.listeners[port].shut()
	}
	err := fmt.Errorf("%w: %s crashed", transport.ErrLost, host)
	for _, c := range slices.Clone(n.conns) {
		for _, s := range [2]*side{c.dialer, c.listener} {
			if s.host == h {
				s.end(err)
			}
		}
	}
	n.watchSilence()
}

// Tally implements Faults.
func (n *Net) Tally() Tally {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.tally
}

// PartitionOneWay is the same as Cut.
func (n *Net) PartitionOneWay(from, to string) { n.Cut(from, to) }

// Partition cuts both ways between two hosts.
func (n *Net) Partition(a, b string) {
	n.Cut(a, b)
	n.Cut(b, a)
}

// Heal joins both ways between two hosts.
func (n *Net) Heal(a, b string) {
	n.Join(a, b)
	n.Join(b, a)
}

// HealAll joins all ways.
func (n *Net) HealAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range n.allWays {
		n.setCut(w.ends.from, w.ends.to, false)
	}
	n.agenda.Settle()
}

// CutConnections is the same as ResetConnections.
func (n *Net) CutConnections(a, b string) int { return n.ResetConnections(a, b) }

// SetLatency changes only the latency of a way.
func (n *Net) SetLatency(from, to string, latency time.Duration) {
	n.mu.Lock()
	q := n.way(from, to).quality
	n.mu.Unlock()
	q.Latency = max(latency, 0)
	n.SetLink(from, to, q)
}

// Connections returns the number of connections between two hosts that neither side has lost.
func (n *Net) Connections(a, b string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.between(a, b))
}

func (n *Net) setCut(from, to string, cut bool) {
	w := n.way(from, to)
	blocked := w.blocked()
	w.cut = cut
	n.watchSilence()
	if blocked && !w.blocked() {
		w.resend()
	}
}

// watchSilence updates the idle timers of all connections after a change.
func (n *Net) watchSilence() {
	for _, c := range n.conns {
		c.dialer.watchSilence()
		c.listener.watchSilence()
	}
}

func (n *Net) between(a, b string) []*conn {
	var found []*conn
	for _, c := range n.conns {
		d, l := c.dialer.host.name, c.listener.host.name
		if c.dialer.err == nil && c.listener.err == nil && (d == a && l == b || d == b && l == a) {
			found = append(found, c)
		}
	}
	return found
}
