package datagrams

import (
	"net"
	"time"

	"lockstep/transport/simnet"
)

// A reordered packet is delayed by a random time of up to two one-way delays, or up to minReorderDelay
// if that is longer.
const minReorderDelay = 2 * time.Millisecond

const maxFreePackets = 1 << 10

type packet struct {
	link    *link
	srcAddr *net.UDPAddr
	dstPort uint16
	data    []byte
}

// link carries packets from one host to another.
type link struct {
	net       *Net
	endpoints linkKey
	quality   simnet.LinkQuality
	isCut     bool
	// busyUntil is when the link finishes transmitting its queue. lastArrivalAt is for the latest
	// in-order packet, which later packets must not overtake.
	busyUntil, lastArrivalAt time.Duration
	// flows holds the recently used connections, in the order of their first packets.
	flows []quicFlow
	// resetConnIDs holds the IDs of up to maxFlows recently reset connections.
	resetConnIDs [][connIDLength]byte
}

func (l *link) send(from *net.UDPAddr, to uint16, data []byte) {
	n, q := l.net, &l.quality
	n.recordEvent(simnet.EventSent, l, len(data))
	if id, short := parseConnectionID(data); short {
		l.recordFlow(id, from, to)
		if l.occursWithProbability(q.ResetRate) && n.forgeStatelessReset(l, quicFlow{connID: id, srcAddr: from, dstPort: to}) {
			n.recordEvent(simnet.EventConnReset, l, len(data))
		}
	}
	switch {
	case l.isCut:
		n.recordEvent(simnet.EventBlocked, l, len(data))
		return
	case len(data) > n.cfg.MTU || !q.AllowsPacketSize(len(data)):
		n.recordEvent(simnet.EventDropped, l, len(data))
		return
	case l.occursWithProbability(q.LossRate):
		n.recordEvent(simnet.EventLost, l, len(data))
		return
	}
	departs, ok := l.reserveBandwidth(len(data))
	if !ok {
		n.recordEvent(simnet.EventDropped, l, len(data))
		return
	}
	l.scheduleArrival(departs, from, to, data)
	if l.occursWithProbability(q.DuplicateRate) {
		n.recordEvent(simnet.EventDuplicated, l, len(data))
		l.scheduleArrival(departs, from, to, data)
	}
}

func (l *link) occursWithProbability(chance float64) bool {
	return chance > 0 && l.net.deps.Rand.Float64() < chance
}

// reserveBandwidth applies the bandwidth limit and returns the packet's departure time, or false if
// the queue is full.
func (l *link) reserveBandwidth(size int) (departs time.Duration, ok bool) {
	now := l.net.eventQueue.Now()
	bandwidth := l.quality.Bandwidth
	if bandwidth == 0 {
		l.busyUntil = now
		return now, true
	}
	l.busyUntil = max(l.busyUntil, now)
	waiting := int64((l.busyUntil - now).Seconds() * float64(bandwidth))
	if waiting+int64(size) > int64(l.net.cfg.LinkQueueSize) {
		return 0, false
	}
	l.busyUntil += time.Duration(int64(size) * int64(time.Second) / bandwidth)
	return l.busyUntil, true
}

// scheduleArrival schedules the arrival of a packet that leaves the sender at the given time.
func (l *link) scheduleArrival(departs time.Duration, from *net.UDPAddr, to uint16, data []byte) {
	n, q := l.net, &l.quality
	due := departs + q.Latency
	if q.Jitter > 0 {
		due += time.Duration(n.deps.Rand.Int64N(int64(q.Jitter) + 1))
	}
	if l.occursWithProbability(q.ReorderRate) {
		n.recordEvent(simnet.EventReordered, l, len(data))
		due += time.Duration(n.deps.Rand.Int64N(int64(max(minReorderDelay, 2*(q.Latency+q.Jitter)))))
	} else {
		due = max(due, l.lastArrivalAt)
		l.lastArrivalAt = due
	}
	n.eventQueue.Add(due, n.clonePacket(packet{link: l, srcAddr: from, dstPort: to, data: data}))
}

func (n *Net) handleArrival(p *packet) {
	defer n.freePacket(p)
	w := p.link
	if w.isCut {
		n.recordEvent(simnet.EventBlocked, w, len(p.data))
		return
	}
	h := n.hosts[w.endpoints.to]
	s, open := h.socketsByPort[p.dstPort]
	if !open || !s.enqueuePacket(p.data, p.srcAddr) {
		n.recordEvent(simnet.EventDropped, w, len(p.data))
		return
	}
	if h.paused {
		n.recordEvent(simnet.EventBuffered, w, len(p.data))
		return
	}
	n.recordEvent(simnet.EventArrived, w, len(p.data))
}

// clonePacket returns a deep copy of p, reusing a spare packet if possible.
func (n *Net) clonePacket(p packet) *packet {
	if len(n.freePackets) == 0 {
		p.data = append(make([]byte, 0, n.cfg.MTU), p.data...)
		return &p
	}
	q := n.freePackets[len(n.freePackets)-1]
	n.freePackets = n.freePackets[:len(n.freePackets)-1]
	p.data = append(q.data, p.data...)
	*q = p
	return q
}

// freePacket recycles a packet. The caller must not use it afterward.
func (n *Net) freePacket(p *packet) {
	if len(n.freePackets) < maxFreePackets {
		*p = packet{data: p.data[:0]}
		n.freePackets = append(n.freePackets, p)
	}
}
