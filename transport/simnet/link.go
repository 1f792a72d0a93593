package simnet

import (
	"time"

	"lockstep/internal/testprobe"
)

const (
	// PacketSize is the number of bytes treated as one packet when applying LinkQuality probabilities.
	PacketSize = 1200
	// MinRetransmitTimeout is the minimum time that a connection stalls after the loss of a packet, unless
	// LinkQuality.RetransmitTimeout is set.
	MinRetransmitTimeout = 30 * time.Millisecond

	// maxLossesPerPacket is how many times a single packet can be lost. A link with 100% loss is treated as cut.
	maxLossesPerPacket = 6
	// maxThrottledSegment is the maximum size of a segment on a link with limited bandwidth, so that connections interleave.
	maxThrottledSegment = 4 << 10
)

// handleSegmentEvent is called by the event queue when a segment finishes transmitting or reaches its destination.
func (n *Net) handleSegmentEvent(p *segment) {
	if p.isTransmitting {
		p.sender.outLink.finishTransmit(p)
	} else {
		n.handleArrival(p)
	}
}

// link is a one-way path between two hosts. Its fields are guarded by net.mu.
type link struct {
	net          *Net
	hosts        linkKey
	quality      LinkQuality
	isUnimpaired bool // set if the link has no delays or faults
	isCut        bool
	// blockedSegments holds the segments blocked by a cut or by MaxPacketSize, in order.
	blockedSegments []*segment
	// sendQueue holds the sockets waiting for bandwidth. The first one is currently transmitting.
	sendQueue []*socket
}

// isBlocked reports whether the link is cut or loses every packet.
func (w *link) isBlocked() bool { return w.isCut || w.quality.LossRate >= 1 }

func (w *link) setQuality(q LinkQuality) {
	w.quality = q
	w.isUnimpaired = q == LinkQuality{RetransmitTimeout: q.RetransmitTimeout}
	if !w.isBlocked() {
		w.resendBlockedSegments()
	}
}

func (w *link) sendSegment(p *segment, now time.Duration) {
	s := p.sender
	if w.quality.Bandwidth == 0 && s.firstQueuedSegment == nil {
		w.scheduleArrival(p, now)
		return
	}
	s.unsentBytes += len(p.data)
	if s.firstQueuedSegment != nil {
		return
	}
	s.firstQueuedSegment, w.sendQueue = p, append(w.sendQueue, s)
	if len(w.sendQueue) == 1 {
		w.transmitNext(now)
	} else {
		testprobe.Reached(testprobe.SimnetConnsSharedBandwidth)
	}
}

// transmitNext starts transmitting a segment from the first socket in the send queue.
func (w *link) transmitNext(now time.Duration) {
	p := w.sendQueue[0].firstQueuedSegment
	var delay time.Duration
	if bandwidth := w.quality.Bandwidth; bandwidth > 0 {
		delay = time.Duration(int64(p.wireSize()) * int64(time.Second) / bandwidth)
	}
	p.isTransmitting = true
	w.net.eventQueue.Add(now+delay, p)
}

// finishTransmit is called when a segment finishes transmitting on a bandwidth-limited link.
func (w *link) finishTransmit(p *segment) {
	s, now := p.sender, w.net.eventQueue.Now()
	p.isTransmitting, w.sendQueue = false, w.sendQueue[1:]
	s.firstQueuedSegment = p.next
	if s.firstQueuedSegment != nil && !s.closedSilently {
		w.sendQueue = append(w.sendQueue, s)
	}
	s.unsentBytes -= len(p.data)
	s.wakeWriter()
	w.scheduleArrival(p, now)
	if len(w.sendQueue) > 0 {
		w.transmitNext(now)
	}
}

// scheduleArrival applies latency and random faults to a segment and schedules its arrival.
func (w *link) scheduleArrival(p *segment, now time.Duration) {
	q := &w.quality
	delay := q.Latency
	if q.Jitter > 0 {
		delay += time.Duration(w.net.deps.Rand.Int64N(int64(q.Jitter) + 1))
	}
	if q.NeedsRand() {
		delay += w.generateFaults(p)
	}
	w.net.eventQueue.Add(now+delay, p)
}

// generateFaults applies random faults to each packet in a segment and returns the resulting delay.
func (w *link) generateFaults(p *segment) time.Duration {
	q, rand := &w.quality, w.net.deps.Rand
	happens := func(chance float64) bool { return chance > 0 && rand.Float64() < chance }
	var delay time.Duration
	for range p.packetCount() {
		if happens(q.DuplicateRate) {
			w.net.recordEvent(EventDuplicated, p) // TCP discards the duplicate, so only record it
		}
		if happens(q.ReorderRate) {
			w.net.recordEvent(EventReordered, p)
			delay = max(delay, time.Duration(rand.Int64N(int64(w.retransmitTimeout()))))
		}
		var stalled time.Duration
		for timeout := w.retransmitTimeout(); stalled+timeout < timeout<<maxLossesPerPacket && q.LossRate < 1 && happens(q.LossRate); {
			w.net.recordEvent(EventLost, p)
			p.needsRetransmit = true
			stalled = 2*stalled + timeout
		}
		delay = max(delay, stalled)
		p.triggersReset = p.triggersReset || happens(q.ResetRate)
	}
	return delay
}

// retransmitTimeout returns how long the sender takes to notice a lost packet.
func (w *link) retransmitTimeout() time.Duration {
	if w.quality.RetransmitTimeout > 0 {
		return w.quality.RetransmitTimeout
	}
	reverse := w.net.getOrCreateLink(w.hosts.to, w.hosts.from).quality
	return max(MinRetransmitTimeout, 3*(w.quality.Latency+w.quality.Jitter+reverse.Latency+reverse.Jitter))
}

// resendBlockedSegments retransmits the segments that were blocked by a cut or by MaxPacketSize.
func (w *link) resendBlockedSegments() {
	for _, p := range w.blockedSegments {
		w.scheduleArrival(p, w.net.eventQueue.Now())
	}
	w.blockedSegments = nil
}
