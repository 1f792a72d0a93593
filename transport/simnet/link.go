package simnet

import (
	"time"

	"lockstep/internal/testprobe"
)

const (
	// PacketSize is the number of bytes treated as one packet when applying Quality probabilities.
	PacketSize = 1200
	// MinStall is the minimum time that a connection stalls after the loss of a packet, unless
	// Quality.Stall is set.
	MinStall = 30 * time.Millisecond

	// maxLosses is how many times a single packet can be lost. A link with 100% loss is treated as cut.
	maxLosses = 6
	// narrowSegment is the maximum size of a segment on a link with limited bandwidth, so that connections interleave.
	narrowSegment = 4 << 10
)

// begin is called by the event queue when a segment finishes transmitting or reaches its destination.
func (n *Net) begin(p *segment) {
	if p.passing {
		p.from.out.departed(p)
	} else {
		n.arrive(p)
	}
}

// link is a one-way path between two hosts. Its fields are guarded by net.mu.
type link struct {
	net     *Net
	ends    ends
	quality Quality
	plain   bool // set if the link has no delays or faults
	cut     bool
	// stopped holds the segments blocked by a cut or by MaxPacket, in order.
	stopped []*segment
	// sendQueue holds the sockets waiting for bandwidth. The first one is currently transmitting.
	sendQueue []*socket
}

// blocked reports whether the link is cut or loses every packet.
func (w *link) blocked() bool { return w.cut || w.quality.Loss >= 1 }

func (w *link) set(q Quality) {
	w.quality = q
	w.plain = q == Quality{Stall: q.Stall}
	if !w.blocked() {
		w.resend()
	}
}

// post sends a segment over the link.
func (w *link) post(p *segment, now time.Duration) {
	s := p.from
	if w.quality.Bandwidth == 0 && s.waiting == nil {
		w.launch(p, now)
		return
	}
	s.unsent += len(p.data)
	if s.waiting != nil {
		return
	}
	s.waiting, w.sendQueue = p, append(w.sendQueue, s)
	if len(w.sendQueue) == 1 {
		w.passNext(now)
	} else {
		testprobe.Reached(testprobe.SimnetConnsSharedBandwidth)
	}
}

// passNext starts transmitting a segment from the first socket in the send queue.
func (w *link) passNext(now time.Duration) {
	p := w.sendQueue[0].waiting
	var takes time.Duration
	if bandwidth := w.quality.Bandwidth; bandwidth > 0 {
		takes = time.Duration(int64(p.bytes()) * int64(time.Second) / bandwidth)
	}
	p.passing = true
	w.net.agenda.Add(now+takes, p)
}

// departed is called when a segment finishes transmitting on a bandwidth-limited link.
func (w *link) departed(p *segment) {
	s, now := p.from, w.net.agenda.Now()
	p.passing, w.sendQueue = false, w.sendQueue[1:]
	s.waiting = p.next
	if s.waiting != nil && !s.vanished {
		w.sendQueue = append(w.sendQueue, s)
	}
	s.unsent -= len(p.data)
	s.wakeWriter()
	w.launch(p, now)
	if len(w.sendQueue) > 0 {
		w.passNext(now)
	}
}

// launch applies latency and random faults to a segment and schedules its arrival.
func (w *link) launch(p *segment, now time.Duration) {
	q := &w.quality
	takes := q.Latency
	if q.Jitter > 0 {
		takes += time.Duration(w.net.deps.Rand.Int64N(int64(q.Jitter) + 1))
	}
	if q.NeedsRand() {
		takes += w.generateFaults(p)
	}
	w.net.agenda.Add(now+takes, p)
}

// generateFaults applies random faults to each packet in a segment and returns the resulting delay.
func (w *link) generateFaults(p *segment) time.Duration {
	q, rand := &w.quality, w.net.deps.Rand
	happens := func(chance float64) bool { return chance > 0 && rand.Float64() < chance }
	var delay time.Duration
	for range p.packets() {
		if happens(q.Duplicate) {
			w.net.note(Duplicated, p) // TCP discards the duplicate, so only record it
		}
		if happens(q.Reorder) {
			w.net.note(Reordered, p)
			delay = max(delay, time.Duration(rand.Int64N(int64(w.stall()))))
		}
		var stalled time.Duration
		for again := w.stall(); stalled+again < again<<maxLosses && q.Loss < 1 && happens(q.Loss); {
			w.net.note(Lost, p)
			p.resent = true
			stalled = 2*stalled + again
		}
		delay = max(delay, stalled)
		p.breaks = p.breaks || happens(q.Reset)
	}
	return delay
}

// stall returns how long the sender takes to notice a lost packet.
func (w *link) stall() time.Duration {
	if w.quality.Stall > 0 {
		return w.quality.Stall
	}
	back := w.net.link(w.ends.to, w.ends.from).quality
	return max(MinStall, 3*(w.quality.Latency+w.quality.Jitter+back.Latency+back.Jitter))
}

// resend retransmits the segments that were blocked by a cut or by MaxPacket.
func (w *link) resend() {
	for _, p := range w.stopped {
		w.launch(p, w.net.agenda.Now())
	}
	w.stopped = nil
}
