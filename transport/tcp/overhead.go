package tcp

import "sync"

const (
	// freeOverhead is the overhead that each connection of a client may cause in a step. It is enough for its pings.
	freeOverhead = 4 * answerOverhead
	// maxOverhead is how much more all connections of one principal may cause in a step. That takes a node some milliseconds.
	maxOverhead = 64 << 10
	// answerOverhead is the overhead of a frame whose answer costs a system call. Other frames count 1.
	answerOverhead = 16
	// bytesPerOverhead is how many discarded bytes count as much as a frame.
	bytesPerOverhead = 256
)

// overhead counts, for each principal and in the present step, the frames that bring no stream any further. They need no
// credit, and nothing above the transport sees them. Without a bound, a client could keep a processor busy with them.
type overhead struct {
	mu sync.Mutex
	of map[string]int
}

// add returns false if the principal has caused too much.
func (o *overhead) add(principal string, n int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.of == nil {
		o.of = map[string]int{}
	}
	o.of[principal] += n
	return o.of[principal] <= maxOverhead
}

func (o *overhead) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.of = nil
}

// affords counts the overhead of a frame, and returns false if the peer has caused too much. The caller holds mu.
func (c *conn) affords(h header) bool {
	if !c.ofClient() {
		return true
	}
	n := c.overheadOf(h)
	c.overhead += n
	return n == 0 || c.overhead <= freeOverhead || c.network.overhead.add(c.peer.Principal, n)
}

func (c *conn) overheadOf(h header) int {
	switch s := c.streams[h.stream]; {
	case h.kind == kindPing:
		return answerOverhead
	case h.kind == kindData && s == nil:
		return 1 + int(h.value)/bytesPerOverhead
	case h.kind == kindOpen && c.err == nil, h.kind == kindData && h.value > 0: // these need credit
		return 0
	case s != nil && s.reset == nil && (h.kind == kindReset || h.kind == kindEnd && !s.peerEnded): // once for each stream
		return 0
	}
	return 1
}
