package datagrams

import (
	"crypto/hmac"
	"crypto/sha256"
	"net"
	"slices"
	"time"
)

const (
	// connIDLength is the length of quic-go's connection IDs. A test fails if it changes.
	connIDLength = 4
	// maxFlows is the maximum number of connections tracked per link. flowTimeout is how long they are
	// tracked, and is longer than the idle timeout.
	maxFlows    = 256
	flowTimeout = 10 * time.Second
	// statelessResetSize is the size in bytes of a stateless reset, which is formatted like a short-header packet.
	statelessResetSize = 40
	resetTokenSize     = 16
)

// quicFlow tracks a connection on a link by its destination connection ID and the time of its last packet.
type quicFlow struct {
	connID       [connIDLength]byte
	srcAddr      *net.UDPAddr
	dstPort      uint16
	lastPacketAt time.Duration
}

// parseConnectionID returns the receiver's connection ID from a QUIC packet with a short header. All
// packets after the handshake have one (RFC 8999, 5.2).
func parseConnectionID(data []byte) (id [connIDLength]byte, short bool) {
	if len(data) < 1+connIDLength || data[0]&0xc0 != 0x40 {
		return id, false
	}
	return [connIDLength]byte(data[1:]), true
}

// recordFlow records a packet on a connection. It ignores connections that were reset, because the
// sender may not have received the reset yet.
func (l *link) recordFlow(id [connIDLength]byte, from *net.UDPAddr, to uint16) {
	if slices.Contains(l.resetConnIDs, id) {
		return
	}
	now := l.net.eventQueue.Now()
	for i := len(l.flows) - 1; i >= 0; i-- {
		if s := &l.flows[i]; s.connID == id && s.srcAddr == from && s.dstPort == to {
			s.lastPacketAt = now
			return
		}
	}
	if len(l.flows) == maxFlows {
		l.flows = slices.DeleteFunc(l.flows, func(s quicFlow) bool { return s.lastPacketAt < now-flowTimeout })
	}
	if len(l.flows) == maxFlows {
		l.flows = append(l.flows[:0], l.flows[1:]...)
	}
	l.flows = append(l.flows, quicFlow{id, from, to, now})
}

// forgeStatelessReset sends the link's sender a stateless reset (RFC 9000, 10.3) that appears to come from the
// receiver, and reports whether it was delivered. It works even if the reverse link is cut.
func (n *Net) forgeStatelessReset(w *link, c quicFlow) bool {
	receiver, sender := n.hosts[w.endpoints.to], n.hosts[w.endpoints.from]
	s, open := sender.socketsByPort[uint16(c.srcAddr.Port)]
	if !open || !receiver.hasResetKey {
		return false
	}
	packet := make([]byte, statelessResetSize)
	for i := range packet {
		if n.deps.Rand != nil {
			packet[i] = byte(n.deps.Rand.Uint32())
		}
	}
	packet[0] = 0x40 | packet[0]&0x3f
	mac := hmac.New(sha256.New, receiver.statelessResetKey[:])
	mac.Write(c.connID[:])
	copy(packet[statelessResetSize-resetTokenSize:], mac.Sum(nil))
	return s.enqueuePacket(packet, &net.UDPAddr{IP: receiver.ip.AsSlice(), Port: int(c.dstPort)})
}

// resetAllFlows resets the connections that were recently used on a link, and returns their number.
func (n *Net) resetAllFlows(w *link) int {
	forged := 0
	since := n.eventQueue.Now() - flowTimeout
	for _, c := range w.flows {
		if c.lastPacketAt >= since && n.forgeStatelessReset(w, c) {
			forged++
			w.resetConnIDs = append(w.resetConnIDs, c.connID)
		}
	}
	w.flows = nil
	w.resetConnIDs = w.resetConnIDs[max(0, len(w.resetConnIDs)-maxFlows):]
	return forged
}
