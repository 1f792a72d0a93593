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
	// maxThrottledSegmentSize is the maximum size of a segment on a link with limited bandwidth, so
	// that connections interleave.
	maxThrottledSegmentSize = 4 << 10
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
	endpoints    linkKey
	quality      LinkQuality
	isUnimpaired bool // set if the link has no delays or faults
	isCut        bool
	// blockedSegments holds the segments blocked by a cut or by MaxPacketSize, in order.
	blockedSegments []*segment
	// sendQueue holds the sockets waiting for bandwidth. The first one is currently transmitting.
	sendQueue []*socket
}

// isBlocked reports whether the link is cut or loses every packet.
func (l *link) isBlocked() bool { return l.isCut || l.quality.LossRate >= 1 }

func (l *link) setQuality(q LinkQuality) {
	l.quality = q
	l.isUnimpaired = q == LinkQuality{RetransmitTimeout: q.RetransmitTimeout}
	if !l.isBlocked() {
		l.resendBlockedSegments()
	}
}

func (l *link) sendSegment(p *segment, now time.Duration) {
	s := p.sender
	if l.quality.Bandwidth == 0 && s.firstQueuedSegment == nil {
		l.scheduleArrival(p, now)
		return
	}
	s.unsentBytes += len(p.data)
	if s.firstQueuedSegment != nil {
		return
	}
	s.firstQueuedSegment, l.sendQueue = p, append(l.sendQueue, s)
	if len(l.sendQueue) == 1 {
		l.transmitNext(now)
	} else {
		testprobe.Reached(testprobe.SimnetConnsSharedBandwidth)
	}
}

// transmitNext starts transmitting a segment from the first socket in the send queue.
func (l *link) transmitNext(now time.Duration) {
	p := l.sendQueue[0].firstQueuedSegment
	var delay time.Duration
	if bandwidth := l.quality.Bandwidth; bandwidth > 0 {
		delay = time.Duration(int64(p.wireSize()) * int64(time.Second) / bandwidth)
	}
	p.isTransmitting = true
	l.net.eventQueue.Add(now+delay, p)
}

// finishTransmit is called when a segment finishes transmitting on a bandwidth-limited link.
func (l *link) finishTransmit(p *segment) {
	s, now := p.sender, l.net.eventQueue.Now()
	p.isTransmitting, l.sendQueue = false, l.sendQueue[1:]
	s.firstQueuedSegment = p.next
	if s.firstQueuedSegment != nil && !s.closedSilently {
		l.sendQueue = append(l.sendQueue, s)
	}
	s.unsentBytes -= len(p.data)
	s.wakeWriter()
	l.scheduleArrival(p, now)
	if len(l.sendQueue) > 0 {
		l.transmitNext(now)
	}
}

// scheduleArrival applies latency and random faults to a segment and schedules its arrival.
func (l *link) scheduleArrival(p *segment, now time.Duration) {
	q := &l.quality
	delay := q.Latency
	if q.Jitter > 0 {
		delay += time.Duration(l.net.deps.Rand.Int64N(int64(q.Jitter) + 1))
	}
	if q.NeedsRand() {
		delay += l.generateFaults(p)
	}
	l.net.eventQueue.Add(now+delay, p)
}

// generateFaults applies random faults to each packet in a segment and returns the resulting delay.
func (l *link) generateFaults(p *segment) time.Duration {
	q, rand := &l.quality, l.net.deps.Rand
	happens := func(chance float64) bool { return chance > 0 && rand.Float64() < chance }
	var delay time.Duration
	for range p.packetCount() {
		if happens(q.DuplicateRate) {
			l.net.recordEvent(EventDuplicated, p) // TCP discards the duplicate, so only record it
		}
		if happens(q.ReorderRate) {
			l.net.recordEvent(EventReordered, p)
			delay = max(delay, time.Duration(rand.Int64N(int64(l.retransmitTimeout()))))
		}
		var stalled time.Duration
		for timeout := l.retransmitTimeout(); stalled+timeout < timeout<<maxLossesPerPacket && q.LossRate < 1 && happens(q.LossRate); {
			l.net.recordEvent(EventLost, p)
			p.needsRetransmit = true
			stalled = 2*stalled + timeout
		}
		delay = max(delay, stalled)
		p.triggersReset = p.triggersReset || happens(q.ResetRate)
	}
	return delay
}

// retransmitTimeout returns how long the sender takes to notice a lost packet.
func (l *link) retransmitTimeout() time.Duration {
	if l.quality.RetransmitTimeout > 0 {
		return l.quality.RetransmitTimeout
	}
	reverse := l.net.getOrCreateLink(l.endpoints.to, l.endpoints.from).quality
	return max(MinRetransmitTimeout, 3*(l.quality.Latency+l.quality.Jitter+reverse.Latency+reverse.Jitter))
}

// resendBlockedSegments retransmits the segments that were blocked by a cut or by MaxPacketSize.
func (l *link) resendBlockedSegments() {
	for _, p := range l.blockedSegments {
		l.scheduleArrival(p, l.net.eventQueue.Now())
	}
	l.blockedSegments = nil
}
