package quic

import "github.com/jonboulle/clockwork"

// Handshakes returns how many handshakes with a Network count, and how many connections it has accepted.
func Handshakes(n *Network) [2]int {
	h := n.handshakes
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forget()
	open := 0
	for _, connections := range h.open.of {
		open += int(connections)
	}
	return [2]int{int(h.all), open}
}

// Full lets a Network that does not listen yet believe that it has no room for handshakes. They wait for the time of the clock.
func Full(n *Network) *clockwork.FakeClock {
	clock := clockwork.NewFakeClock()
	n.handshakes.clock, n.handshakes.all = clock, 4*maxHandshakes
	return clock
}

// Burst lets a Network believe that many handshakes have begun.
func Burst(n *Network) {
	n.handshakes.mu.Lock()
	defer n.handshakes.mu.Unlock()
	n.handshakes.all += doubtful
}
