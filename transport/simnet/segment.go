package simnet

import (
	"syscall"

	"lockstep/internal/testprobe"
)

const (
	packetHeaderSize = 40
	maxFreeSegments  = 256
)

// segment is a simulated TCP segment. It may span several packets, but is delivered or delayed as a unit.
type segment struct {
	kind   segmentKind
	data   []byte
	sender *socket
	// next is the socket's next segment.
	next *segment
	// isTransmitting is set during transmission, and hasArrived while waiting for an earlier segment.
	isTransmitting, hasArrived bool
	// needsRetransmit means that the segment is lost if the sender crashes first.
	needsRetransmit bool
	// triggersReset is set if the connection is reset partway through this segment.
	triggersReset bool
}

type segmentKind uint8

const (
	// segmentSyn and segmentSynAck open a connection.
	segmentSyn segmentKind = iota + 1
	segmentSynAck
	segmentData
	// segmentFin is sent after the last data segment.
	segmentFin
	// segmentReset aborts or refuses a connection. It can overtake other segments and is never retransmitted.
	segmentReset
)

// wireSize returns the segment's size on the wire, including packet headers.
func (s *segment) wireSize() int { return len(s.data) + s.packetCount()*packetHeaderSize }

func (s *segment) packetCount() int { return max(1, (len(s.data)+PacketSize-1)/PacketSize) }

// send sends a segment with a copy of data.
func (s *socket) send(kind segmentKind, data []byte) {
	n := s.net
	w := s.outLink
	now := s.net.eventQueue.Now()
	p := n.allocSegment()
	p.kind = kind
	p.sender = s
	p.data = append(p.data, data...)
	n.recordEvent(EventSent, p)
	if limit := w.quality.MiddleboxTimeout; s.middleboxEntry.isExpired || limit > 0 && now-s.middleboxEntry.lastUsedAt > limit {
		testprobe.Reached(testprobe.SimnetMiddleboxDroppedIdleConn)
		s.middleboxEntry.isExpired = true
		n.recordEvent(EventDropped, p)
		return
	}
	s.middleboxEntry.lastUsedAt = now
	switch {
	case w.isUnimpaired && !w.isCut && s.inFlightHead == nil:
		n.deliverSegment(p)
	case kind == segmentReset:
		n.eventQueue.Add(now+w.quality.Latency+w.quality.Jitter, p)
	default:
		if s.inFlightHead == nil {
			s.inFlightHead = p
		} else {
			s.inFlightTail.next = p
		}
		s.inFlightTail = p
		w.sendSegment(p, now)
	}
}

func (n *Net) handleArrival(p *segment) {
	s, w := p.sender, p.sender.outLink
	switch {
	case p.needsRetransmit && s.closedSilently:
		testprobe.Reached(testprobe.SimnetRetransmitSenderGone)
		n.recordEvent(EventDropped, p) // leave it in the list to block later segments
	case w.isBlocked() || !w.quality.AllowsPacketSize(min(len(p.data), PacketSize)):
		n.recordEvent(EventBlocked, p)
		p.needsRetransmit, w.blockedSegments = true, append(w.blockedSegments, p)
	case p.kind == segmentReset:
		n.deliverSegment(p)
	default:
		p.hasArrived = true
		if p != s.inFlightHead {
			testprobe.Reached(testprobe.SimnetSegmentArrivedOutOfOrder)
		}
		for p = s.inFlightHead; p != nil && p.hasArrived; p = s.inFlightHead {
			s.inFlightHead = p.next
			n.deliverSegment(p)
		}
	}
}

func (n *Net) deliverSegment(p *segment) {
	defer n.freeSegment(p)
	s := p.sender.peer
	switch {
	case s.err != nil:
		n.recordEvent(EventDropped, p)
		if (p.kind == segmentData || p.kind == segmentSynAck) && !s.localAddr.host.down {
			testprobe.Reached(testprobe.SimnetDataOnClosedConnection)
			s.abort()
		}
		return
	case p.triggersReset:
		n.recordEvent(EventConnReset, p)
		s.recvBuf.Write(p.data[:n.deps.Rand.IntN(len(p.data)+1)])
		s.resetBothEnds()
		return
	case s.localAddr.host.paused:
		n.recordEvent(EventBuffered, p)
	default:
		n.recordEvent(EventArrived, p)
	}
	s.receive(p)
}

func (s *socket) receive(p *segment) {
	switch p.kind {
	case segmentSyn:
		s.handleSyn()
	case segmentSynAck:
		s.established = true
	case segmentData:
		s.recvBuf.Write(p.data)
	case segmentFin:
		s.finReceived = true
		if s.localAddr.host.paused && s.recvBuf.Len() > 0 {
			testprobe.Reached(testprobe.SimnetFinWithUnreadDataWhilePaused)
		}
	case segmentReset:
		if s.established {
			s.closeSilently(syscall.ECONNRESET)
		} else {
			s.closeSilently(syscall.ECONNREFUSED)
		}
	}
	s.changedCond.Broadcast()
}

func (n *Net) allocSegment() *segment {
	last := len(n.freeSegments) - 1
	if last < 0 {
		return new(segment)
	}
	p := n.freeSegments[last]
	n.freeSegments = n.freeSegments[:last]
	return p
}

func (n *Net) freeSegment(p *segment) {
	if len(n.freeSegments) < maxFreeSegments {
		*p = segment{data: p.data[:0]}
		n.freeSegments = append(n.freeSegments, p)
	}
}
