package simnet

import (
	"syscall"

	"lockstep/internal/testprobe"
)

const (
	// overhead is the size of a packet's headers in bytes.
	overhead = 40
	// maxSpare is the maximum number of segments kept for reuse.
	maxSpare = 256
)

// segment is a simulated TCP segment. It may span several packets, but is delivered or delayed as a unit.
type segment struct {
	kind segmentKind
	data []byte
	from *socket
	// next is the socket's next segment.
	next *segment
	// passing is set while the segment is being transmitted. arrived is set while it waits for an earlier segment.
	passing, arrived bool
	// resent is set if the segment needs retransmission, which fails if the sender crashes first.
	resent bool
	// breaks is set if the connection is reset partway through this segment.
	breaks bool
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

// bytes returns the segment's size on the wire, including packet headers.
func (p *segment) bytes() int { return len(p.data) + p.packets()*overhead }

// packets returns the number of packets needed to carry the segment.
func (p *segment) packets() int { return max(1, (len(p.data)+PacketSize-1)/PacketSize) }

// send sends a segment with a copy of data.
func (s *socket) send(kind segmentKind, data []byte) {
	n := s.net
	w := s.out
	now := s.net.agenda.Now()
	p := n.take()
	p.kind = kind
	p.from = s
	p.data = append(p.data, data...)
	n.note(Sent, p)
	if limit := w.quality.ForgetAfter; s.conn.forgotten || limit > 0 && now-s.conn.lastUsed > limit {
		testprobe.Reached(testprobe.SimnetMiddleboxDroppedIdleConn)
		s.conn.forgotten = true
		n.note(Dropped, p)
		return
	}
	s.conn.lastUsed = now
	switch {
	case w.plain && !w.cut && s.first == nil:
		n.deliver(p)
	case kind == segmentReset:
		n.agenda.Add(now+w.quality.Latency+w.quality.Jitter, p)
	default:
		if s.first == nil {
			s.first = p
		} else {
			s.last.next = p
		}
		s.last = p
		w.post(p, now)
	}
}

// arrive handles a segment that has reached its destination host.
func (n *Net) arrive(p *segment) {
	s, w := p.from, p.from.out
	switch {
	case p.resent && s.vanished:
		testprobe.Reached(testprobe.SimnetRetransmitSenderGone)
		n.note(Dropped, p) // leave it in the list to block later segments
	case w.blocked() || !w.quality.Delivers(min(len(p.data), PacketSize)):
		n.note(Stopped, p)
		p.resent, w.stopped = true, append(w.stopped, p)
	case p.kind == segmentReset:
		n.deliver(p)
	default:
		p.arrived = true
		if p != s.first {
			testprobe.Reached(testprobe.SimnetSegmentArrivedOutOfOrder)
		}
		for p = s.first; p != nil && p.arrived; p = s.first {
			s.first = p.next
			n.deliver(p)
		}
	}
}

// deliver passes a segment to the destination socket.
func (n *Net) deliver(p *segment) {
	defer n.done(p)
	s := p.from.remote
	switch {
	case s.err != nil:
		n.note(Dropped, p)
		if (p.kind == segmentData || p.kind == segmentSynAck) && !s.local.host.down {
			testprobe.Reached(testprobe.SimnetDataOnClosedConnection)
			s.abort()
		}
		return
	case p.breaks:
		n.note(Broke, p)
		s.unread.Write(p.data[:n.deps.Rand.IntN(len(p.data)+1)])
		s.breakOff()
		return
	case s.local.host.paused:
		n.note(Waited, p)
	default:
		n.note(Arrived, p)
	}
	s.receive(p)
}

func (s *socket) receive(p *segment) {
	switch p.kind {
	case segmentSyn:
		s.admit()
	case segmentSynAck:
		s.established = true
	case segmentData:
		s.unread.Write(p.data)
	case segmentFin:
		s.peerEnded = true
		if s.local.host.paused && s.unread.Len() > 0 {
			testprobe.Reached(testprobe.SimnetFinWithUnreadDataWhilePaused)
		}
	case segmentReset:
		if s.established {
			s.closeSilently(syscall.ECONNRESET)
		} else {
			s.closeSilently(syscall.ECONNREFUSED)
		}
	}
	s.changed.Broadcast()
}

// take returns an empty segment.
func (n *Net) take() *segment {
	last := len(n.spare) - 1
	if last < 0 {
		return new(segment)
	}
	p := n.spare[last]
	n.spare = n.spare[:last]
	return p
}

// done releases a segment for reuse.
func (n *Net) done(p *segment) {
	if len(n.spare) < maxSpare {
		*p = segment{data: p.data[:0]}
		n.spare = append(n.spare, p)
	}
}
